import { fc, test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { errorMessage } from '../../../src/lib/errors.ts'
import { seededRandom } from '../../../src/lib/prng.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { encodeProperties } from '../../../src/message/properties.ts'
import type { OpenDatabase } from '../../../src/store/metadata/database.ts'
import { openLevelDatabase } from '../../../src/store/metadata/level-database.ts'
import { MessageStore } from '../../../src/store/message-store.ts'
import { TimerIndex } from '../../../src/store/indexes/timer-index.ts'
import {
  offsetKey,
  type PendingTimer,
  timeKey,
  timerKeyHash,
  timerPartitionOf,
} from '../../../src/store/metadata/timer-rows.ts'
import { draft } from '../../message/drafts.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { MemoryLog } from '../consumequeue/memory-log.ts'

const step = fc.oneof(
  { weight: 6, arbitrary: fc.record({ do: fc.constant('add'), at: fc.nat(50) }) },
  { weight: 4, arbitrary: fc.record({ do: fc.constant('remove'), at: fc.nat(1000) }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('write'), at: fc.nat(3) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('captureOnly'), at: fc.nat(1) }) },
)

const SOON = { untilMs: 30, limit: 5 }

/** Mixes all stored forms. */
const formOf = (at: number) => [at % 2 === 0 ? undefined : SOON, at > 0] as const

const byDue = (a: PendingTimer, b: PendingTimer): number => a.dueMs - b.dueMs || a.offset - b.offset

const sameDueTimer = (at: number): PendingTimer => ({ dueMs: 5, offset: at * 100, keyHash: timerKeyHash(`key ${at}`) })

const hex = (value: number): string => value.toString(16).padStart(14, '0')

const done = (): Promise<undefined> => Promise.resolve(undefined)

function corruptRows(): never {
  throw Object.assign(new Error('corrupted compressed block contents'), { code: 'LEVEL_CORRUPTION' })
}

describe('the timer index', () => {
  test.prop([fc.array(step, { maxLength: 60 })], { numRuns: 40 })(
    'lists pending timers in order across memory, captured changes and disk',
    async (steps) => {
      const index = await TimerIndex.open(temporaryDirectory(), openLevelDatabase)
      const model = new Map<number, PendingTimer>()
      let offset = 0
      for (const [entry, { do: action, at }] of steps.entries()) {
        if (action === 'add') {
          offset += at % 5 === 0 ? 9_000 : 100
          const timer = { dueMs: at, offset, keyHash: at % 2 === 0 ? 7 : 0xffff_ffff }
          model.set(offset, timer)
          index.add(timer)
        } else if (action === 'remove') {
          const [chosen] = [...model].slice(at % Math.max(1, model.size))
          if (chosen === undefined) continue
          model.delete(chosen[0])
          index.remove(chosen[1])
        } else if (action === 'write') await index.capture(entry, ...formOf(at))()
        else index.capture(entry, ...formOf(at))
        const all = [...model.values()]
        expect(await index.due(25, 1000)).toEqual(all.filter(({ dueMs }) => dueMs <= 25).toSorted(byDue))
        expect(await index.due(100, 3)).toEqual(all.toSorted(byDue).slice(0, 3))
        const seven = { dueMs: 7, offset: 300, keyHash: 0xffff_ffff }
        expect(await index.withHash(seven, 3)).toEqual(
          all.filter(({ dueMs, offset: timerOffset }) => dueMs === 7 && timerOffset >= 300).slice(0, 3),
        )
        expect(await index.withHash({ ...seven, keyHash: 7 }, 3)).toEqual([])
        const early = all.filter((timer) => timer.offset < 900).toSorted((a, b) => a.offset - b.offset)
        expect(await index.before(900, 4)).toEqual(early.slice(0, 4))
        expect(await index.from(900, 4)).toEqual(all.filter((timer) => timer.offset >= 900).slice(0, 4))
        expect(await index.dueAfter(seven, 25, 4)).toEqual(
          all
            .filter((timer) => timer.dueMs <= 25 && byDue(timer, seven) > 0)
            .toSorted(byDue)
            .slice(0, 4),
        )
        await index.findEarliest()
        expect(index.earliestMs).toBe(Math.min(Infinity, ...all.map(({ dueMs }) => dueMs)))
      }
      await index.close()
    },
  )

  test.prop([fc.maxSafeNat()])('keeps the stored form of keys and partitions', (number) => {
    expect(timeKey(number, number)).toBe(`t${hex(number)}${hex(number)}`)
    expect(timerPartitionOf(timeKey(number, 1))).toBe(`t${hex(number - (number % 2 ** 18))}`)
    expect(timerPartitionOf(offsetKey(number))).toBe(`o${hex(number - (number % 2 ** 24))}`)
  })

  test('writes no rows for a timer that fires between two checkpoints', async () => {
    const keys: string[] = []
    const index = await TimerIndex.open(temporaryDirectory(), async (path) => {
      const level = await openLevelDatabase(path)
      const write = level.write.bind(level)
      level.write = (changes) => {
        keys.push(...changes.map(({ key }) => key))
        return write(changes)
      }
      return level
    })
    index.add(sameDueTimer(1))
    index.remove(sameDueTimer(1))
    await index.capture(1)()
    expect(keys).toEqual(['index', 'soon'])
    await index.close()
  })

  test.each(['a crash', 'a failed write'])('deletes the rows of such a timer if %s has left them', async (cause) => {
    const directory = temporaryDirectory()
    let failures = 1
    const open: OpenDatabase = async (path) => {
      const level = await openLevelDatabase(path)
      const write = level.write.bind(level)
      level.write = (changes) =>
        changes[0]?.key === 'index' && failures-- > 0 ? Promise.reject(new Error('disk full')) : write(changes)
      return level
    }
    const timers = [1, 2, 3].map(sameDueTimer)
    let index = await TimerIndex.open(directory, open)
    for (const timer of timers) index.add(timer)
    await expect(index.capture(1)()).rejects.toThrow('disk full')
    if (cause === 'a crash') {
      await index.close()
      index = await TimerIndex.open(directory, open)
      for (const timer of timers) index.add(timer)
    }
    index.remove(sameDueTimer(1))
    index.remove(sameDueTimer(3))
    expect(await index.due(5, 10)).toEqual([sameDueTimer(2)])
    await index.capture(2)()
    expect(await index.due(5, 10)).toEqual([sameDueTimer(2)])
    expect(await index.from(0, 10)).toEqual([sameDueTimer(2)])
    await index.close()
  })

  test('saves the timers that are due soon in one row, up to a limit', async () => {
    const directory = temporaryDirectory()
    const index = await TimerIndex.open(directory, openLevelDatabase)
    for (const [offset, dueMs] of [2, 3, 1, 1].entries()) index.add({ dueMs, offset, keyHash: 0xff })
    await index.capture(1, { untilMs: 2, limit: 2 })()
    await index.close()
    const level = await openLevelDatabase(directory)
    const keys: string[] = []
    for await (const [key] of level.rows('o', 'p')) keys.push(key)
    expect(keys).toEqual([`o${hex(1)}`, `o${hex(3)}`])
    // This is the stored form of feature level 4.
    expect((await level.get('soon'))?.toString('hex')).toBe(
      '40000000000000000000000000000000000000ff3ff00000000000004000000000000000000000ff',
    )
    await level.close()
  })

  test.prop(
    [fc.array(step, { minLength: 20, maxLength: 60, size: 'max' }), fc.iterator(fc.nat(5), { minLength: Infinity })],
    {
      numRuns: 60,
    },
  )('recovers every pending timer by a replay, wherever a checkpoint is interrupted', async (steps, choices) => {
    const directory = temporaryDirectory()
    let failsIndex = false
    const open: OpenDatabase = async (path) => {
      const level = await openLevelDatabase(path)
      const write = level.write.bind(level)
      level.write = (changes) =>
        failsIndex && changes[0]?.key === 'index' ? Promise.reject(new Error('disk full')) : write(changes)
      return level
    }
    let index = await TimerIndex.open(directory, open)
    const model = new Set<PendingTimer>()
    let sinceCheckpoint: (readonly ['add' | 'remove', PendingTimer])[] = []
    for (const [entry, { do: action, at }] of steps.entries()) {
      if (action === 'add' || action === 'remove') {
        const timer = action === 'add' ? { dueMs: at, offset: entry, keyHash: 7 } : [...model][at % model.size]
        if (timer === undefined) continue
        if (!model.delete(timer)) model.add(timer)
        index[action](timer)
        sinceCheckpoint.push([action, timer])
        continue
      }
      // The index row fails, or the checkpoint record, or nothing. The node then goes on or crashes.
      const choice = choices.next().value ?? 0
      failsIndex = choice % 3 === 0
      await index
        .capture(entry, ...formOf(at))()
        .catch(() => undefined)
      if (choice % 3 === 2) sinceCheckpoint = []
      if (choice >= 3) {
        await index.close()
        index = await TimerIndex.open(directory, open)
        for (const [change, timer] of sinceCheckpoint) index[change](timer)
      }
      expect(await index.from(0, 100)).toEqual([...model])
      for (const timer of model) expect(await index.withHash(timer, 1)).toEqual([timer])
    }
    await index.close()
  })

  test('stores the timers of a busy group in few rows, and leaves none behind', async () => {
    const level = await openLevelDatabase(temporaryDirectory())
    const index = await TimerIndex.open('', () => Promise.resolve(level))
    const keys = async (): Promise<string[]> => {
      const found: string[] = []
      for await (const [key] of level.rows('a', 'z')) found.push(key)
      return found
    }
    // Ten per millisecond, and then more in one millisecond than a bucket takes.
    const timers = Array.from({ length: 3_200 }, (_, at) => ({
      dueMs: Math.min(300, Math.floor(at / 10)),
      offset: at * 1_024,
      keyHash: at,
    }))
    for (const timer of timers) index.add(timer)
    await index.capture(1, undefined, true)()
    const stored = await keys()
    const counts = ['b', 'p', 't'].map((order) => stored.filter((key) => key.startsWith(order)).length)
    expect(counts).toEqual([76, 196, 72])
    expect([await index.due(300, 5_000), await index.from(0, 5_000)]).toEqual([timers, timers])

    // After this removal the last bucket has room, but the replay must not store the overflowed timers again.
    const removed = timers.slice(3_000, 3_100)
    const left = timers.toSpliced(3_000, 100)
    for (const timer of removed) index.remove(timer)
    await index.capture(2, undefined, true)()
    for (const timer of left) index.add(timer)
    await index.capture(3, undefined, true)()
    expect(await index.due(300, 5_000)).toEqual(left)
    for (const timer of left) index.remove(timer)
    await index.capture(4, undefined, true)()
    expect(await keys()).toEqual(['index'])
    await index.close()
  })

  test('keeps the stored form of buckets, and rejects a damaged one', async () => {
    const level = await openLevelDatabase(temporaryDirectory())
    const index = await TimerIndex.open('', () => Promise.resolve(level))
    index.add({ dueMs: 2 ** 18 + 7, offset: 2 ** 24 + 20_000, keyHash: 0xff })
    await index.capture(1, undefined, true)()
    const byTime = `b${hex(2 ** 18 + 4)}`
    const byOffset = `p${hex(2 ** 24 + 16_384)}`
    expect([byTime, byOffset].map(timerPartitionOf)).toEqual([`b${hex(2 ** 18)}`, `p${hex(2 ** 24)}`])
    const value = present(await level.get(byTime), 'the bucket')
    expect(value.toString('hex')).toMatchInlineSnapshot(`"4110001c00000000417004e200000000000000ffd69a877c"`)
    await level.write([{ type: 'put', key: byOffset, value }])
    await expect(index.from(0, 1)).rejects.toMatchObject({ code: 'STORE_UNREADABLE' })
    await index.close()
  })

  test('counts captured but unwritten changes in waitingBytes', async () => {
    const index = await TimerIndex.open(temporaryDirectory(), openLevelDatabase)
    for (let at = 0; at < 10; at++) index.add(sameDueTimer(at))
    const { waitingBytes } = index
    index.capture(1)
    expect(index.waitingBytes).toBe(waitingBytes)
    await index.capture(2)()
    expect(index.waitingBytes).toBe(0)
    await index.close()
  })

  test('finds one of 70,000 timers due in the same millisecond without scanning the others', async () => {
    const directory = temporaryDirectory()
    let rows = 0
    const counted: OpenDatabase = async (path) => {
      const level = await openLevelDatabase(path)
      return {
        get: (key) => level.get(key),
        async *rows(from, below) {
          for await (const row of level.rows(from, below)) {
            rows++
            yield row
          }
        },
        write: (changes) => level.write(changes),
        clear: () => level.clear(),
        close: () => level.close(),
      }
    }
    let index = await TimerIndex.open(directory, counted)
    for (let at = 0; at < 70_000; at++) index.add(sameDueTimer(at))
    expect(await index.withHash({ ...sameDueTimer(69_999), offset: 0 }, 10)).toEqual([sameDueTimer(69_999)])
    await index.capture(1, undefined, true)()
    await index.close()

    index = await TimerIndex.open(directory, counted)
    expect(await index.withHash({ ...sameDueTimer(69_999), offset: 0 }, 10)).toEqual([sameDueTimer(69_999)])
    // Its own row, and the bucket that the first timers have filled.
    expect(rows).toBe(2)
    index.remove(sameDueTimer(69_999))
    await index.capture(2)()
    expect(await index.withHash({ ...sameDueTimer(69_999), offset: 0 }, 10)).toEqual([])
    expect(rows).toBe(3)
    await index.close()
  })

  test.each(['due', 'before'] as const)('does not scan removed timers again (%s)', async (method) => {
    let rows = 0
    const index = await TimerIndex.open(temporaryDirectory(), async (path) => {
      const level = await openLevelDatabase(path)
      const all = level.rows.bind(level)
      return Object.assign(level, {
        async *rows(from: string, below: string) {
          for await (const row of all(from, below)) {
            rows++
            yield row
          }
        },
      })
    })
    for (let at = 0; at < 500; at++) index.add(sameDueTimer(at))
    await index.capture(1)()
    let removed = 0
    for (;;) {
      const batch = await index[method](1e9, 10)
      if (batch.length === 0) break
      for (const timer of batch) index.remove(timer)
      removed += batch.length
    }
    expect(removed).toBe(500)
    expect(rows).toBeLessThan(1_100)
    await index.close()
  })

  test('finds an earlier timer that was added during a scan', async () => {
    const index = await TimerIndex.open(temporaryDirectory(), openLevelDatabase)
    index.add({ dueMs: 9, offset: 100, keyHash: 1 })
    const scan = index.due(100, 10)
    index.add({ dueMs: 5, offset: 200, keyHash: 1 })
    await index.capture(1)()
    await scan
    expect((await index.due(100, 10)).map(({ dueMs }) => dueMs)).toEqual([5, 9])
    await index.close()
  })

  test('explains how to rebuild it when it is corrupt', async () => {
    const directory = '/data/timers'
    const index = await TimerIndex.open(directory, () =>
      Promise.resolve({ get: done, rows: corruptRows, write: done, clear: done, close: done }),
    )
    const error = await index.due(9, 10).catch((thrown: unknown) => thrown)
    expect(error).toMatchObject({ code: 'STORE_UNREADABLE' })
    expect(errorMessage(error)).toContain(`the timer index in ${directory} is corrupt`)
    expect(errorMessage(error)).toContain('restart this node')
  })

  test('keeps a valid earliestMs after a failed read', async () => {
    let isOpen = true
    const failing: OpenDatabase = async (path) => {
      const level = await openLevelDatabase(path)
      return {
        get: (key) => level.get(key),
        rows(from, below) {
          if (isOpen) return level.rows(from, below)
          throw new Error('Iterator is not open')
        },
        write: (changes) => level.write(changes),
        clear: () => level.clear(),
        close: () => level.close(),
      }
    }
    const index = await TimerIndex.open(temporaryDirectory(), failing)
    index.add(sameDueTimer(1))
    await index.capture(1)()
    isOpen = false
    await expect(index.findEarliest()).rejects.toThrow('not open')
    isOpen = true
    index.add({ dueMs: 9, offset: 900, keyHash: 1 })
    expect(index.earliestMs).toBeLessThanOrEqual(5)
    expect((await index.due(9, 10)).map(({ dueMs }) => dueMs)).toEqual([5, 9])
    await index.close()
  })

  test('reports removals to an open watch', async () => {
    const index = await TimerIndex.open(temporaryDirectory(), openLevelDatabase)
    const timer = { dueMs: 1, offset: 100, keyHash: 3 }
    index.add(timer)
    const watch = index.watch()
    expect(await index.due(5, 10)).toHaveLength(1)
    index.remove(timer)
    expect(watch.has(100)).toBe(true)
    watch[Symbol.dispose]()
    index.remove({ ...timer, offset: 200 })
    expect(watch.has(200)).toBe(false)
    await index.close()
  })
})

const timerAt = (dueMs: number) =>
  draft({ topic: 'rmq_sys_wheel_timer', properties: encodeProperties([['TIMER_OUT_MS', String(dueMs)]]) })

function openStore(log: MemoryLog, disk: FaultyFileSystem, timers: TimerIndex): Promise<MessageStore> {
  const options = { checkpointBytes: 1e9, dirtyBytes: 1e9 }
  const deps = { fileSystem: disk, directory: '/derived', log, clock: new ManualClock(), logger: silentLog, options }
  return MessageStore.open({ ...deps, timers, fatal: (error) => expect(error).toBeUndefined() })
}

function replay(log: MemoryLog, store: MessageStore): void {
  for (let index = store.appliedIndex + 1; index <= log.lastIndex; index++) {
    const frame = log.frame(index)
    if (frame !== undefined) store.apply(frame)
  }
}

describe('the message store', () => {
  test('recovers pending timers after a crash, a clean stop and the loss of the index', async () => {
    const log = new MemoryLog()
    const disk = new FaultyFileSystem()
    const directory = temporaryDirectory()
    let timers = await TimerIndex.open(directory, openLevelDatabase)
    let store = await openStore(log, disk, timers)
    for (const [at, dueMs] of [30, 10, 20].entries()) log.append([timerAt(dueMs)], [at])
    replay(log, store)
    await store.checkpoint()
    log.append([timerAt(5)], [3])
    replay(log, store)
    const due = async (): Promise<number[]> => (await timers.due(100, 10)).map(({ dueMs }) => dueMs)
    expect(await due()).toEqual([5, 10, 20, 30])

    disk.crash(seededRandom(1))
    await store.abandon()
    await timers.close()
    timers = await TimerIndex.open(directory, openLevelDatabase)
    expect(await due()).toEqual([10, 20, 30])
    store = await openStore(log, disk, timers)
    replay(log, store)
    expect(await due()).toEqual([5, 10, 20, 30])

    await store.close()
    await timers.close()
    timers = await TimerIndex.open(directory, openLevelDatabase)
    expect(await due()).toEqual([5, 10, 20, 30])
    await timers.close()

    timers = await TimerIndex.open(temporaryDirectory(), openLevelDatabase)
    store = await openStore(log, disk, timers)
    expect(store.appliedIndex).toBe(0)
    replay(log, store)
    expect(await due()).toEqual([5, 10, 20, 30])
    await store.close()
    await timers.close()
  })
})
