/**
 * Reads RocketMQ's CommitLog. It consists of files of one size, named by their first offset, that hold concatenated
 * records (`message/record.ts`). A blank marker fills the end of a full file, and zeros follow the end of the log.
 *
 * DLedger puts a header before each record, and has its own blank marker (DLedgerEntryCoder):
 *
 *     0 magic, 1    4 size    8 index    16 term    24 offset    32 channel, two unused checksums, length of the record
 */
import { closeSync, openSync, readdirSync, readSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { errorCode } from '../../lib/errors.ts'
import { readInt64 } from '../../message/int64.ts'
import {
  RECORD_BYTES_MIN,
  recordBodyLength,
  recordBodyStart,
  recordBornTimestampMs,
  recordError,
  recordOffset,
  recordPreparedTransactionOffset,
  recordQueueId,
  recordQueueOffset,
  recordStoreTimestampMs,
} from '../../message/record.ts'

/** One of the fixed-size files of a CommitLog or a consume queue. */
export interface MappedFile {
  readonly path: string
  readonly start: number
  readonly bytes: number
  readonly isDledger?: boolean
}

/** Bytes that are not valid records, from CommitLog `offset` to `end`. */
export interface Damage {
  readonly path: string
  readonly offset: number
  readonly end: number
  readonly reason: string
}

const BLANK_MAGIC = 0xcbd43194
const DLEDGER_MAGIC = 1
const DLEDGER_BLANK_MAGIC = -1
const DLEDGER_HEADER_BYTES = 48
const BLANK_BYTES = 8
/** What the magic codes of both record versions begin with. */
const MAGIC_PREFIX = Buffer.from([0xda, 0xa3, 0x20])
const WINDOW_BYTES = 1 << 20
const SEARCH_BYTES = 1 << 16
/** Leaves room in the largest log entry. */
const RECORD_BYTES_MAX = 60 << 20

/** In ascending order. Empty if the directory does not exist. */
export function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory).sort()
  } catch (error) {
    if (errorCode(error) === 'ENOENT' || errorCode(error) === 'ENOTDIR') return []
    throw error
  }
}

export function mappedFiles(directory: string, isDledger = false): MappedFile[] {
  return namesIn(directory)
    .filter((name) => /^\d{20}$/.test(name))
    .map((name) => join(directory, name))
    .map((path) => ({ path, start: Number(path.slice(-20)), bytes: statSync(path).size, isDledger }))
}

/** A file that is open for reading, with one buffer. */
export class FileWindow {
  readonly #descriptor: number
  #buffer: Buffer
  #start = 0
  #length = 0

  constructor(path: string, bytes: number) {
    this.#descriptor = openSync(path, 'r')
    this.#buffer = Buffer.allocUnsafe(bytes)
  }

  /** Fewer bytes at the end of the file. They are valid until the next call. */
  read(position: number, length: number): Buffer {
    if (position < this.#start || position + length > this.#start + this.#length) {
      if (length > this.#buffer.length) this.#buffer = Buffer.allocUnsafe(length)
      this.#start = position
      this.#length = 0
      for (let count = 1; count > 0 && this.#length < length; this.#length += count) {
        const room = this.#buffer.length - this.#length
        count = readSync(this.#descriptor, this.#buffer, this.#length, room, position + this.#length)
      }
    }
    const at = position - this.#start
    return this.#buffer.subarray(at, Math.min(this.#length, at + length))
  }

  [Symbol.dispose](): void {
    closeSync(this.#descriptor)
  }
}

/** One pass over a log. */
export class StockLog {
  /** The offset after the last valid record so far. */
  end: number
  /** The DLedger entry of that record. */
  entry: { readonly index: number; readonly term: number } | undefined
  /** Invalid bytes that no valid record follows so far. Zeros are not damage. */
  tail: Damage | undefined
  readonly #files: readonly MappedFile[]
  readonly #onDamage: (damage: Damage) => void
  /** Why the bytes after `end` are not a record. */
  #gap: Omit<Damage, 'end'> | undefined
  #lastStoreMs = 0

  /** `onDamage` is called for invalid or missing bytes before a valid record. */
  constructor(files: readonly MappedFile[], onDamage: (damage: Damage) => void = () => {}) {
    this.#files = files
    this.#onDamage = onDamage
    this.end = files[0]?.start ?? 0
  }

  /**
   * The valid records. Each is a view that the next one overwrites. Undefined is a chance to let the event loop run.
   */
  *records(until = Infinity): Generator<Buffer | undefined> {
    let expected = this.end
    for (const file of this.#files) {
      if (file.start >= until) return
      if (file.start !== expected) this.#gap ??= { path: file.path, offset: expected, reason: 'a file is missing' }
      expected = file.start + file.bytes
      using window = new FileWindow(file.path, Math.min(WINDOW_BYTES, file.bytes))
      for (let at = 0; at + BLANK_BYTES <= file.bytes && file.start + at < until;) {
        const found = this.#read(file, window, at)
        if (typeof found === 'number') at += found
        else if (typeof found === 'string') {
          at = this.#skip(file, window, at, found)
          yield undefined
        } else {
          at = this.end - file.start
          yield found
        }
      }
    }
  }

  /** The record at `at`, the number of bytes to pass over, or the reason why there is no record. */
  #read({ start, bytes, isDledger }: MappedFile, window: FileWindow, at: number): Buffer | number | string {
    const headerBytes = isDledger === true ? DLEDGER_HEADER_BYTES : 0
    const head = window.read(at, headerBytes + BLANK_BYTES)
    if (head.length < BLANK_BYTES) return 'the file has shrunk'
    const size = head.readInt32BE(isDledger === true ? 4 : 0)
    if (size < BLANK_BYTES || at + size > bytes) return `invalid size ${size}`
    if (isDledger === true ? head.readInt32BE(0) === DLEDGER_BLANK_MAGIC : head.readUInt32BE(4) === BLANK_MAGIC) {
      return size
    }
    if (isDledger === true && (size < headerBytes || head.readInt32BE(0) !== DLEDGER_MAGIC)) {
      return 'invalid DLedger header'
    }
    // A new leader may append an empty entry.
    if (size === headerBytes) return size
    if (size > RECORD_BYTES_MAX) return `invalid size ${size}`
    const entry = isDledger === true ? { index: readInt64(head, 8), term: readInt64(head, 16) } : undefined
    const record = window.read(at + headerBytes, size - headerBytes)
    const problem = recordError(record, 0, record.length, true) ?? placeError(record, start + at + headerBytes)
    if (problem !== undefined) return problem
    const storeMs = recordStoreTimestampMs(record, 0)
    if (this.#gap !== undefined) {
      // RocketMQ does not erase what it truncates, so older records can follow the end of the log.
      if (storeMs < this.#lastStoreMs) return size
      this.#onDamage({ ...this.#gap, end: start + at })
      this.#gap = undefined
      this.tail = undefined
    }
    this.#lastStoreMs = storeMs
    this.entry = entry
    this.end = start + at + size
    return record
  }

  /** Returns the next position after `at` that may hold a record, at most `SEARCH_BYTES` ahead. */
  #skip(file: MappedFile, window: FileWindow, at: number, reason: string): number {
    const offset = file.start + at
    if (this.#gap === undefined) {
      this.#gap = { path: file.path, offset, reason }
      if (window.read(at, RECORD_BYTES_MIN).some((byte) => byte !== 0)) this.tail = { ...this.#gap, end: offset }
    }
    const magicAt = (file.isDledger === true ? DLEDGER_HEADER_BYTES : 0) + 4
    const bytes = window.read(at + 1 + magicAt, SEARCH_BYTES)
    const found = bytes.indexOf(MAGIC_PREFIX)
    return at + 1 + (found < 0 ? Math.max(0, bytes.length - MAGIC_PREFIX.length) : found)
  }
}

/** Adds a valid record to a running checksum. Its head has the checksum of its body. */
export function withRecord(checksum: number, record: Buffer): number {
  const bodyStart = recordBodyStart(record, 0)
  return crc32(record.subarray(bodyStart + recordBodyLength(record, 0)), crc32(record.subarray(0, bodyStart), checksum))
}

/** RocketMQ's checksum covers only the body, so these fields are checked for plausibility. */
function placeError(record: Buffer, offset: number): string | undefined {
  if (record.readInt32BE(0) !== record.length) return 'the record does not fill its DLedger entry'
  if (recordOffset(record, 0) !== offset) return `the record belongs at offset ${recordOffset(record, 0)}`
  if (recordQueueId(record, 0) < 0 || recordQueueOffset(record, 0) < 0) return 'negative queue id or queue offset'
  if (!(recordStoreTimestampMs(record, 0) > 0)) return 'invalid store time'
  const isSafe = !Number.isNaN(recordBornTimestampMs(record, 0) + recordPreparedTransactionOffset(record, 0))
  return isSafe ? undefined : 'invalid born time or transaction offset'
}
