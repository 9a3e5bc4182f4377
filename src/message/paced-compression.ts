/**
 * Compression on behalf of a client, in a server that others share. A small body is converted at once, within the
 * budget of a turn (`pacing.ts`). Large ones take turns by owner, one at a time, and zlib runs on the thread pool.
 */
import { promisify } from 'node:util'
import zlib from 'node:zlib'
import type { Clock } from '../lib/clock.ts'
import { pace, UNITS_PER_TURN } from '../lib/pacing.ts'
import { Semaphore } from '../lib/semaphore.ts'
import { decompressBody, isCheapToDecompress, isZlib } from './compression.ts'
import { SysFlag } from './sys-flag.ts'

/** Whose work it is. */
export interface Converter {
  readonly clock: Pick<Clock, 'endOfTurn'>
  readonly owner: string
  /** Work that is still waiting is dropped once this is false. */
  readonly isWanted: () => boolean
}

/**
 * Set on a message that a gateway delivers as it is stored, because it cannot decompress it. The value is the
 * algorithm.
 */
export const COMPRESSION_PROPERTY = 'RAFTMQ_COMPRESSION'

/** The most that one body may expand to. No `maxMessageSize` is larger. */
export const PLAIN_BODY_BYTES_MAX = 16 * 1024 * 1024

const SMALL_STORED_BYTES_MAX = 64 * 1024
const SMALL_PLAIN_BYTES_MAX = 256 * 1024
const SMALL_UNITS = 200
const STORED_BYTES_PER_UNIT = 32
/**
 * A large conversion is charged as three whole turns, because the size of its result is not known beforehand. That
 * leaves the next turns to timers and peers.
 */
const LARGE_UNITS = 3 * UNITS_PER_TURN
/** Each chunk is a round trip to the thread pool. */
const CHUNK_BYTES = 256 * 1024

const queues = new WeakMap<Converter['clock'], Semaphore>()

function inTurn(
  { clock, owner, isWanted }: Converter,
  convert: () => Buffer | Promise<Buffer>,
): Promise<Buffer | undefined> {
  const queue = queues.getOrInsertComputed(clock, () => new Semaphore(1))
  return queue.run(async () => {
    if (isWanted()) await pace(clock, LARGE_UNITS, owner)
    return isWanted() ? convert() : undefined
  }, owner)
}

const onThreadPool =
  (convert: typeof zlib.gzip) =>
  (body: Buffer, maxBytes: number, converter: Converter): Promise<Buffer | undefined> =>
    inTurn(converter, () => promisify(convert)(body, { level: 1, chunkSize: CHUNK_BYTES, maxOutputLength: maxBytes }))

const largeUnzip = onThreadPool(zlib.unzip)

/** Undefined if the result is no longer wanted. Rejects with a `RangeError` if it exceeds `maxBytes`. */
export const pacedGzip = onThreadPool(zlib.gzip)

/**
 * Like `pacedGzip`. Also rejects if the body is neither gzip nor zlib. Their labels cannot be trusted: the C++ SDK
 * labels zlib as gzip, and RocketMQ's proxy stores gzip with the flag of zlib.
 */
export async function pacedUnzip(body: Buffer, maxBytes: number, converter: Converter): Promise<Buffer | undefined> {
  const small = await ifSmall(body, maxBytes, converter, (maxOutputLength) => zlib.unzipSync(body, { maxOutputLength }))
  return small ?? largeUnzip(body, maxBytes, converter)
}

/** Like `decompressBody`. Undefined if the body is corrupt, exceeds `maxBytes` or is no longer wanted. */
export async function pacedDecompress(
  body: Buffer,
  sysFlag: number,
  maxBytes: number,
  converter: Converter,
): Promise<Buffer | undefined> {
  if ((sysFlag & SysFlag.compressed) === 0 || body.length === 0) return body
  if (isZlib(sysFlag)) return pacedUnzip(body, maxBytes, converter).catch(() => undefined)
  const small = await ifSmall(body, maxBytes, converter, (limit) =>
    isCheapToDecompress(body, sysFlag) ? decompressBody(body, sysFlag, limit) : undefined,
  )
  return small ?? inTurn(converter, () => decompressBody(body, sysFlag, maxBytes)).catch(() => undefined)
}

/** Undefined if the body or the result is large, or `convert` fails. */
async function ifSmall(
  { length }: Buffer,
  maxBytes: number,
  { clock, owner }: Converter,
  convert: (maxBytes: number) => Buffer | undefined,
): Promise<Buffer | undefined> {
  if (length > SMALL_STORED_BYTES_MAX) return undefined
  await pace(clock, SMALL_UNITS + length / STORED_BYTES_PER_UNIT, owner)
  try {
    return convert(Math.min(maxBytes, SMALL_PLAIN_BYTES_MAX))
  } catch {
    return undefined
  }
}
