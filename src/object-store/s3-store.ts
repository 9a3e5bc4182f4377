/**
 * An object store in an S3 bucket. Only `open.ts` imports this module, lazily, because the SDK takes about 25 MB of
 * memory.
 */
import { createHash } from 'node:crypto'
import { env } from 'node:process'
import { Readable } from 'node:stream'
import {
  AbortMultipartUploadCommand,
  type CompletedPart,
  CompleteMultipartUploadCommand,
  CreateMultipartUploadCommand,
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  S3Client,
  S3ServiceException,
  UploadPartCommand,
} from '@aws-sdk/client-s3'
import { errorMessage } from '../lib/errors.ts'
import type { S3Location } from './location.ts'
import {
  boundedRequest,
  type CallOptions,
  checkDirectory,
  checkKey,
  type GetOptions,
  isKey,
  notFound,
  type ObjectData,
  type ObjectInfo,
  type ObjectStore,
  type ObjectStoreDeps,
  objectStoreErrors,
} from './object-store.ts'

/** S3 requires at least 5 MiB for a part and allows 10,000 parts, so a stream may have 78 GiB. */
const PART_BYTES = 8 * 1024 * 1024

const statusOf = (error: unknown): number | undefined =>
  error instanceof S3ServiceException ? error.$metadata.httpStatusCode : undefined
const nameOf = (error: unknown): string => (error instanceof Error ? error.name : '')

const isDenied = (error: unknown): boolean =>
  [301, 401, 403].includes(statusOf(error) ?? 0) || nameOf(error) === 'NoSuchBucket'

function remedyOf(error: unknown): string | undefined {
  if (nameOf(error) === 'CredentialsProviderError') {
    return `${errorMessage(error)}; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use a profile or a role`
  }
  // The SDK gives this error no name or code.
  if (errorMessage(error) === 'Region is missing') {
    return 'the region is unknown; set AWS_REGION, or add ?region=NAME or ?endpoint=URL to the URL'
  }
  return undefined
}

/** Unlike the SDK's default checksums, Content-MD5 is verified by every S3-compatible server. */
const checked = (Body: Buffer) => ({ Body, ContentMD5: createHash('md5').update(Body).digest('base64') })

export class S3Store implements ObjectStore {
  readonly url: string
  readonly #location: S3Location
  readonly #deps: ObjectStoreDeps
  readonly #client: S3Client

  constructor(location: S3Location, deps: ObjectStoreDeps) {
    const { bucket, prefix } = location
    this.url = `s3://${bucket}/${prefix}`.slice(0, -1)
    this.#location = location
    this.#deps = deps
    // The warning is about later versions of the SDK than the pinned one, so an operator cannot act on it.
    env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] ??= 'true'
    const endpoint = location.endpoint ?? env['AWS_ENDPOINT_URL_S3'] ?? env['AWS_ENDPOINT_URL']
    // Other servers ignore the region, but a signature needs one.
    const region = location.region ?? (endpoint === undefined ? undefined : (env['AWS_REGION'] ?? 'us-east-1'))
    this.#client = new S3Client({
      ...(endpoint !== undefined && { endpoint, forcePathStyle: true }),
      ...(region !== undefined && { region }),
      followRegionRedirects: true,
      requestChecksumCalculation: 'WHEN_REQUIRED',
      responseChecksumValidation: 'WHEN_REQUIRED',
    })
  }

  async put(key: string, data: ObjectData, options?: CallOptions): Promise<void> {
    const object = this.#object(key)
    const write = <T>(send: (abort: { abortSignal: AbortSignal }) => Promise<T>, call = options): Promise<T> =>
      this.#request(`write ${this.url}/${key}`, call, send)
    const client = this.#client
    let UploadId: string | undefined
    const Parts: CompletedPart[] = []
    try {
      for await (const { bytes, isLast } of Buffer.isBuffer(data) ? [{ bytes: data, isLast: true }] : partsOf(data)) {
        if (isLast && UploadId === undefined) {
          await write((abort) => client.send(new PutObjectCommand({ ...object, ...checked(bytes) }), abort))
          return
        }
        UploadId ??= (await write((abort) => client.send(new CreateMultipartUploadCommand(object), abort))).UploadId
        const part = { ...object, ...checked(bytes), UploadId, PartNumber: Parts.length + 1 }
        const { ETag } = await write((abort) => client.send(new UploadPartCommand(part), abort))
        Parts.push({ ETag, PartNumber: part.PartNumber })
      }
      const complete = new CompleteMultipartUploadCommand({ ...object, UploadId, MultipartUpload: { Parts } })
      await write((abort) => client.send(complete, abort))
    } catch (error) {
      // If this fails too, the parts remain until a lifecycle rule of the bucket removes them.
      const cancel = new AbortMultipartUploadCommand({ ...object, UploadId })
      if (UploadId !== undefined) void write((abort) => client.send(cancel, abort), {}).catch(() => undefined)
      throw error
    }
  }

  async get(key: string, options: GetOptions = {}): Promise<Buffer> {
    const { range } = options
    const Range = range && `bytes=${range.position}-${range.position + range.length - 1}`
    const command = new GetObjectCommand({ ...this.#object(key), Range })
    return this.#request(`read ${this.url}/${key}`, options, async (abort) => {
      const {
        Body: body,
        ContentLength,
        ContentRange,
      } = await this.#client.send(command, abort).catch((error: unknown) => {
        throw nameOf(error) === 'NoSuchKey' || statusOf(error) === 416 ? notFound(this.url, key, range) : error
      })
      if (!(body instanceof Readable)) throw new Error('the response has no body')
      try {
        if (ContentLength === undefined) throw new Error('the response has no length')
        if (range !== undefined && ContentLength < range.length) throw notFound(this.url, key, range)
        // A proxy that ignores the range sends the whole object.
        if (
          range !== undefined &&
          (ContentLength > range.length || (range.position > 0 && ContentRange === undefined))
        ) {
          throw new Error('the response is not the requested range')
        }
        const bytes = Buffer.allocUnsafe(ContentLength)
        let length = 0
        for await (const chunk of body as AsyncIterable<Buffer>) length += chunk.copy(bytes, length)
        if (length < bytes.length) throw new Error(`the response ended after ${length} of ${bytes.length} bytes`)
        return bytes
      } finally {
        body.destroy()
      }
    })
  }

  async *list(directory: string, options?: CallOptions): AsyncGenerator<ObjectInfo> {
    checkDirectory(directory)
    const { bucket: Bucket, prefix } = this.#location
    let ContinuationToken: string | undefined
    do {
      const command = new ListObjectsV2Command({ Bucket, Prefix: prefix + directory, ContinuationToken })
      const page = await this.#request(`list ${this.url}/${directory}`, options, (abort) =>
        this.#client.send(command, abort),
      )
      for (const { Key = '', Size = 0, LastModified } of page.Contents ?? []) {
        const key = Key.slice(prefix.length)
        // An object without a time must never look old enough to be collected.
        if (isKey(key)) yield { key, bytes: Size, modifiedMs: LastModified?.getTime() ?? Infinity }
      }
      ContinuationToken = page.IsTruncated === true ? page.NextContinuationToken : undefined
    } while (ContinuationToken !== undefined)
  }

  async delete(key: string, options?: CallOptions): Promise<void> {
    const command = new DeleteObjectCommand(this.#object(key))
    await this.#request(`delete ${this.url}/${key}`, options, (abort) => this.#client.send(command, abort))
  }

  close(): void {
    this.#client.destroy()
  }

  #object(key: string): { readonly Bucket: string; readonly Key: string } {
    checkKey(key)
    return { Bucket: this.#location.bucket, Key: this.#location.prefix + key }
  }

  #request<T>(
    what: string,
    options: CallOptions | undefined,
    send: (abort: { abortSignal: AbortSignal }) => Promise<T>,
  ): Promise<T> {
    return boundedRequest(this.#deps, { what, signal: options?.signal, isDenied }, (abortSignal) =>
      send({ abortSignal }).catch((error: unknown) => {
        const remedy = remedyOf(error)
        if (remedy === undefined) throw error
        throw objectStoreErrors.create('OBJECT_STORE_DENIED', `cannot ${what}: ${remedy}`, error)
      }),
    )
  }
}

/**
 * Parts of `PART_BYTES`, which some servers require to be equal, and a last one that is empty only if the stream is.
 */
async function* partsOf(
  chunks: Iterable<Buffer> | AsyncIterable<Buffer>,
): AsyncGenerator<{ readonly bytes: Buffer; readonly isLast: boolean }> {
  let pending: Buffer[] = []
  let length = 0
  for await (let chunk of chunks) {
    while (length + chunk.length > PART_BYTES) {
      const bytes = Buffer.concat([...pending, chunk], PART_BYTES)
      chunk = chunk.subarray(PART_BYTES - length)
      pending = []
      length = 0
      yield { bytes, isLast: false }
    }
    pending.push(chunk)
    length += chunk.length
  }
  yield { bytes: Buffer.concat(pending), isLast: true }
}
