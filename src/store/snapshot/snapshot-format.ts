/**
 * The snapshot sent to a follower that needs entries deleted by retention. It is a sequence of parts:
 *
 *     4  payload length    4  CRC-32 of the payload    payload: msgpack
 *
 *     ['start', version, position before the first entry (`log-position.ts`), log start, index of the tables]
 *     ['queues', [[topic, queueId, queueOffset], …]]    non-zero queue minimums at the log start
 *     ['rows', table, [[key, value], …]]                rows of the replicated tables, as of their index
 *     ['end', number of preceding parts]
 *
 * The tables may be newer than the log start. Commands up to their index are not reapplied, whereas queues are rebuilt
 * from the log start. Only queues that lost messages to retention are listed, because they may have none left.
 */
import { crc32 } from 'node:zlib'
import { pack } from 'msgpackr'
import { unpackBounded } from '../../lib/bounded-msgpack.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { storeErrors } from '../common/errors.ts'
import { readExactly, type FileSystem, type OpenFile } from '../fs/file-system.ts'
import { LACK_OF_ROOM } from '../fs/resource-retry.ts'
import { asPosition, positionFields, type LogPosition } from '../common/log-position.ts'
import type { TableRow, TablesSnapshot } from '../metadata/table-store.ts'

export interface ResetStart {
  /** The position before the first entry of the log. */
  readonly position: LogPosition
  /** The retention start offset that the queue minimums refer to; at or after `position`. */
  readonly logStart: number
  /** Index of the last entry applied to the tables. */
  readonly tablesIndex: number
}

/** A queue's minimum queueOffset, which equals the number of its deleted messages. */
export type QueueStart = readonly [topic: string, queueId: number, queueOffset: number]

export type ResetPart =
  | { readonly kind: 'start'; readonly start: ResetStart }
  | { readonly kind: 'queues'; readonly queues: readonly QueueStart[] }
  | { readonly kind: 'rows'; readonly table: string; readonly rows: readonly (readonly [string, unknown])[] }

const VERSION = 1
const PART_HEADER_BYTES = 8
const ROWS_PER_PART = 512
/** The largest part that a reader will allocate memory for. Real parts are much smaller. */
const PART_BYTES_MAX = 64 * 1024 * 1024

/** Streams a snapshot in bounded parts, because tables may have millions of rows. */
export async function* encodeResetState(
  start: ResetStart,
  queues: readonly QueueStart[],
  rows: AsyncIterable<TableRow> | readonly TableRow[],
): AsyncGenerator<Buffer> {
  let parts = 1
  yield encodePart(['start', VERSION, positionFields(start.position), start.logStart, start.tablesIndex])
  for (const some of chunked(queues)) {
    parts++
    yield encodePart(['queues', some])
  }
  for await (const [table, some] of byTable(rows)) {
    parts++
    yield encodePart(['rows', table, some])
  }
  yield encodePart(['end', parts])
}

/** Yields the parts of a snapshot file. Throws `STORE_SNAPSHOT_CORRUPT` if it is incomplete or invalid. */
export async function* readResetState(fileSystem: FileSystem, path: string): AsyncGenerator<ResetPart> {
  const file = await fileSystem.open(path, 'read')
  try {
    let position = 0
    for (let parts = 0; ; parts++) {
      const payload = await readPart(file, position)
      position += PART_HEADER_BYTES + payload.length
      const fields = decodePart(payload)
      if (!Array.isArray(fields)) throw damaged('a part is not an array')
      const part = asPart(fields)
      if (part === undefined) {
        if (fields[0] === 'end' && fields[1] === parts && position === (await file.size())) return
        throw damaged(`part ${parts} is invalid`)
      }
      if ((part.kind === 'start') !== (parts === 0)) throw damaged('the header is missing or misplaced')
      yield part
    }
  } finally {
    await file.close()
  }
}

/** Writes, verifies and atomically renames a snapshot to `path`. On failure, an existing file is unchanged. */
export async function stageResetState(
  fileSystem: FileSystem,
  path: string,
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): Promise<ResetStart> {
  const draft = `${path}.new`
  await fileSystem.unlink(draft)
  const file = await fileSystem.open(draft, 'createNew')
  try {
    let position = 0
    for await (const chunk of chunks) {
      await file.writev([chunk], position)
      position += chunk.length
    }
    await file.fdatasync()
  } catch (error) {
    // Free the space taken by the partial snapshot.
    if (LACK_OF_ROOM.has(errorCode(error) ?? '')) await fileSystem.unlink(draft)
    throw error
  } finally {
    await file.close()
  }
  let start: ResetStart | undefined
  for await (const part of readResetState(fileSystem, draft)) if (part.kind === 'start') start = part.start
  if (start === undefined) throw damaged('the header is missing')
  await fileSystem.rename(draft, path)
  await fileSystem.fsyncFolder(path.slice(0, path.lastIndexOf('/')))
  return start
}

/** An outgoing snapshot in a temporary file, which is deleted on close. */
export class ResetFile {
  readonly #fileSystem: FileSystem
  readonly #path: string
  readonly #file: OpenFile
  readonly byteLength: number
  readonly start: ResetStart

  private constructor(deps: {
    fileSystem: FileSystem
    path: string
    file: OpenFile
    byteLength: number
    start: ResetStart
  }) {
    this.#fileSystem = deps.fileSystem
    this.#path = deps.path
    this.#file = deps.file
    this.byteLength = deps.byteLength
    this.start = deps.start
  }

  static async make(
    fileSystem: FileSystem,
    path: string,
    content: {
      readonly start: Omit<ResetStart, 'tablesIndex'>
      readonly queues: readonly QueueStart[]
      readonly tables: TablesSnapshot
    },
  ): Promise<ResetFile> {
    const { queues, tables } = content
    const start = { ...content.start, tablesIndex: tables.index }
    await fileSystem.unlink(path)
    const file = await fileSystem.open(path, 'createNew')
    try {
      let byteLength = 0
      for await (const part of encodeResetState(start, queues, tables.rows)) {
        await file.writev([part], byteLength)
        byteLength += part.length
      }
      return new ResetFile({ fileSystem, path, file, byteLength, start })
    } catch (error) {
      await file.close()
      await fileSystem.unlink(path)
      throw error
    }
  }

  /** Reads `length` bytes at `position`; fewer only at the end of the file. */
  async read(position: number, length: number): Promise<Uint8Array> {
    const wanted = Math.max(0, Math.min(length, this.byteLength - position))
    const bytes = Buffer.allocUnsafe(wanted)
    return bytes.subarray(0, await this.#file.pread(bytes, position))
  }

  async close(): Promise<void> {
    await this.#file.close()
    await this.#fileSystem.unlink(this.#path)
  }
}

async function readPart(file: OpenFile, position: number): Promise<Buffer> {
  const head = await readExactly(file, position, PART_HEADER_BYTES)
  if (head === undefined) throw damaged('unexpected end of file')
  const length = head.readUInt32BE(0)
  if (length > PART_BYTES_MAX) throw damaged('a part length exceeds the limit')
  const payload = await readExactly(file, position + PART_HEADER_BYTES, length)
  if (payload === undefined) throw damaged('unexpected end of file')
  if (crc32(payload) !== head.readUInt32BE(4)) throw damaged('checksum mismatch')
  return payload
}

function decodePart(payload: Buffer): unknown {
  try {
    return unpackBounded(payload)
  } catch (error) {
    throw damaged(errorMessage(error))
  }
}

function encodePart(fields: readonly unknown[]): Buffer {
  const payload = pack(fields)
  const part = Buffer.allocUnsafe(PART_HEADER_BYTES + payload.length)
  part.writeUInt32BE(payload.length, 0)
  part.writeUInt32BE(crc32(payload), 4)
  part.set(payload, PART_HEADER_BYTES)
  return part
}

function asPart(fields: readonly unknown[]): ResetPart | undefined {
  const [kind, a, b, c, d] = fields
  if (kind === 'start') {
    const position = asPosition(b)
    if (a !== VERSION || position === undefined || !isOffset(c) || !isOffset(d)) return undefined
    return { kind, start: { position, logStart: c, tablesIndex: d } }
  }
  if (kind === 'queues' && isArrayOf(a, isQueueStart)) return { kind, queues: a }
  if (kind === 'rows' && typeof a === 'string' && isArrayOf(b, isRow)) return { kind, table: a, rows: b }
  return undefined
}

function isOffset(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0
}

function isArrayOf<T>(value: unknown, isOne: (one: unknown) => one is T): value is T[] {
  return Array.isArray(value) && value.every(isOne)
}

function isQueueStart(value: unknown): value is QueueStart {
  return Array.isArray(value) && typeof value[0] === 'string' && isOffset(value[1]) && isOffset(value[2])
}

function isRow(value: unknown): value is readonly [string, unknown] {
  return Array.isArray(value) && value.length === 2 && typeof value[0] === 'string'
}

/** Groups consecutive rows of the same table into bounded batches. */
async function* byTable(
  rows: AsyncIterable<TableRow> | readonly TableRow[],
): AsyncGenerator<readonly [table: string, rows: readonly (readonly [key: string, value: unknown])[]]> {
  let last = ''
  let some: (readonly [string, unknown])[] = []
  for await (const [table, key, value] of rows) {
    if (some.length === ROWS_PER_PART || (some.length > 0 && table !== last)) {
      yield [last, some]
      some = []
    }
    last = table
    some.push([key, value])
  }
  if (some.length > 0) yield [last, some]
}

function* chunked<T>(all: Iterable<T>): Generator<T[]> {
  let some: T[] = []
  for (const one of all) {
    some.push(one)
    if (some.length < ROWS_PER_PART) continue
    yield some
    some = []
  }
  if (some.length > 0) yield some
}

function damaged(why: string): Error {
  return storeErrors.create('STORE_SNAPSHOT_CORRUPT', `invalid snapshot: ${why}`)
}
