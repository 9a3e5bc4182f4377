import { expect, test } from 'vitest'
import { Availability, GapWatch, StockGaps } from '../../chaos/endurance/availability.ts'
import { type Disruption, explainGap, type WorkloadGap } from '../../chaos/endurance/gaps.ts'
import { MIN_SAMPLES, Usage } from '../../chaos/endurance/usage.ts'
import { seededRandom } from '../../src/lib/prng.ts'
import {
  type Combination,
  drawCombination,
  EVERY_CHOICE,
  featuresOf,
  refusalOf,
} from '../../testkit/workloads/combinations.ts'

function violationsOf(valueAt: (round: number) => number, rounds = 90): readonly string[] {
  const usage = new Usage()
  for (let round = 0; round < rounds; round++) usage.add('a node', 'MB of memory', valueAt(round))
  return usage.report().violations
}

test('steady growth is a violation, but a warm-up, a spike and a short run are not', () => {
  expect(violationsOf((round) => 150 + 2 * round)).toEqual([expect.stringContaining('a node, MB of memory')])
  expect(violationsOf((round) => 150 + 4 * Math.min(round, 30))).toEqual([])
  expect(violationsOf((round) => (round === 80 ? 900 : 150))).toEqual([])
  expect(violationsOf((round) => 150 + 20 * round, MIN_SAMPLES - 1)).toEqual([])
})

test('a dip in the middle of the run is excused only for processes that restart', () => {
  const usage = new Usage()
  for (let round = 0; round < 90; round++) {
    const dipping = [242, 183, 220][Math.floor(round / 30)] ?? 0
    usage.add('never restarted', 'MB of memory', dipping)
    usage.add('restarted', 'MB of memory between restarts', dipping)
    usage.add('leaking', 'MB of memory between restarts', 150 + 2 * round)
  }
  expect(usage.report().violations).toEqual([expect.stringContaining('never'), expect.stringContaining('leaking')])
})

test('the heap and the disk have narrower tolerances, and the report has the parts and the tables by third', () => {
  const usage = new Usage()
  for (let round = 0; round < 90; round++) {
    usage.add('leaking', 'MB of heap after a collection', 50 + 0.2 * round)
    usage.add('steady', 'MB of heap after a collection', 50 + 0.02 * round)
    usage.add('growing', 'MB of disk', [1.5, 6.6, 10][Math.floor(round / 30)] ?? 0)
    usage.add('a part', 'MB', round)
    usage.addRows('rows', new Map([['empty', 0], ...(round < 30 ? [] : [['late', round] as const])]))
    usage.addFill('offsets', round === 7 ? 0.25 : 0.1)
  }
  const { lines, violations } = usage.report()
  expect(violations).toEqual([expect.stringContaining('leaking'), expect.stringContaining('growing')])
  expect(lines).toEqual(
    expect.arrayContaining([
      expect.stringMatching(/^steady.*; level within 5% \+ 2$/),
      'rows, by third: late 0/45/75',
      'highest use of each budget: offsets 25.0%',
    ]),
  )
})

const plain: Combination = {
  kind: 'plain',
  placement: 'one',
  producer: 'remoting',
  consumer: 'push',
  filter: 'none',
  quota: 'none',
  retention: 'log',
  mirror: false,
  deduplication: false,
  delay: false,
  transaction: false,
  retries: false,
}

const fault = (from: number, to: number, broker = 'a'): Disruption => ({
  name: 'kill-all',
  broker,
  startMs: from * 1_000,
  endMs: to * 1_000,
})
const stall = (from: number, to: number): Disruption => ({ ...fault(from, to), name: 'a stall', broker: undefined })

/** It begins at second 100. */
const gapOf = (activity: WorkloadGap['activity'], seconds: number, more: Partial<Combination> = {}): WorkloadGap => ({
  activity,
  startMs: 100_000,
  lengthMs: seconds * 1_000,
  combination: { ...plain, ...more },
  brokers: ['a'],
})

test.each<[string, boolean, WorkloadGap, Disruption[]]>([
  ['an election', true, gapOf('sends', 5), []],
  ['7 s without a fault', false, gapOf('sends', 7), []],
  ['a fault and its recovery', true, gapOf('sends', 24), [fault(100, 105)]],
  ['45 s after a short fault', false, gapOf('sends', 45), [fault(100, 105)]],
  ['45 s during a long fault', true, gapOf('sends', 45), [fault(100, 130)]],
  ['a fault that ended long before', false, gapOf('sends', 10), [fault(70, 75)]],
  ['a fault that began too late', false, gapOf('sends', 10), [fault(108, 112)]],
  ['two faults, one after the other', true, gapOf('sends', 45), [fault(121, 125), fault(100, 101)]],
  ['two faults at once', false, gapOf('sends', 45), [fault(100, 105), fault(101, 104)]],
  ['a fault of another group', false, gapOf('sends', 10), [fault(100, 105, 'b')]],
  ['a fault of the gateway’s group', true, gapOf('sends', 10, { producer: 'grpc' }), [fault(100, 105, 'b')]],
  ['a queue lock, in deliveries', true, gapOf('deliveries', 35, { consumer: 'ordered' }), [fault(100, 105)]],
  ['a queue lock, in sends', false, gapOf('sends', 35, { consumer: 'ordered' }), [fault(100, 105)]],
  ['a queue lock and a limit', true, gapOf('sends', 40, { consumer: 'ordered', retention: 'age' }), [fault(100, 105)]],
  ['a delay, in deliveries', true, gapOf('deliveries', 7.5, { delay: true }), []],
  ['a delay, in sends', false, gapOf('sends', 7.5, { delay: true }), []],
  ['a quota', true, gapOf('sends', 6.5, { quota: 'topic' }), []],
  ['a limit that never lifts', false, gapOf('sends', 20, { retention: 'backlog' }), []],
  ['a stall of the clients', true, gapOf('sends', 20), [stall(100, 115)]],
  ['a short stall of the clients', false, gapOf('sends', 20), [stall(100, 101)]],
])('a gap with %s is explained: %s', (_name, isExplained, gap, disruptions) => {
  expect(explainGap(gap, disruptions).isExplained).toBe(isExplained)
})

test('a machine that is three times slower may take three times as long', () => {
  expect(explainGap(gapOf('sends', 3 * 30), [fault(100, 115)], 3).isExplained).toBe(true)
  expect(explainGap(gapOf('sends', 19), [], 3).isExplained).toBe(false)
})

const workloadOf = (name: string) => ({
  name,
  combination: plain,
  brokers: ['a'],
  counts: { acknowledged: 0, delivered: 0 },
})

test('a gap that is planted in one workload is found beside a healthy one, also if it never ends', () => {
  const healthy = workloadOf('healthy')
  const stuck = workloadOf('stuck')
  const watch = new GapWatch()
  watch.start([healthy, stuck], 0)
  watch.disruptions.push(fault(1, 3))
  for (let nowMs = 100; nowMs <= 60_000; nowMs += 100) {
    if (nowMs <= 1_000 || nowMs >= 5_000) healthy.counts.delivered = ++healthy.counts.acknowledged
    if (nowMs <= 30_000 || nowMs >= 40_000) stuck.counts.acknowledged++
    if (nowMs <= 48_000) stuck.counts.delivered++
    watch.poll(nowMs)
  }
  watch.stop(60_000)
  const availability = new Availability()
  expect(availability.add(watch.judge(7, 1))).toEqual({ sends: 10_000, deliveries: 12_000 })
  expect(availability.violations).toEqual([
    expect.stringContaining('gap in sends of 10.0 s in round 7, stuck'),
    expect.stringContaining('gap in deliveries of 12.0 s in round 7, stuck'),
  ])
  expect(availability.lines).toContainEqual(expect.stringMatching(/sends of 4.0 s .*healthy.*: kill-all in a/))
})

test('the draw reaches every choice, and pairs each kind of topic with the features that it supports', () => {
  const random = seededRandom(1)
  const drawn = Array.from({ length: 2_000 }, () => drawCombination(random))
  const working = drawn.filter((one) => refusalOf(one) === undefined)
  for (const [name, values] of Object.entries(EVERY_CHOICE)) {
    expect(new Set(working.map((one): unknown => Reflect.get(one, name)))).toEqual(new Set<unknown>(values))
  }
  const compacted = working.filter(({ kind }) => kind === 'compacted').flatMap(featuresOf)
  expect([...new Set(compacted)]).toEqual(
    expect.arrayContaining(['placement=static', 'mirror', 'deduplication', 'delay', 'transaction', 'filter=script']),
  )
  expect(working.length).toBeLessThan(drawn.length)
})

test("a stock client's gap needs a fault of its own group, and a redelivery does not end it", () => {
  const gaps = new StockGaps()
  const record = (type: 'acknowledged' | 'failed' | 'received', sequence: number, atMs: number): void =>
    gaps.record({ name: 'java-direct', broker: 'broker-a' }, { type, key: 0, sequence }, atMs)
  record('received', 0, 0)
  gaps.begin(50_000)
  record('acknowledged', 1, 50_100)
  for (let atMs = 51_000; atMs < 80_000; atMs += 1_000) record('failed', 2, atMs)
  record('acknowledged', 2, 80_000)
  for (let atMs = 51_000; atMs < 140_000; atMs += 1_000) record('received', 0, atMs)
  record('received', 1, 140_000)
  const unexplained = (broker: string): string[] =>
    gaps
      .judge(1, [{ name: 'kill-leader', broker, startMs: 50_000, endMs: 51_000 }])
      .flatMap(({ isExplained, activity }) => (isExplained ? [] : activity))
  expect(unexplained('broker-a')).toEqual(['deliveries'])
  expect(unexplained('broker-b')).toEqual(['sends', 'deliveries'])
})
