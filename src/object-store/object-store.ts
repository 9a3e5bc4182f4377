/** A store of immutable objects outside the broker group, for tiered storage and backups. */
import type { Clock } from '../lib/clock.ts'
import { defineErrors } from '../lib/errors.ts'

export const objectStoreErrors = defineErrors({
  OBJECT_NOT_FOUND: {
    doc: 'The object does not exist in the object store, or is shorter than the requested range.',
    retriable: false,
  },
  OBJECT_STORE_UNAVAILABLE: {
    doc: 'The object store failed or did not answer in time. A write or deletion may still take effect.',
    retriable: true,
  },
  OBJECT_STORE_DENIED: {
    doc: 'The credentials are missing or were rejected, or the bucket does not exist.',
    retriable: false,
  },
  OBJECT_STORE_INVALID: {
    doc: 'The URL of the object store or the key of an object is invalid, or the S3 client is not installed.',
    retriable: false,
  },
})

export interface CallOptions {
  /** Makes the call reject with the abort reason. A write or deletion may still take effect. */
  readonly signal?: AbortSignal | undefined
}

export interface ByteRange {
  readonly position: number
  /** At least 1. */
  readonly length: number
}

export interface GetOptions extends CallOptions {
  readonly range?: ByteRange | undefined
}

export interface ObjectInfo {
  readonly key: string
  readonly bytes: number
  /** By the clock of the store, and possibly rounded to a second. */
  readonly modifiedMs: number
}

/** A buffer must not be modified until the call settles. A stream is read as it is stored, in bounded memory. */
export type ObjectData = Buffer | Iterable<Buffer> | AsyncIterable<Buffer>

/**
 * Keys are relative to the store's URL: segments of `A-Z a-z 0-9 _ . % = -` separated by `/`. No segment starts with a
 * dot, and a key must not be the directory of another key.
 *
 * Calls reject with `OBJECT_*`. The store retries (`requests.ts`), so its users need not. It does not verify what it
 * reads, so objects need checksums of their own.
 */
export interface ObjectStore {
  /** For messages. It contains no credentials. */
  readonly url: string
  /** Resolves once the object is durable. It appears completely or not at all, and replaces an object with that key. */
  put(key: string, data: ObjectData, options?: CallOptions): Promise<void>
  /** Returns the whole object, or exactly the range. The caller may modify the result. */
  get(key: string, options?: GetOptions): Promise<Buffer>
  /** Yields the objects below `directory`, which is empty or ends with `/`, in no particular order. */
  list(directory: string, options?: CallOptions): AsyncIterable<ObjectInfo>
  /** Succeeds if the object does not exist. */
  delete(key: string, options?: CallOptions): Promise<void>
  /** Closes idle connections. */
  close(): void
}

export interface ObjectStoreDeps {
  readonly clock: Clock
  /** The limit for one attempt of a request. A stream or a listing consists of several requests. */
  readonly timeoutMs: number
  /** For how long a request is retried. */
  readonly retryMs: number
}

const SEGMENT = String.raw`[\w%=-][\w.%=-]{0,254}`
const KEY = new RegExp(`^(${SEGMENT}/)*${SEGMENT}$`)
const KEY_LENGTH_MAX = 900

export const isKey = (key: string): boolean => key.length <= KEY_LENGTH_MAX && KEY.test(key)

export function checkKey(key: string): void {
  if (!isKey(key)) {
    throw objectStoreErrors.create('OBJECT_STORE_INVALID', `${JSON.stringify(key)} is not a valid object key`)
  }
}

export function checkDirectory(directory: string): void {
  if (directory !== '' && !(directory.endsWith('/') && isKey(directory.slice(0, -1)))) {
    throw objectStoreErrors.create(
      'OBJECT_STORE_INVALID',
      `${JSON.stringify(directory)} is not a valid directory of objects`,
    )
  }
}

export function notFound(url: string, key: string, range?: ByteRange): Error {
  const orShort = range === undefined ? '' : `, or ends before byte ${range.position + range.length}`
  return objectStoreErrors.create('OBJECT_NOT_FOUND', `${url}/${key} does not exist${orShort}`)
}

export const chunksOf = (data: ObjectData): Iterable<Buffer> | AsyncIterable<Buffer> =>
  Buffer.isBuffer(data) ? [data] : data
