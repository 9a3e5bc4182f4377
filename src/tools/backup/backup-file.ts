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
 * The objects of a chain (`chain.ts`) have the same format, with either a snapshot or frames. An encrypted backup wraps
 * these bytes (`encryption.ts`).
 */
import { createHash } from 'node:crypto'
import { open } from 'node:fs/promises'
import { tryParseJson } from '../../lib/json.ts'
import type { ExternalMessages } from '../../broker/foundation/maintenance/backups.ts'
import { checkReceived } from '../../broker/foundation/replication/received-entries.ts'
import { errorMessage } from '../../lib/errors.ts'
import { between, type Guarded, isBoolean, isString, maybe, shape } from '../../lib/guards.ts'
import {
  FRAME_HEADER_BYTES,
  frameError,
  frameIndex,
  FrameKind,
  frameKind,
  frameLength,
  headError,
} from '../../message/entry-frame.ts'
import {
  type ByteSource,
  byteSource,
  decrypted,
  ENCRYPTED_MAGIC,
  type Passphrase,
  passphraseFrom,
} from './encryption.ts'
import { backupErrors, damaged } from './errors.ts'

const count = between(0, Number.MAX_SAFE_INTEGER)

export const BackupHeader = shape({
  broker: isString,
  /** Set in the objects of a chain. */
  chain: maybe(isString),
  /** Whether the run that wrote the object ends with an index (`chain-index.ts`). */
  isIndexed: maybe(isBoolean),
  /** The group had committed up to `commitIndex` at this time, by its leader's clock. The snapshot is not newer. */
  createdMs: between(0, 8.64e15),
  commitIndex: count,
  /** The group's feature level, which a build must support to restore the backup. */
  featureLevel: count,
  /** The entry before the first one of the log. */
  startIndex: count,
  startTerm: count,
  startOffset: count,
  startCrc: count,
  /** The membership at `startIndex`, as in the log, in base64. From feature level 2 on. */
  membership: maybe(isString),
  /** The last entry of the log. In a backup file, it is `commitIndex`. */
  index: count,
  crc: count,
  snapshotBytes: count,
  logBytes: count,
  /** How many messages were only in tiered storage, and where. From feature level 2 on. */
  externalMessages: maybe(count),
  externalStore: maybe(isString),
})
export type BackupHeader = Guarded<typeof BackupHeader>

export interface BackupFile {
  readonly path: string
  /** Set if and only if the file is encrypted. */
  readonly passphrase?: string | undefined
}

export type OnProgress = (doneBytes: number, totalBytes: number) => void

/** A file, or an object of a store. */
export interface StoredBackup {
  readonly name: string
  readonly size: number
  readonly passphrase: Passphrase | undefined
  /** Returns from 1 to `length` bytes, or none if the file has shrunk. */
  readAt(position: number, length: number): Promise<Buffer>
}

/** Receives what a node is restored from. */
export interface BackupSink {
  /** Called once, first. It must read all chunks. */
  snapshot(header: BackupHeader, chunks: AsyncIterable<Buffer>): Promise<void>
  /** Receives valid, consecutive frames, and may modify them. */
  frames(frames: readonly Buffer[]): Promise<void>
}

/** Reads and verifies a snapshot and the log after it. The contents are not verified until it resolves. */
export type ReadBackup = (sink: BackupSink, onProgress: OnProgress | undefined) => Promise<VerifiedBackup>

export const DISCARD: BackupSink = {
  async snapshot(_header, chunks) {
    for await (const chunk of chunks) void chunk
  },
  frames: () => Promise.resolve(),
}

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

  /** Reads only the header. Also rejects with `BACKUP_PASSPHRASE`. */
  static async open(stored: StoredBackup, onProgress?: OnProgress): Promise<[BackupReader, BackupHeader]> {
    const reader = new BackupReader(stored.name, await sourceOf(stored), onProgress)
    return [reader, await reader.#header()]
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
    if (!prefix.subarray(0, MAGIC.length).equals(MAGIC) || length > HEADER_BYTES_MAX) {
      throw this.#damaged('it does not begin like a backup of this version')
    }
    const header = tryParseJson((await this.#take(length)).toString())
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

async function sourceOf(stored: StoredBackup): Promise<ByteSource> {
  const { name: path, size, passphrase } = stored
  let position = 0
  const next = async (): Promise<Buffer> => {
    const bytes = position < size ? await stored.readAt(position, Math.min(CHUNK_BYTES, size - position)) : undefined
    if (bytes === undefined || bytes.length === 0) throw damaged(path, 'it is truncated')
    position += bytes.length
    return bytes
  }
  const unread = [await next()]
  const isEncrypted = unread[0]?.subarray(0, ENCRYPTED_MAGIC.length).equals(ENCRYPTED_MAGIC) === true
  const source = byteSource(size, async () => unread.pop() ?? next())
  if (!isEncrypted && passphrase === undefined) return source
  if (isEncrypted && passphrase !== undefined) {
    await source.take(ENCRYPTED_MAGIC.length)
    return decrypted(path, source, passphrase)
  }
  // A plain file is rejected if a passphrase was given, because an attacker could have substituted it for the encrypted
  // one.
  const problem = isEncrypted
    ? 'is encrypted: use --passphrase-file or RAFTMQ_BACKUP_PASSPHRASE'
    : 'is not an encrypted backup: if you trust it, omit --passphrase-file and RAFTMQ_BACKUP_PASSPHRASE'
  throw backupErrors.create('BACKUP_PASSPHRASE', `${path} ${problem}`)
}

export interface VerifiedBackup
  extends ExternalMessages,
    Pick<BackupHeader, 'broker' | 'chain' | 'createdMs' | 'featureLevel' | 'startIndex' | 'index'> {
  /** Identifies the contents. For a file, it is their SHA-256 without encryption, in hex. */
  readonly checksum: string
}

/** The result rejects with `BACKUP_DAMAGED`, `BACKUP_PASSPHRASE` or the file system's error. */
export function readBackupFile({ path, passphrase: text }: BackupFile): ReadBackup {
  const passphrase = passphraseFrom(text)
  return async (sink, onProgress) => {
    await using file = await open(path, 'r')
    const readAt = async (position: number, length: number): Promise<Buffer> => {
      const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, position)
      return buffer.subarray(0, bytesRead)
    }
    const { size } = await file.stat()
    const [reader, header] = await BackupReader.open({ name: path, size, passphrase, readAt }, onProgress)
    if (header.chain !== undefined || header.snapshotBytes === 0 || header.index !== header.commitIndex) {
      throw damaged(path, 'it is only a part of a chain; name the store that contains it')
    }
    await sink.snapshot(header, reader.snapshot(header))
    for await (const frames of reader.frames(header)) await sink.frames(frames)
    return { ...header, checksum: reader.checksum }
  }
}

export const verifyBackup = (file: BackupFile, onProgress?: OnProgress): Promise<VerifiedBackup> =>
  readBackupFile(file)(DISCARD, onProgress)

function contentError(frame: Buffer, index: number): string | undefined {
  if (frameIndex(frame, 0) !== index) return `index ${frameIndex(frame, 0)}`
  try {
    // Membership entries are not checked, because a restore decodes only the last. Every table is accepted, because
    // the header has the feature level.
    if (frameKind(frame, 0) !== FrameKind.membership) checkReceived([frame], [], { has: () => true })
    return undefined
  } catch (error) {
    return errorMessage(error)
  }
}
