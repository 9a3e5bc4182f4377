/** Repeatedly injects faults into a group under load and measures downtime and data loss. */
import { type Clock, sleep } from '../../lib/clock.ts'
import { checkHistory } from '../history/checker.ts'
import type { HistoryEvent } from '../history/events.ts'
import { readTopic } from '../load/read-topic.ts'
import { LoadRecord } from '../load/load-record.ts'
import { BODY_BYTES, RecordedLoad } from '../load/recorded-load.ts'
import { Workload } from '../load/workload.ts'
import { ABANDON_SENDS_MS, type Group } from './group.ts'
import { type ObservedFault, faultOutcomes, unattributedLosses } from './outcomes.ts'
import type { Parameters } from './plan.ts'
import type { ReportedLoss, FaultsResult } from './results.ts'
import { type Fault, type Setup, lossWindowMs } from './setups.ts'

export interface InjectFaultsDeps {
  readonly clock: Clock
  readonly group: Group
  readonly setup: Setup
  readonly fault: Fault
  readonly parameters: Pick<Parameters, 'kills' | 'ratePerSecond' | 'running'>
  /** Reports the current activity. */
  readonly print: (text: string) => void
}

const RUN = 'compare'
/** Pause between faults, so that the load returns to its target rate. */
const SETTLE_MS = 1_000
const RECOVERY_TIMEOUT_MS = 60_000
/** How long a killed leader stays down if the remaining nodes form a majority. */
const LEADER_DOWNTIME_MS = 1_000
const POWER_DOWNTIME_MS = 300
/** How long to wait for a former leader to report the messages it truncated. */
const LOSS_REPORT_TIMEOUT_MS = 3_000
const POLL_INTERVAL_MS = 50

export async function injectFaults(
  deps: InjectFaultsDeps,
): Promise<Pick<FaultsResult, 'outcomes' | 'indeterminate' | 'violations'>> {
  const { clock, group, parameters, print: reportActivity } = deps
  const { access, topic, signal } = group
  const events: HistoryEvent[] = []
  const history = { append: (event: HistoryEvent) => void events.push(event), flush: () => {}, close: () => {} }
  const { ratePerSecond } = parameters
  const record = new LoadRecord(clock, history)
  const load = new RecordedLoad({ ...access, clock, topic, run: RUN, ratePerSecond, history, record })
  const faults: ObservedFault[] = []
  try {
    await load.start()
    for (let n = 1; n <= parameters.kills; n++) {
      reportActivity(`${n} of ${parameters.kills}`)
      faults.push(await injectFault(deps, record))
    }
  } catch (error) {
    await Promise.race([load.stop().catch(() => undefined), sleep(clock, ABANDON_SENDS_MS)])
    throw error
  }
  reportActivity('reading')
  await load.stop()
  const verification = new Workload({ clock, run: RUN, topic, bodyBytes: BODY_BYTES, history })
  await readTopic({
    ...access,
    clock,
    topic,
    group: topic,
    onMessage: (message) => verification.received('verifier', message),
    signal,
  })
  const { lost, counts, findings, indeterminate } = await checkHistory(events, { isComplete: true })
  const violations = Object.entries(counts).flatMap(([kind, count]) => {
    if (count === 0 || kind === 'lost') return []
    return [`${count} ${kind}: ${findings.find((finding) => finding.kind === kind)?.text ?? ''}`]
  })
  const unattributed = unattributedLosses({ events, lost, faults })
  if (unattributed > 0) violations.push(`${unattributed} messages acknowledged after the last recovery were lost`)
  return {
    outcomes: faultOutcomes({ events, lost, faults }),
    indeterminate,
    violations,
  }
}

async function injectFault(
  { clock, group, setup, fault, parameters }: InjectFaultsDeps,
  record: LoadRecord,
): Promise<ObservedFault> {
  const { signal } = group
  await sleep(clock, SETTLE_MS, signal)
  const before = await group.losses()
  const targets = await group.faultTargets(fault)
  // Strike while sends are being acknowledged, or there would be nothing to lose.
  await record.waitForAcks(1, RECOVERY_TIMEOUT_MS, signal)
  record.resetGap()
  const beforeMs = clock.monotonicMs()
  record.note(fault)
  await targets.kill()
  const afterMs = clock.monotonicMs()
  const downtimeMs = fault === 'power' ? POWER_DOWNTIME_MS : setup.nodes > 2 ? LEADER_DOWNTIME_MS : 0
  if (downtimeMs > 0) await sleep(clock, downtimeMs, signal)
  // Wait for more acknowledgements than could still be in flight from the killed nodes.
  const recovered = (): Promise<void> =>
    record.waitForAcks(Math.ceil(parameters.ratePerSecond / 4), RECOVERY_TIMEOUT_MS, signal)
  // The old leader has the longest log. If it returned before the election, it would win and hide the loss.
  if (fault !== 'power' && setup.nodes > 2) await recovered()
  await targets.restart()
  await group.waitUntilReady()
  await recovered()
  const { gap } = record
  // A command such as `kubectl` takes effect at an unknown time while it runs. The start of the gap tells when.
  const atMs = Math.min(afterMs, Math.max(beforeMs, gap.startMs))
  const mayLose = lossWindowMs(setup, fault) > 0
  const declared = await lossesReportedSince(before, {
    clock,
    group,
    timeoutMs: mayLose ? LOSS_REPORT_TIMEOUT_MS : 0,
  })
  return { atMs, gap, declared }
}

/** The reported losses that are not in `before`. Waits, up to a timeout, for former leaders to confirm them. */
async function lossesReportedSince(
  before: readonly ReportedLoss[],
  deps: Pick<InjectFaultsDeps, 'clock' | 'group'> & { readonly timeoutMs: number },
): Promise<readonly ReportedLoss[]> {
  const { clock, group, timeoutMs } = deps
  const endMs = clock.monotonicMs() + timeoutMs
  const known = new Set(before.map(({ term }) => term))
  for (;;) {
    const declared = (await group.losses()).filter(({ term }) => !known.has(term))
    const isUnconfirmed = declared.some(({ isUnclean, foundMessages }) => !isUnclean && foundMessages === null)
    if (!isUnconfirmed || clock.monotonicMs() >= endMs) return declared
    await sleep(clock, POLL_INTERVAL_MS, group.signal)
  }
}
