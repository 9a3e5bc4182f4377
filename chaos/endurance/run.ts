/**
 * Runs rounds of random combinations on one cluster (docs/internals/testing.md#endurance). Nothing but counts and a few
 * samples outlives a round, so the memory of this process does not limit the duration.
 */
import { join } from 'node:path'
import { sleep, systemClock as clock } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { seededRandom } from '../../src/lib/prng.ts'
import { historyWriter } from '../../src/tools/load/history.ts'
import { LoadRecord } from '../../src/tools/load/load-record.ts'
import type { CombinedWorkload } from '../../testkit/workloads/combined.ts'
import type { Outcome, Round, RunRequest } from '../scenario.ts'
import { EnduranceRound } from './round.ts'
import { type Sites, startSites, hasWrongClocks } from './sites.ts'
import { prepareStockClients, StockClients } from './stock-clients.ts'
import { Usage } from './usage.ts'
import { Availability } from './availability.ts'
import { fillAuditLog, sampleBudgets, sampleResources } from './resources.ts'

const POLL_INTERVAL_MS = 100
/** Catches a client or a fault that never returns. */
const ROUND_TIMEOUT_MS = 600_000
/** A run without `--minutes`, such as that of CI, may share its machine, so its gaps may be this many times as long. */
const SHORT_RUN_SLOWNESS = 3

const sumOf = ({ workloads }: EnduranceRound, name: keyof CombinedWorkload['counts']): number =>
  workloads.reduce((sum, { counts }) => sum + counts[name], 0)

export async function runEndurance(dir: string, request: RunRequest): Promise<Outcome> {
  const { scenario, mode, seed, maxRounds, diskHook, onProgress } = request
  const history = historyWriter(join(dir, 'history.ndjson'))
  const record = new LoadRecord(clock, history)
  const usage = new Usage()
  const availability = new Availability()
  const isLong = Number.isFinite(request.ms)
  const totals = new Map<string, number>()
  const count = (name: string, amount = 1): void => void totals.set(name, (totals.get(name) ?? 0) + amount)
  const rounds: Round[] = []
  const reasons: string[] = []
  const cleanups: (() => unknown)[] = []
  // A run without `--minutes`, such as that of CI, has no time for stock clients and partial failures.
  const stockSkipReason = isLong ? await prepareStockClients() : 'the run has no --minutes'
  let partialFailures = 0

  function addStockResults({ stockResults }: EnduranceRound): void {
    for (const { name, acknowledged, failedSends, duplicates, sendGapMs, deliveryGapMs } of stockResults) {
      for (const [item, amount] of Object.entries({ acknowledged, failed: failedSends, redelivered: duplicates })) {
        count(`stock client ${name}: ${item}`, amount)
      }
      for (const [activity, gapMs] of Object.entries({ sends: sendGapMs, deliveries: deliveryGapMs })) {
        const key = `stock client ${name}: longest gap in ${activity} (ms)`
        totals.set(key, Math.max(totals.get(key) ?? 0, Math.round(gapMs)))
      }
    }
  }

  async function runRound(sites: Sites): Promise<Round> {
    const stockClients = stockSkipReason === undefined ? new StockClients(sites) : undefined
    const round = new EnduranceRound({
      sites,
      stockClients,
      nextPartialTurn: isLong ? () => partialFailures++ : undefined,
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
      onLoaded: () => sampleBudgets(usage, sites.primary),
      note: (text) => record.note(text),
      sleep: (ms) => sleep(clock, ms),
      acknowledged: (more) => record.waitForAcks(more, scenario.recoverWithinMs),
    })
    let acknowledged = 0
    const poll = clock.every(POLL_INTERVAL_MS, () => {
      const nowMs = clock.monotonicMs()
      for (; acknowledged < sumOf(round, 'acknowledged'); acknowledged++) record.recordAck(nowMs)
      round.gaps.poll(nowMs)
      onProgress(`${scenario.name} round ${rounds.length + 1}: ${record.acknowledged} acknowledged`)
    })
    const ended = new AbortController()
    const timeout = sleep(clock, ROUND_TIMEOUT_MS, ended.signal).then(() => {
      throw new Error(`it did not end within ${ROUND_TIMEOUT_MS} ms`)
    })
    let longestMs
    try {
      await Promise.race([round.run(), timeout])
    } finally {
      ended.abort()
      stockClients?.close()
      poll.cancel()
      round.gaps.stop(clock.monotonicMs())
      // An unexplained gap fails the run but does not end it, because the cluster is intact.
      longestMs = availability.add(round.gaps.judge(rounds.length + 1, isLong ? 1 : SHORT_RUN_SLOWNESS))
      // Their explained gaps are far longer than those of the workloads, and would crowd them out of the summary.
      const stockGaps = stockClients?.gaps.judge(rounds.length + 1, round.gaps.disruptions) ?? []
      availability.add(stockGaps.filter(({ isExplained }) => !isExplained))
    }
    for (const name of ['acknowledged', 'rejected', 'indeterminate', 'repeated', 'delivered', 'redelivered'] as const) {
      count(`messages: ${name}`, sumOf(round, name))
    }
    addStockResults(round)
    return {
      gapMs: longestMs.sends,
      deliveryGapMs: longestMs.deliveries,
      recoveryMs: round.recoveryMs,
      lost: 0,
      lostMs: 0,
    }
  }

  try {
    const sites = await startSites(dir, diskHook, cleanups)
    if (isLong) await fillAuditLog(sites.primary)
    const untilMs = clock.monotonicMs() + request.ms
    do {
      record.note(`round ${rounds.length + 1}`)
      rounds.push(await runRound(sites))
      await sampleResources(usage, sites)
    } while (rounds.length < maxRounds && clock.monotonicMs() < untilMs)
  } catch (error) {
    reasons.push(`round ${rounds.length + 1} of seed ${seed}: ${errorMessage(error)}`)
  } finally {
    for (const cleanup of cleanups.toReversed()) await cleanup()
    history.close()
  }
  const { lines, violations } = usage.report()
  return {
    reasons: [...reasons, ...availability.violations, ...violations],
    rounds,
    acknowledged: totals.get('messages: acknowledged') ?? 0,
    failed: totals.get('messages: rejected') ?? 0,
    indeterminate: totals.get('messages: indeterminate') ?? 0,
    timeline: record.timeline,
    notes: record.notes,
    summary: [
      ...linesOf(totals),
      ...(hasWrongClocks ? [] : ['no clock was wrong, because libfaketime is not installed']),
      ...(stockSkipReason === undefined ? [] : [`no stock client ran, because ${stockSkipReason}`]),
      ...availability.lines,
      ...lines,
    ],
  }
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
