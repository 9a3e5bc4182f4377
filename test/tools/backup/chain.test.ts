import { fc, test as property } from '@fast-check/vitest'
import { expect, test } from 'vitest'
import { systemClock } from '../../../src/lib/clock.ts'
import {
  type Chain,
  chainName,
  coverageOf,
  gapsOf,
  listChains,
  newObject,
  planRestore,
  prunable,
} from '../../../src/tools/backup/chain.ts'
import { MemoryStore } from '../../../testkit/object-store/memory-store.ts'

interface Run {
  /** New entries, of which the run stores only `stored` if it is interrupted. */
  readonly entries: number
  readonly stored?: number | undefined
  /** How many of the earlier entries a concurrent run stores again. */
  readonly overlap?: number
  /** The run takes a snapshot, whose log starts this many entries after that of the previous one. */
  readonly expired?: number | undefined
  readonly startsAnew?: boolean
  /** The run is the first of another group, or of another history of the same, which has reached this index. */
  readonly restart?: { readonly tag: string; readonly index: number }
  /** The errors of the broker's clock and of the store's. */
  readonly brokerMs?: number
  readonly storeMs?: number
}

const START_MS = 1_000_000

/** One run every 10 ms. */
function chainsAfter(runs: readonly Run[], broker = 'broker-a'): Promise<Chain[]> {
  const store = new MemoryStore(systemClock)
  let chain = ''
  let createdMs = 0
  let commitIndex = 1
  let logStart = 1
  let end = 1
  let tag = '01234567'
  let errors = { brokerMs: 0, storeMs: 0 }
  const add = (startIndex: number, index: number, snapshotBytes: number): void => {
    const timeMs = START_MS + createdMs + 1 - snapshotBytes
    const header = { broker, createdMs: timeMs + errors.brokerMs, commitIndex, startIndex, index, snapshotBytes }
    store.objects.set(newObject(header, chain).key, { data: Buffer.alloc(0), modifiedMs: timeMs + errors.storeMs })
  }
  for (const { entries, stored = Infinity, overlap = 0, expired, startsAnew, restart, ...clocks } of runs) {
    errors = { brokerMs: 0, storeMs: 0, ...clocks }
    if (restart !== undefined) {
      tag = restart.tag
      chain = ''
      commitIndex = restart.index
      logStart = 1
    }
    createdMs += 10
    commitIndex += entries
    logStart = Math.min(end, logStart + (expired ?? 0))
    const isNew = chain === '' || startsAnew === true
    if (isNew) {
      chain = chainName(START_MS + createdMs + errors.brokerMs, tag)
      end = logStart
    }
    if (isNew || expired !== undefined) add(logStart, logStart, 1)
    const startIndex = Math.max(logStart, end - overlap)
    end = Math.min(commitIndex, end + stored)
    add(startIndex, end, 0)
  }
  return listChains(store)
}

const sometimes = <T>(value: fc.Arbitrary<T>) => fc.oneof(fc.constant(undefined), fc.constant(undefined), value)
const runs = fc.array(
  fc.record({
    entries: fc.nat(4),
    stored: sometimes(fc.nat(2)),
    overlap: fc.nat(2),
    expired: sometimes(fc.nat(8)),
    startsAnew: fc.nat(9).map((draw) => draw === 5),
  }),
  { minLength: 1, maxLength: 12, size: 'max' },
)

/** What a restore would read, after checking that it has no gap. */
function outcome(chains: readonly Chain[], timeMs?: number) {
  const covers = ({ fromMs = 0, untilMs = 0 }): boolean =>
    timeMs === undefined || (fromMs <= timeMs && timeMs <= untilMs)
  if (!chains.flatMap(coverageOf).some(covers)) return undefined
  const { snapshot, logs, minIndex, maxIndex } = planRestore(chains, 'a test', timeMs)
  const reached = logs.reduce((index, log) => (log.startIndex <= index ? log.index : NaN), snapshot.index)
  expect([snapshot.commitIndex <= minIndex, minIndex <= maxIndex, maxIndex <= reached]).toEqual([true, true, true])
  return { snapshot: snapshot.key, maxIndex }
}

property.prop([runs, fc.nat(140)], { numRuns: 300 })(
  'pruning keeps the latest backup and every later time, and leaves no gap if it is interrupted',
  async (history, cutoffMs) => {
    const before = await chainsAfter(history)
    let chains: readonly Chain[] = before
    for (const deleted of prunable(before, { nowMs: START_MS + 140, keepMs: 140 - cutoffMs })) {
      chains = chains
        .map((chain) => ({ ...chain, objects: chain.objects.filter((object) => object !== deleted) }))
        .filter(({ objects }) => objects.length > 0)
      expect(chains.flatMap(gapsOf)).toEqual([])
    }
    expect(outcome(chains)).toEqual(outcome(before))
    for (let timeMs = START_MS + cutoffMs; timeMs < START_MS + 130; timeMs++) {
      expect(outcome(chains, timeMs)).toEqual(outcome(before, timeMs))
    }
  },
)

test('a restore from 100,000 backups reads only the log since the latest snapshot’s start', async () => {
  const history = Array.from({ length: 100_000 }, (_, n) => ({
    entries: 1,
    expired: n % 100 === 0 && n > 100 ? 100 : undefined,
  }))
  const chains = await chainsAfter(history)
  expect(planRestore(chains, 'a test').logs).toHaveLength(200)
  expect((chains[0]?.objects.length ?? 0) - prunable(chains, { nowMs: Infinity, keepMs: 0 }).length).toBe(201)
})

const WRONG_MS = 10_000
const fulls = (count: number, more: Partial<Run> = {}): Run[] =>
  Array.from({ length: count }, () => ({ entries: 1, startsAnew: true, ...more }))
/** The commit indexes of the snapshots that are pruned. */
const pruned = (chains: readonly Chain[], keepMs: number, nowMs = START_MS + 10 * WRONG_MS): number[] =>
  prunable(chains, { nowMs, keepMs })
    .flatMap(({ kind, commitIndex }) => (kind === 'snapshot' ? commitIndex : []))
    .sort((a, b) => a - b)

property.prop([runs, fc.array(fc.constantFrom(0, 0, -WRONG_MS, WRONG_MS), { minLength: 12 }), fc.nat(60)], {
  numRuns: 300,
})(
  'a wrong clock of the broker changes neither the latest backup nor what pruning must keep',
  async (history, errors, keepMs) => {
    const complete = history.map((run) => ({ ...run, entries: run.entries + 1, stored: undefined }))
    const chains = await chainsAfter(complete.map((run, at) => ({ ...run, brokerMs: errors[at] ?? 0 })))
    const plan = planRestore(chains, 'a test')
    expect(plan.maxIndex).toBe(complete.reduce((index, { entries }) => index + entries, 1))
    // The other nodes are restored with the time that the first one prints.
    expect(outcome(chains, plan.timeMs)).toEqual(outcome(chains))
    const deleted = prunable(chains, { nowMs: START_MS + 10 * WRONG_MS, keepMs })
    expect(deleted.filter(({ modifiedMs }) => modifiedMs > START_MS + 10 * complete.length - keepMs)).toEqual([])
    const kept = chains
      .map((chain) => ({ ...chain, objects: chain.objects.filter((object) => !deleted.includes(object)) }))
      .filter(({ objects }) => objects.length > 0)
    expect([kept.flatMap(gapsOf), outcome(kept)]).toEqual([[], outcome(chains)])
  },
)

test('no single clock makes a backup old, even if it is that of the broker, the store and the host', async () => {
  expect(pruned(await chainsAfter(fulls(6)), 25)).toEqual([2, 3])
  expect(pruned(await chainsAfter(fulls(6)), 100)).toEqual([])
  expect(pruned(await chainsAfter(fulls(6)), 25, START_MS + 30)).toEqual([])
  const [ahead, behind] = [WRONG_MS, -WRONG_MS].map((errorMs) => ({ brokerMs: errorMs, storeMs: errorMs }))
  expect(pruned(await chainsAfter([...fulls(3), ...fulls(3, ahead)]), 100)).toEqual([])
  expect(pruned(await chainsAfter([...fulls(2), ...fulls(20, behind), ...fulls(1)]), 100)).toEqual([])
})

test('a backup that is dated in the future is pruned with those after it', async () => {
  const chains = await chainsAfter([...fulls(1, { brokerMs: 100 * WRONG_MS }), ...fulls(6)])
  expect(planRestore(chains, 'a test')).toMatchObject({
    maxIndex: 8,
    warning: expect.stringContaining('clock was wrong'),
  })
  expect(pruned(chains, 25)).toEqual([2, 3, 4])
})

test('a time that a wrong clock has repeated is restored from the closest backups, with a warning', async () => {
  const chains = await chainsAfter([0, 0, -WRONG_MS, 0].map((brokerMs) => ({ entries: 1, brokerMs })))
  const warning = expect.stringContaining('2 to 3, and 4 to 5')
  expect(planRestore(chains, 'a test', START_MS + 15)).toMatchObject({ minIndex: 2, maxIndex: 3, warning })
})

test('a recreated group follows its predecessor, although its indexes are lower', async () => {
  const restart = { tag: '89abcdef', index: 1 }
  const chains = await chainsAfter([{ entries: 100 }, { entries: 1, restart }, ...fulls(3)])
  expect([planRestore(chains, 'a test').maxIndex, pruned(chains, 25)]).toEqual([5, [101]])
})

test.each([
  ['a recreated group whose clock is behind', { tag: '89abcdef', index: 1 }, -WRONG_MS],
  ['a group whose indexes went back', { tag: '01234567', index: 1 }, 0],
])('after %s, nothing is pruned and a restore needs a choice', async (_name, restart, brokerMs) => {
  const chains = await chainsAfter([...fulls(6), { entries: 1, restart, brokerMs }])
  expect(pruned(chains, 1)).toEqual([])
  expect(() => planRestore(chains, 'a test')).toThrow(/in doubt.*choose --chain/)
})

test.each(['a.b', '../a', '代理 %41'])('stores the broker name %s in a key', async (broker) => {
  expect(await chainsAfter([{ entries: 1 }], broker)).toMatchObject([{ broker }])
})
