/** Overload by one owner, on a log with a fixed latency and throughput. */
import { describe, expect, test } from 'vitest'
import { Admission } from '../../../../src/broker/foundation/replication/admission.ts'
import { errorCode } from '../../../../src/lib/errors.ts'
import { FairShares } from '../../../../src/lib/fair-shares.ts'
import { draftLength } from '../../../../src/message/batch-draft.ts'
import { record, setup } from './proposals-fixture.ts'

interface Tenant {
  readonly owner: string
  /** The number of sends in this millisecond. */
  readonly sends: (ms: number) => number
  readonly bytes: number
}

const WARM_UP_MS = 1_000
const RUN_MS = 4_500

function run({ bytesPerMs, latencyMs }: { bytesPerMs: number; latencyMs: number }, ...tenants: readonly Tenant[]) {
  const { clock, log, proposals } = setup({ maxInFlightBytes: 32 << 20, maxEntryBytes: 512 << 10 })
  const results = tenants.map((tenant) => ({
    tenant,
    draft: record('a', 0, tenant.bytes),
    failures: 0,
    latencies: [] as number[],
  }))
  const doneAtMs: number[] = []
  let applied = 0
  let busyUntilMs = 0
  const warmAtMs = clock.monotonicMs() + WARM_UP_MS
  for (let ms = 0; ms < RUN_MS; ms++) {
    for (const result of results) {
      const startMs = clock.monotonicMs()
      const done = (error: Error | undefined): void => {
        if (error !== undefined && errorCode(error) !== 'BROKER_BUSY') throw error
        if (error !== undefined) result.failures++
        else if (clock.monotonicMs() >= warmAtMs) result.latencies.push(clock.monotonicMs() - startMs)
      }
      for (let left = result.tenant.sends(ms); left > 0; left--) {
        proposals.records([result.draft], done, 'byMode', undefined, result.tenant.owner)
      }
    }
    clock.advance(1)
    for (const { entry } of log.entries.slice(doneAtMs.length)) {
      busyUntilMs =
        Math.max(busyUntilMs, ms) + entry.records.reduce((sum, draft) => sum + draftLength(draft), 0) / bytesPerMs
      doneAtMs.push(busyUntilMs + latencyMs)
    }
    while ((doneAtMs[applied] ?? Infinity) <= ms) proposals.applied({ index: ++applied, term: 3 }, undefined)
  }
  return results.map(({ draft, failures, latencies }) => ({
    failures,
    p99Ms: latencies.sort((a, b) => a - b)[Math.floor(latencies.length * 0.99)] ?? Infinity,
    utilization: (latencies.length * draftLength(draft)) / (RUN_MS - WARM_UP_MS) / bytesPerMs,
  }))
}

const light: Tenant = { owner: 'light', sends: () => 1, bytes: 200 }
const flood = (owner: string, perMs: number): Tenant => ({ owner, sends: (ms) => (ms < 100 ? 0 : perMs), bytes: 4_000 })

describe.each([
  { bytesPerMs: 4_000, latencyMs: 4 },
  { bytesPerMs: 20_000, latencyMs: 30 },
])('a log of $bytesPerMs bytes per ms and $latencyMs ms', (log) => {
  const capacity = log.bytesPerMs / 4_000

  test('serves a light owner beside a flood without failures, within three times its usual latency', () => {
    const [alone] = run(log, light)
    const [beside, heavy] = run(log, light, flood('heavy', 2 * capacity))
    expect(beside?.failures).toBe(0)
    expect(beside?.p99Ms).toBeLessThanOrEqual(3 * (alone?.p99Ms ?? 0))
    expect(heavy?.failures).toBeGreaterThan(0)
    expect(heavy?.utilization).toBeGreaterThan(0.65)
  })

  test('is shared equally by floods of different sizes', () => {
    const [small, large] = run(log, flood('small', capacity), flood('large', 4 * capacity))
    expect((small?.utilization ?? 0) / (large?.utilization ?? 1)).toBeGreaterThan(0.8)
  })
})

test('an honest burst beside another owner is not rejected', () => {
  const burst: Tenant = { owner: 'burst', sends: (ms) => (ms % 1_000 === 500 ? 4_000 : 0), bytes: 200 }
  expect(run({ bytesPerMs: 50_000, latencyMs: 30 }, light, burst).map(({ failures }) => failures)).toEqual([0, 0])
})

test('in a shared log, commands overtake waiting records, except for the deletion of a topic', () => {
  const { clock, log, proposals } = setup()
  for (const owner of ['a', 'b']) proposals.records([record('t')], () => {}, 'byMode', undefined, owner)
  void proposals.command({ table: 'consumerOffsets', op: 'commit', args: [] })
  void proposals.command({ table: 'topics', op: 'delete', args: ['t'] })
  clock.turn()
  expect(log.entries.map(({ entry }) => entry.records.length)).toEqual([0, 2, 0])
})

test('owners that take all they can leave room for another, and stay within the limit', () => {
  const shares = new FairShares()
  for (let owner = 0; owner < 4; owner++) while (shares.fits(String(owner), 1, 100_000)) shares.add(String(owner), 1)
  expect([shares.of('0'), shares.total < 100_000, shares.fits('new', 100, 100_000)]).toEqual([80_000, true, true])
})

test('the limit on waiting sends rejects the owner that has most', () => {
  const admission = new Admission({ max: 100, label: 'sends' })
  for (let count = 0; count < 80; count++) admission.enter('heavy')
  expect(() => admission.enter('heavy')).toThrow('80 sends')
  expect(() => admission.enter('light')).not.toThrow()
})
