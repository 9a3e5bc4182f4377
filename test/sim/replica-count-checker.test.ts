import { expect, test } from 'vitest'
import { seededRandom } from '../../src/lib/prng.ts'
import { encodeOffsetMessageId } from '../../src/message/message-id.ts'
import { bodyOf } from '../../testkit/workloads/bodies.ts'
import { ReplicaCountChecker } from '../../sim/node/replica-count-checker.ts'
import { Disk } from '../../sim/node/disk.ts'
import { Inode } from '../../testkit/disk/inode.ts'
import { ModeTracker } from '../../sim/node/mode-tracker.ts'
import type { Modes } from '../../sim/node/node-options.ts'
import { WriteLog } from '../../sim/node/write-log.ts'
import { Counts } from '../../sim/runtime/counts.ts'
import { Scheduler } from '../../sim/runtime/scheduler.ts'

const SEGMENT = '/store/commitlog/00000000000000000000'
const HEAD = Buffer.alloc(88)
const ID = 'm1x200'
/** Size of one record. */
const BYTES = 288
const bounds = { maxUnflushedBytes: 1000, maxUnflushedMs: 200 }

/** Creates three write logs and a checker that observes them. */
function group(modes: Modes) {
  const scheduler = new Scheduler()
  const machines = [0, 1, 2].map(() => ({
    writes: new WriteLog({ nowMs: () => scheduler.nowMs, bounds, wrote: () => {} }),
  }))
  const tracker = new ModeTracker(modes)
  const copies = new ReplicaCountChecker({ scheduler, modes: tracker, machines: () => machines, voters: 3 })
  const [first, second] = machines.map(({ writes }) => writes)
  if (first === undefined || second === undefined) throw new Error('expected three machines')
  const advance = (ms: number): void => {
    scheduler.at(scheduler.nowMs + ms, () => {})
    scheduler.step(Infinity)
  }
  /** Returns a function that acknowledges the send of the record at `offset`. */
  const acknowledge = ({ pending = copies.begin(ID), offset = 0 } = {}) => {
    const offsetMessageId = encodeOffsetMessageId({ ip: Uint8Array.of(10, 0, 0, 1), port: 1 }, offset)
    return () => copies.acknowledged(pending, { offsetMessageId })
  }
  return { advance, first, second, copies, tracker, acknowledge }
}

const write = (log: WriteLog, position = 0, id = ID) => log.wrote(SEGMENT, position, Buffer.concat([HEAD, bodyOf(id)]))
const syncFlush = { flush: 'sync', replication: 'sync' } as const
const asyncFlush = { flush: 'async', replication: 'sync' } as const

test('sync flush requires durable copies on a majority', () => {
  const { first, second, acknowledge } = group(syncFlush)
  write(first).settle()
  const late = write(second)
  expect(acknowledge()).toThrow(
    'durability: m1x200 was acknowledged with too few copies stored durably: need 2, found 1',
  )
  late.settle()
  expect(acknowledge()).not.toThrow()
})

test('async replication requires only one copy', () => {
  const { first, acknowledge } = group({ flush: 'sync', replication: 'async' })
  write(first).settle()
  expect(acknowledge()).not.toThrow()
})

test('async flush counts a written copy only while unsynced data is within maxUnflushedMs', () => {
  const { first, second, advance, acknowledge } = group(asyncFlush)
  for (const log of [first, second]) write(log, 0, 'm0x200')
  const syncs = [first, second].map((log) => log.beginSync(SEGMENT))
  advance(150)
  for (const log of [first, second]) write(log, BYTES)
  // A delayed response does not invalidate the copies.
  advance(1000)
  expect(acknowledge({ offset: BYTES })).not.toThrow()
  for (const log of [first, second]) write(log, 2 * BYTES, 'm2x200')
  const acknowledgeLater = acknowledge({
    pending: { id: 'm2x200', modes: undefined },
    offset: 2 * BYTES,
  })
  expect(acknowledgeLater).toThrow('within the async flush bounds: need 1, found 0')
  for (const { settle } of syncs) settle()
  // The write at 150 ms now exceeds maxUnflushedMs.
  expect(acknowledgeLater).toThrow('found 0')
  first.beginSync(SEGMENT).settle()
  expect(acknowledgeLater).not.toThrow()
})

test('async flush counts a written copy only while unsynced data is within maxUnflushedBytes', () => {
  const { first, second, acknowledge } = group(asyncFlush)
  for (const log of [first, second]) for (let at = 0; at < 3; at++) write(log, at * BYTES, `m${at + 10}x200`)
  for (const log of [first, second]) write(log, 3 * BYTES)
  expect(acknowledge({ offset: 3 * BYTES })).toThrow('found 0')
  for (const log of [first, second]) log.beginSync(SEGMENT).settle()
  expect(acknowledge({ offset: 3 * BYTES })).not.toThrow()
})

test('applies the weakest mode to a send that overlaps a mode change', () => {
  const { first, tracker, copies, acknowledge } = group(syncFlush)
  const pending = copies.begin(ID)
  tracker.beginChange(asyncFlush)(true)
  expect(acknowledge({ pending })).toThrow('within the async flush bounds: need 1')
  write(first)
  expect(acknowledge({ pending })).not.toThrow()
})

test('counts an unsynced write only if it fully survived the power loss', () => {
  const { first, second, acknowledge } = group(syncFlush)
  const disk = new Disk(seededRandom(1), new Counts())
  const inode = new Inode()
  disk.change({ kind: 'create', path: SEGMENT, inode })
  write(second).settle()
  const bytes = Buffer.concat([HEAD, bodyOf(ID)])
  inode.write(0, bytes.subarray(0, BYTES - 1))
  write(first)
  first.powerLost(disk)
  expect(acknowledge()).toThrow('found 1')
  inode.write(0, bytes)
  write(first)
  first.powerLost(disk)
  expect(acknowledge()).not.toThrow()
})

test('does not count an unsynced write that survived the power loss behind a lost one', () => {
  const { first, second, acknowledge } = group(syncFlush)
  const disk = new Disk(seededRandom(1), new Counts())
  const inode = new Inode()
  disk.change({ kind: 'create', path: SEGMENT, inode })
  write(second, BYTES).settle()
  write(first, 0, 'm0x200')
  write(first, BYTES)
  inode.write(BYTES, Buffer.concat([HEAD, bodyOf(ID)]))
  first.powerLost(disk)
  expect(acknowledge({ offset: BYTES })).toThrow('found 1')
})

test('truncated writes do not count against the flush bounds', () => {
  const { first, second, advance, acknowledge } = group(asyncFlush)
  for (const log of [first, second]) write(log, 0, 'm0x200')
  advance(300)
  for (const log of [first, second]) {
    log.truncated(SEGMENT, 0)
    write(log)
  }
  expect(acknowledge()).not.toThrow()
})
