/**
 * Runs rounds of random combinations on one cluster (docs/internals/testing.md#endurance). Nothing but counts and a few samples
 * outlives a round, so the memory of this process does not limit the duration.
 */
import { join } from 'node:path'
import { sleep, systemClock as clock } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { seededRandom } from '../../src/lib/prng.ts'
import { GapMeter } from '../../src/tools/load/gap.ts'
import { historyWriter } from '../../src/tools/load/history.ts'
import { LoadRecord } from '../../src/tools/load/load-record.ts'
import type { CombinedWorkload } from '../../testkit/workloads/combined.ts'
import type { Outcome, Round, RunRequest } from '../run-scenario.ts'
import { EnduranceRound } from './round.ts'
import { type Sites, startSites, storeOf } from './sites.ts'
import { Usage } from './usage.ts'

const POLL_INTERVAL_MS = 100
/** Catches a client or a fault that never returns. */
const ROUND_TIMEOUT_MS = 600_000

const sumOf = ({ workloads }: EnduranceRound, name: keyof CombinedWorkload['counts']): number =>
  workloads.reduce((sum, { counts }) => sum + counts[name], 0)

export async function runEndurance(dir: string, request: RunRequest): Promise<Outcome> {
  const { scenario, mode, seed, maxRounds, diskHook, onProgress } = request
  const history = historyWriter(join(dir, 'history.ndjson'))
  const record = new LoadRecord(clock, history)
  const usage = new Usage()
  const totals = new Map<string, number>()
  const count = (name: string, amount = 1): void => void totals.set(name, (totals.get(name) ?? 0) + amount)
  const rounds: Round[] = []
  const reasons: string[] = []
  const cleanups: (() => unknown)[] = []

  async function runRound(sites: Sites): Promise<Round> {
    const round = new EnduranceRound({
      sites,
      recoverWithinMs: scenario.recoverWithinMs,
      proxies: undefined,
      tierStore: undefined,
      clients: undefined,
      gatewayPorts: [],
      dir,
      mode,
      round: rounds.length,
      random: seededRandom(Math.imul(seed, 0x9e3779b1) + rounds.length),
      count,
      note: (text) => record.note(text),
      sleep: (ms) => sleep(clock, ms),
      acknowledged: (more) => record.waitForAcks(more, scenario.recoverWithinMs),
    })
    const deliveries = new GapMeter()
    const seen = { acknowledged: 0, delivered: 0 }
    const gaps = { gapMs: 0, deliveryGapMs: 0 }
    const poll = clock.every(POLL_INTERVAL_MS, () => {
      const nowMs = clock.monotonicMs()
      for (; seen.acknowledged < sumOf(round, 'acknowledged'); seen.acknowledged++) record.recordAck(nowMs)
      if (seen.delivered < sumOf(round, 'delivered')) deliveries.mark(nowMs)
      seen.delivered = sumOf(round, 'delivered')
      onProgress(`${scenario.name} round ${rounds.length + 1}: ${record.acknowledged} acknowledged`)
    })
    const onFault = (): void => {
      record.resetGap()
      deliveries.reset(clock.monotonicMs())
    }
    const onRecovery = (): void => {
      gaps.gapMs = Math.round(record.gap.lengthMs)
      gaps.deliveryGapMs = Math.round(deliveries.longest(clock.monotonicMs()).lengthMs)
    }
    const ended = new AbortController()
    const timeout = sleep(clock, ROUND_TIMEOUT_MS, ended.signal).then(() => {
      throw new Error(`it did not end within ${ROUND_TIMEOUT_MS} ms`)
    })
    try {
      await Promise.race([round.run(onFault, onRecovery), timeout])
    } finally {
      ended.abort()
      poll.cancel()
    }
    for (const name of ['acknowledged', 'rejected', 'indeterminate', 'repeated', 'delivered', 'redelivered'] as const)
      count(`messages: ${name}`, sumOf(round, name))
    return { ...gaps, recoveryMs: round.recoveryMs, lost: 0, lostMs: 0 }
  }

  try {
    const sites = await startSites(dir, diskHook, cleanups)
    const untilMs = clock.monotonicMs() + request.ms
    do {
      record.note(`round ${rounds.length + 1}`)
      rounds.push(await runRound(sites))
      sample(usage, sites)
    } while (rounds.length < maxRounds && clock.monotonicMs() < untilMs)
  } catch (error) {
    reasons.push(`round ${rounds.length + 1} of seed ${seed}: ${errorMessage(error)}`)
  } finally {
    for (const cleanup of cleanups.toReversed()) await cleanup()
    history.close()
  }
  const { lines, violations } = usage.report()
  return {
    reasons: [...reasons, ...violations],
    rounds,
    acknowledged: totals.get('messages: acknowledged') ?? 0,
    failed: totals.get('messages: rejected') ?? 0,
    indeterminate: totals.get('messages: indeterminate') ?? 0,
    timeline: record.timeline,
    notes: record.notes,
    summary: [...linesOf(totals), ...lines],
  }
}

function sample(usage: Usage, { primary, standby, tierDir }: Sites): void {
  const [first, ...others] = primary.nodes.map(({ pid }) => pid)
  usage.addProcesses('the first node', [first])
  usage.addProcesses('the other nodes', others)
  usage.addProcesses('the name server', [primary.groups[0].processes[0]?.pid])
  usage.addProcesses('the clients', [process.pid])
  const stores = [...primary.nodes, ...standby.nodes].map(({ plan }) => storeOf(plan))
  usage.addDirectories('the largest data directory', stores)
  usage.addDirectories('tiered storage', [tierDir])
}

/** Joins the totals named `heading: item` into one line for each heading. */
function linesOf(totals: ReadonlyMap<string, number>): string[] {
  const lines = new Map<string, string[]>()
  for (const name of [...totals.keys()].sort()) {
    const [heading = '', item] = name.split(': ')
    lines.set(heading, [...(lines.get(heading) ?? []), `${item} ${totals.get(name)?.toLocaleString('en')}`])
  }
  return Array.from(lines, ([heading, items]) => `${heading}: ${items.join(', ')}`)
}
