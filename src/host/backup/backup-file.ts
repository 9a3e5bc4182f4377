/**
 * The backup file. Big-endian.
 *
 *     8   magic 'RMQBACK1'
 *     4   header length
 *     n   header: JSON (`BackupHeader`)
 *     …   a snapshot (`store/snapshot/snapshot-format.ts`)
 *     …   the frames that follow it in the log (`message/entry-frame.ts`)
 *     32  SHA-256 of everything before it
 */
import { createHash } from 'node:crypto'
import { type FileHandle, open } from 'node:fs/promises'
import { checkReceived } from '../../broker/replication/received-entries.ts'
import { defineErrors, errorMessage } from '../../lib/errors.ts'
import { between, type Guarded, isString, shape } from '../../lib/guards.ts'
import {
  FRAME_HEADER_BYTES,
  frameError,
  frameIndex,
  FrameKind,
  frameKind,
  frameLength,
  headError,
} from '../../message/entry-frame.ts'

export const backupErrors = defineErrors({
  BACKUP_DAMAGED: {
    doc: 'The file is not a complete, unmodified backup, or a newer version wrote it. Nothing was restored.',
    retriable: false,
  },
  BACKUP_REFUSED: {
    doc: 'The backup file already exists, or the destination of a restore is not empty, belongs to another group or has running peers. Nothing was overwritten.',
    retriable: false,
  },
})

const count = between(0, Number.MAX_SAFE_INTEGER)

export const BackupHeader = shape({
  broker: isString,
  createdMs: between(0, 8.64e15),
  /** The entry before the first one of the log. */
  startIndex: count,
  startTerm: count,
  /** The commit index at which the backup is consistent. */
  index: count,
  snapshotBytes: count,
  logBytes: count,
})
export type BackupHeader = Guarded<typeof BackupHeader>

export type OnProgress = (doneBytes: number, totalBytes: number) => void

const MAGIC = Buffer.from('RMQBACK1')
const PREFIX_BYTES = MAGIC.length + 4
const HEADER_BYTES_MAX = 65_536
const CHECKSUM_BYTES = 32
const CHUNK_BYTES = 4 * 1024 * 1024

/** The bytes of a backup file, given those of its snapshot and log. */
export async function* encodeBackup(header: BackupHeader, contents: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const json = Buffer.from(JSON.stringify(header))
  const head = Buffer.concat([MAGIC, Buffer.alloc(4), json])
  head.writeUInt32BE(json.length, MAGIC.length)
  const hash = createHash('sha256').update(head)
  yield head
  for await (const chunk of contents) {
    hash.update(chunk)
    yield chunk
  }
  yield hash.digest()
}

/** Reads a backup once, in order: `snapshot`, then `frames`. Its methods throw `BACKUP_DAMAGED`. */
export class BackupReader {
  readonly #path: string
  readonly #file: FileHandle
  readonly #size: number
  readonly #onProgress: OnProgress | undefined
  readonly #hash = createHash('sha256')
  #position = 0
  /** In hex. Set once `frames` has ended, and thereby verified the whole file. */
  checksum = ''

  private constructor(path: string, file: FileHandle, size: number, onProgress: OnProgress | undefined) {
    this.#path = path
    this.#file = file
    this.#size = size
    this.#onProgress = onProgress
  }

  static async read<T>(
    path: string,
    onProgress: OnProgress | undefined,
    use: (reader: BackupReader, header: BackupHeader) => Promise<T>,
  ): Promise<T> {
    const file = await open(path, 'r')
    try {
      const reader = new BackupReader(path, file, (await file.stat()).size, onProgress)
      return await use(reader, await reader.#header())
    } finally {
      await file.close()
    }
  }

  snapshot({ snapshotBytes }: BackupHeader): AsyncGenerator<Buffer> {
    return this.#chunks(snapshotBytes)
  }

  /** Yields valid, consecutive frames in batches. The caller may modify them. */
  async *frames({ logBytes, startIndex, index: lastIndex }: BackupHeader): AsyncGenerator<readonly Buffer[]> {
    let index = startIndex
    let rest: Buffer = Buffer.alloc(0)
    for await (const chunk of this.#chunks(logBytes)) {
      rest = Buffer.concat([rest, chunk])
      const frames: Buffer[] = []
      while (rest.length >= FRAME_HEADER_BYTES) {
        if (headError(rest, 0, rest.length) === undefined && frameLength(rest, 0) > rest.length) break
        const frame = rest.subarray(0, frameLength(rest, 0))
        const problem = frameError(rest, 0, rest.length) ?? contentError(frame, ++index)
        if (problem !== undefined) throw this.#damaged(`the log is corrupt near entry ${index}: ${problem}`)
        frames.push(frame)
        rest = rest.subarray(frame.length)
      }
      if (frames.length > 0) yield frames
    }
    if (rest.length > 0 || index !== lastIndex) throw this.#damaged(`the log ends at entry ${index}, not ${lastIndex}`)
    const actual = this.#hash.copy().digest()
    if (!actual.equals(await this.#take(CHECKSUM_BYTES))) throw this.#damaged('its checksum does not match')
    this.checksum = actual.toString('hex')
  }

  async #header(): Promise<BackupHeader> {
    const prefix = await this.#take(PREFIX_BYTES)
    const length = prefix.readUInt32BE(MAGIC.length)
    if (!prefix.subarray(0, MAGIC.length).equals(MAGIC) || length > HEADER_BYTES_MAX)
      throw this.#damaged('it does not begin like a backup of this version')
    const header = parsed((await this.#take(length)).toString())
    if (!BackupHeader(header)) throw this.#damaged('its header is invalid')
    const size = this.#position + header.snapshotBytes + header.logBytes + CHECKSUM_BYTES
    if (size !== this.#size) throw this.#damaged(`it has ${this.#size} bytes instead of ${size}`)
    return header
  }

  async *#chunks(length: number): AsyncGenerator<Buffer> {
    for (let left = length; left > 0; left -= CHUNK_BYTES) yield await this.#take(Math.min(left, CHUNK_BYTES))
  }

  async #take(length: number): Promise<Buffer> {
    const bytes = Buffer.alloc(length)
    for (let at = 0; at < length; ) {
      const { bytesRead } = await this.#file.read(bytes, at, length - at, this.#position + at)
      if (bytesRead === 0) throw this.#damaged('it is truncated')
      at += bytesRead
    }
    this.#position += length
    this.#hash.update(bytes)
    this.#onProgress?.(this.#position, this.#size)
    return bytes
  }

  #damaged(reason: string): Error {
    return backupErrors.create('BACKUP_DAMAGED', `${this.#path} is not a valid backup: ${reason}`)
  }
}

export interface VerifiedBackup extends BackupHeader {
  /** SHA-256, in hex. */
  readonly checksum: string
}

/** Reads the whole file. Rejects with `BACKUP_DAMAGED`, or with the file system's error. */
export function verifyBackup(path: string, onProgress?: OnProgress): Promise<VerifiedBackup> {
  return BackupReader.read(path, onProgress, async (reader, header) => {
    for (const part of [reader.snapshot(header), reader.frames(header)]) while ((await part.next()).done !== true);
    return { ...header, checksum: reader.checksum }
  })
}

function contentError(frame: Buffer, index: number): string | undefined {
  if (frameIndex(frame, 0) !== index) return `index ${frameIndex(frame, 0)}`
  try {
    // A restore discards the old memberships.
    if (frameKind(frame, 0) !== FrameKind.membership) checkReceived([frame], [])
    return undefined
  } catch (error) {
    return errorMessage(error)
  }
}

function parsed(json: string): unknown {
  try {
    return JSON.parse(json)
  } catch {
    return undefined
  }
}
