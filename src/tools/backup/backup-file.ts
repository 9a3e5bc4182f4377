/**
 * The backup file. Big-endian.
 *
 *     8   magic 'RMQBACK2'
 *     4   header length
 *     n   header: JSON (`BackupHeader`)
 *     …   a snapshot (`store/snapshot/snapshot-format.ts`)
 *     …   the frames that follow it in the log (`message/entry-frame.ts`)
 *     32  SHA-256 of everything before it
 *
 * An encrypted backup wraps these bytes (`encryption.ts`).
 */
import { createHash } from 'node:crypto'
import { type FileHandle, open } from 'node:fs/promises'
import { checkReceived } from '../../broker/replication/received-entries.ts'
import { errorMessage } from '../../lib/errors.ts'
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
import { type ByteSource, decrypted, ENCRYPTED_MAGIC } from './encryption.ts'
import { backupErrors, damaged } from './errors.ts'

const count = between(0, Number.MAX_SAFE_INTEGER)

export const BackupHeader = shape({
  broker: isString,
  createdMs: between(0, 8.64e15),
  /** The group's feature level, which a build must support to restore the backup. */
  featureLevel: count,
  /** The entry before the first one of the log. */
  startIndex: count,
  startTerm: count,
  /** The commit index at which the backup is consistent. */
  index: count,
  snapshotBytes: count,
  logBytes: count,
})
export type BackupHeader = Guarded<typeof BackupHeader>

export interface BackupFile {
  readonly path: string
  /** Set if and only if the file is encrypted. */
  readonly passphrase?: string | undefined
}

export type OnProgress = (doneBytes: number, totalBytes: number) => void

const MAGIC = Buffer.from('RMQBACK2')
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
  readonly #source: ByteSource
  readonly #onProgress: OnProgress | undefined
  readonly #hash = createHash('sha256')
  #position = 0
  /** In hex. Set once `frames` has ended, and thereby verified the whole file. */
  checksum = ''

  private constructor(path: string, source: ByteSource, onProgress: OnProgress | undefined) {
    this.#path = path
    this.#source = source
    this.#onProgress = onProgress
  }

  static async read<T>(
    { path, passphrase }: BackupFile,
    onProgress: OnProgress | undefined,
    use: (reader: BackupReader, header: BackupHeader) => Promise<T>,
  ): Promise<T> {
    const file = await open(path, 'r')
    try {
      const reader = new BackupReader(path, await sourceOf(path, file, passphrase), onProgress)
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
    if (prefix.toString('latin1', 0, MAGIC.length) === 'RMQBACK1')
      throw this.#damaged('a development build wrote it; restore it with that build, and consume its messages there')
    if (!prefix.subarray(0, MAGIC.length).equals(MAGIC) || length > HEADER_BYTES_MAX)
      throw this.#damaged('it does not begin like a backup of this version')
    const header = parsed((await this.#take(length)).toString())
    if (!BackupHeader(header)) throw this.#damaged('its header is invalid')
    const size = this.#position + header.snapshotBytes + header.logBytes + CHECKSUM_BYTES
    if (size !== this.#source.size) throw this.#damaged(`it has ${this.#source.size} bytes instead of ${size}`)
    return header
  }

  async *#chunks(length: number): AsyncGenerator<Buffer> {
    for (let left = length; left > 0; left -= CHUNK_BYTES) yield await this.#take(Math.min(left, CHUNK_BYTES))
  }

  async #take(length: number): Promise<Buffer> {
    const bytes = await this.#source.take(length)
    this.#position += length
    this.#hash.update(bytes)
    this.#onProgress?.(this.#position, this.#source.size)
    return bytes
  }

  #damaged(reason: string): Error {
    return damaged(this.#path, reason)
  }
}

async function sourceOf(path: string, file: FileHandle, passphrase: string | undefined): Promise<ByteSource> {
  const readAt = async (position: number, length: number): Promise<Buffer> => {
    const bytes = Buffer.alloc(length)
    for (let at = 0; at < length; ) {
      const { bytesRead } = await file.read(bytes, at, length - at, position + at)
      if (bytesRead === 0) throw damaged(path, 'it is truncated')
      at += bytesRead
    }
    return bytes
  }
  let end = 0
  const stored = { size: (await file.stat()).size, take: (length: number) => readAt((end += length) - length, length) }
  const isEncrypted = (await readAt(0, ENCRYPTED_MAGIC.length)).equals(ENCRYPTED_MAGIC)
  if (isEncrypted && passphrase !== undefined) return decrypted(path, stored, passphrase)
  if (!isEncrypted && passphrase === undefined) return stored
  // A plain file is rejected if a passphrase was given, because an attacker could have substituted it for the encrypted one.
  const problem = isEncrypted
    ? 'is encrypted: use --passphrase-file or RAFTMQ_BACKUP_PASSPHRASE'
    : 'is not an encrypted backup: if you trust it, omit --passphrase-file and RAFTMQ_BACKUP_PASSPHRASE'
  throw backupErrors.create('BACKUP_PASSPHRASE', `${path} ${problem}`)
}

export interface VerifiedBackup extends BackupHeader {
  /** SHA-256 of the unencrypted contents, in hex. */
  readonly checksum: string
}

/** Reads the whole file. Rejects with `BACKUP_DAMAGED`, `BACKUP_PASSPHRASE` or the file system's error. */
export function verifyBackup(file: BackupFile, onProgress?: OnProgress): Promise<VerifiedBackup> {
  return BackupReader.read(file, onProgress, async (reader, header) => {
    for (const part of [reader.snapshot(header), reader.frames(header)]) while ((await part.next()).done !== true);
    return { ...header, checksum: reader.checksum }
  })
}

function contentError(frame: Buffer, index: number): string | undefined {
  if (frameIndex(frame, 0) !== index) return `index ${frameIndex(frame, 0)}`
  try {
    // Membership entries are not checked, because a restore discards them. Every table is accepted, because
    // the header has the feature level.
    if (frameKind(frame, 0) !== FrameKind.membership) checkReceived([frame], [], { has: () => true })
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
