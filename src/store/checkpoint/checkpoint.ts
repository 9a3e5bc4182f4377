/**
 * The checkpoint file. It records how far the derived state is durable and which queue owns each page.
 *
 *     file    magic 'RMQC' (4), version 2 (4), then one record per checkpoint
 *     record  payload length (4), CRC-32 of the payload (4), payload (`checkpoint-codec.ts`)
 *
 * A record is appended and fsynced after the data it references. A crash tears at most the last record, and the
 * previous one then applies. When the deltas outgrow the full record, the file is replaced atomically.
 */
import { crc32 } from 'node:zlib'
import { FIXED_SIZES } from '../../lib/fixed-sizes.ts'
import { CheckpointReader, type CheckpointImage } from './checkpoint-codec.ts'
import { storeErrors, syncOrFail } from '../common/errors.ts'
import { readFile, type FileSystem, type OpenFile } from '../fs/file-system.ts'
import { tolerantReader } from '../fs/tolerant-read.ts'

const MAGIC = 0x524d5143
const VERSION = 2
const FILE_HEADER_BYTES = 8
const RECORD_HEADER_BYTES = 8
/** The file size limit as a multiple of the full record. Startup reads the whole file. */
const MAX_GROWTH_FACTOR = 2

export class Checkpoint {
  readonly #fileSystem: FileSystem
  readonly #directory: string
  #file: OpenFile | undefined
  #length = 0
  #fullRecordBytes = 0
  /** The next record must be a full one: there is none yet, or a failed write left the file in an unknown state. */
  #mustBeFull = true
  #isClosed = false

  private constructor(fileSystem: FileSystem, directory: string) {
    this.#fileSystem = fileSystem
    this.#directory = directory
  }

  /** Opens the file and replays its valid records. `image` is undefined if there are none. */
  static async open(
    fileSystem: FileSystem,
    directory: string,
  ): Promise<{ readonly checkpoint: Checkpoint; readonly image: CheckpointImage | undefined }> {
    await fileSystem.mkdir(directory)
    const checkpoint = new Checkpoint(fileSystem, directory)
    const bytes = await readFile(fileSystem, checkpoint.#path, tolerantReader)
    const reader = new CheckpointReader()
    let at = FILE_HEADER_BYTES
    if (
      bytes !== undefined &&
      bytes.length >= at &&
      bytes.readUInt32BE(0) === MAGIC &&
      bytes.readUInt32BE(4) === VERSION
    ) {
      for (let end = recordEnd(bytes, at); end > 0; end = recordEnd(bytes, at)) {
        if (!addRecord(reader, bytes.subarray(at + RECORD_HEADER_BYTES, end))) break
        at = end
      }
    }
    checkpoint.#fullRecordBytes = bytes?.length ?? 0
    // The first checkpoint of this run replaces the file, which discards any torn record.
    return { checkpoint, image: reader.image() }
  }

  /**
   * Deletes the file durably. Must precede the deletion of the pages and key files it refers to: after a crash it could
   * otherwise reappear, or pass the checks that rejected it, and be used with the files of the rebuild.
   */
  async discard(): Promise<void> {
    await this.#fileSystem.unlink(this.#path)
    await this.#fileSystem.fsyncDirectory(this.#directory)
  }

  /** Whether the next record must be a full one. */
  get needsFullRecord(): boolean {
    const maxBytes = Math.max(FIXED_SIZES.checkpointRewriteBytes, MAX_GROWTH_FACTOR * this.#fullRecordBytes)
    return this.#mustBeFull || this.#length > maxBytes
  }

  /** The size of the last full record. After a start, that of the whole file, which is an upper bound. */
  get fullRecordBytes(): number {
    return this.#fullRecordBytes
  }

  get bytesOnDisk(): number {
    return this.#length
  }

  /** Writes and fsyncs a record. On failure the previous checkpoint remains valid. */
  async save(payload: Buffer, isFull: boolean): Promise<void> {
    if (this.#isClosed) throw storeErrors.create('STORE_CLOSED', 'the checkpoint file is closed')
    const head = Buffer.allocUnsafe(RECORD_HEADER_BYTES)
    head.writeUInt32BE(payload.length, 0)
    head.writeUInt32BE(crc32(payload), 4)
    this.#mustBeFull = true
    if (isFull) await this.#rewrite([head, payload])
    else await this.#append([head, payload])
    this.#mustBeFull = false
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#closeFile()
  }

  async #append(buffers: readonly Buffer[]): Promise<void> {
    const file = this.#file ?? (await this.#fileSystem.open(this.#path, 'write'))
    this.#file = file
    try {
      await file.writev(buffers, this.#length)
    } catch (error) {
      // On a full disk, the partial record would keep the last free space from a deletion.
      await file.truncate(this.#length).catch(() => undefined)
      throw error
    }
    await syncOrFail(this.#path, () => file.fdatasync())
    for (const buffer of buffers) this.#length += buffer.length
  }

  async #rewrite(buffers: readonly Buffer[]): Promise<void> {
    await this.#closeFile()
    const tempPath = `${this.#path}.new`
    await this.#fileSystem.unlink(tempPath)
    const file = await this.#fileSystem.open(tempPath, 'createNew')
    try {
      const head = Buffer.allocUnsafe(FILE_HEADER_BYTES)
      head.writeUInt32BE(MAGIC, 0)
      head.writeUInt32BE(VERSION, 4)
      await file.writev([head, ...buffers], 0)
      await syncOrFail(this.#path, () => file.fdatasync())
      await this.#fileSystem.rename(tempPath, this.#path)
      await this.#fileSystem.fsyncDirectory(this.#directory)
    } catch (error) {
      await file.close()
      // On a full disk, the partial file would keep the last free space from the log.
      await this.#fileSystem.unlink(tempPath).catch(() => undefined)
      throw error
    }
    this.#file = file
    this.#length = FILE_HEADER_BYTES
    for (const buffer of buffers) this.#length += buffer.length
    this.#fullRecordBytes = this.#length
  }

  async #closeFile(): Promise<void> {
    const file = this.#file
    this.#file = undefined
    await file?.close()
  }

  get #path(): string {
    return `${this.#directory}/checkpoint`
  }
}

/** The end of the record at `at`; 0 if it is incomplete or corrupt. */
function recordEnd(bytes: Buffer, at: number): number {
  if (bytes.length - at < RECORD_HEADER_BYTES) return 0
  const end = at + RECORD_HEADER_BYTES + bytes.readUInt32BE(at)
  if (end > bytes.length) return 0
  return crc32(bytes.subarray(at + RECORD_HEADER_BYTES, end)) === bytes.readUInt32BE(at + 4) ? end : 0
}

function addRecord(reader: CheckpointReader, payload: Buffer): boolean {
  try {
    return reader.add(payload)
  } catch (error) {
    if (error instanceof RangeError) return false
    throw error
  }
}
