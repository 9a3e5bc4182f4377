/** Starts a node on a disk that has lost its power, and compares what it has with what it had promised. */
import { crc32 } from 'node:zlib'
import { present } from '../../../src/lib/assert.ts'
import { errorCode, toError } from '../../../src/lib/errors.ts'
import { frameCrc, frameIndex, frameOffset, frameRecordsStart } from '../../../src/message/entry-frame.ts'
import type { Machine } from '../../server/machine.ts'
import { readAll, withClockRunning } from '../commitlog/log-support.ts'
import { type Promises, queueOffsetOf } from './follower.ts'

export interface Found {
  readonly isTrusted: boolean
  readonly term: number
  readonly startIndex: number
  readonly firstQueuedIndex: number
  /** The checksums of the frames after the log start. */
  readonly frames: readonly number[]
  /** Whether a consumer gets exactly the messages of those frames. */
  readonly isQueueWhole: boolean
}

/** `needsRepair`: the node runs, and knows which entries it must get from a peer. */
export type Restart = Found | Error | 'needsRepair'

/** Machines with the same fingerprint start alike. */
export function fingerprintOf({ disk, databases }: Machine): string {
  const files = disk.paths().map((path) => `${path} ${crc32(disk.inode(path).bytes)}`)
  const rows = databases
    .entries()
    .flatMap(([path, database]) => database.rows.entries().map(([key, value]) => `${path} ${key} ${crc32(value)}`))
  return [...files, ...rows].join()
}

export function restart(machine: Machine): Promise<Restart> {
  const { promise: stopped, resolve: stop } = Promise.withResolvers<Error>()
  machine.fatal = stop
  return withClockRunning(machine.clock, Promise.race([stopped, inspect(machine).catch(toError)]))
}

async function inspect(machine: Machine): Promise<Restart> {
  const { log, store, stableStore } = (await machine.open()).state
  const frames = await readAll(log).catch((error: unknown) => {
    if (errorCode(error) !== 'STORE_CORRUPT') throw error
  })
  if (frames === undefined) return 'needsRepair'
  while (store.endOffset < log.end.offset) store.apply(present(await log.frameAt(store.endOffset), 'a frame'))
  // Retention moves the start of the queues before it deletes segments.
  const queued = frames.filter((frame) => frameIndex(frame, 0) > 1 && frameOffset(frame, 0) >= store.logStart)
  const records = queued.map((frame) => frame.subarray(frameRecordsStart(frame, 0)))
  const first = log.end.index + 1 - queued.length
  const pulled: Buffer[] = []
  for (let queueOffset = Math.max(0, queueOffsetOf(first)), isMore = true; isMore;) {
    const result = await store.pull({ topic: 'orders', queueId: 0, queueOffset, maxCount: 1_000, maxBytes: 2 ** 20 })
    pulled.push(...result.slices)
    queueOffset = result.nextQueueOffset
    isMore = result.count > 0
  }
  const { trusted, term } = stableStore.load()
  return {
    isTrusted: trusted,
    term,
    startIndex: log.start.index,
    firstQueuedIndex: first,
    frames: frames.map((frame) => frameCrc(frame, 0)),
    isQueueWhole: Buffer.concat(pulled).equals(Buffer.concat(records)),
  }
}

/** What is wrong even for a log that is untrusted; undefined if nothing is. */
export function wrongIn(found: Found, promises: Promises): string | undefined {
  if (found.term < promises.term) return `the vote in term ${promises.term} is forgotten`
  return found.isQueueWhole ? undefined : 'the queue differs from the log'
}

/** The first promise about the entries up to `lastIndex` that the node has broken; undefined if it has everything. */
export function missingIn(found: Found, promises: Promises, lastIndex = Infinity): string | undefined {
  const { frames, truncating } = promises
  const acknowledgedIndex = Math.min(promises.acknowledgedIndex, lastIndex)
  const endIndex = found.startIndex + found.frames.length
  if (found.startIndex > promises.startIndex) return `the log starts after entry ${found.startIndex}`
  if (found.firstQueuedIndex > Math.max(promises.startIndex + 1, 2)) return 'the queue has lost its first messages'
  if (endIndex < acknowledgedIndex) return `the log ends at entry ${endIndex} instead of ${acknowledgedIndex}`
  const at = found.frames.findIndex((crc, n) => crc !== frames[found.startIndex + 1 + n] && !truncating.includes(crc))
  return at === -1 || found.startIndex + at >= lastIndex
    ? undefined
    : `entry ${found.startIndex + 1 + at} is not the one that was received`
}
