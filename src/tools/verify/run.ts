/**
 * Runs a recorded load and live consumers against any RocketMQ-compatible cluster, reads it back and checks the
 * history.
 */
import { Admin, type MessageQueue } from '../../client/index.ts'
import { Mode } from '../../http-api/api/schemas.ts'
import { commandWord } from '../../lib/command-word.ts'
import { type Clock, sleep } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { retryTopic } from '../../message/topic-name.ts'
import { type FaultRounds, type RoundsResult, runRounds } from '../faults/rounds.ts'
import { HistoryChecker } from '../history/checker.ts'
import { Audit } from '../load/audit.ts'
import { type HistoryWriter, historyWriter, readHistory } from '../load/history.ts'
import { LoadMonitor } from '../load/load-monitor.ts'
import { LoadRecord } from '../load/load-record.ts'
import type { ReplicaRead } from '../load/read-replicas.ts'
import { BODY_BYTES, RecordedLoad } from '../load/recorded-load.ts'
import { type ClusterAccess, createQueues } from '../load/topic-follower.ts'
import { Workload } from '../load/workload.ts'
import { formatNumber } from '../report/text.ts'
import { StockProbe } from '../stock-probe/probe.ts'
import { type RecoveryEvidence, watchRecovery } from './recovery.ts'
import { allowedLoss, boundCheck, roundResults, roundsCheck } from './round-results.ts'
import { sendStatistics } from './send-statistics.ts'
import { availabilityCheck, type Check, judge, resultOf } from './verdict.ts'
import type { Verification } from './verification.ts'

export interface VerifyDeps {
  readonly clock: Clock
  readonly access: ClusterAccess
  /** Distinguishes this run's messages, and its topic, from those of other runs. */
  readonly run: string
  /** An existing topic. If undefined, a topic is created, and deleted again if the run passes. */
  readonly topic: string | undefined
  /** Reads the topic back. Its name is also the prefix of the live consumers' group. */
  readonly group: string
  /** The duration of a load without `faults`. */
  readonly seconds: number
  readonly faults: FaultRounds | undefined
  readonly ratePerSecond: number
  readonly maxGapMs: number | undefined
  /** Whether the run passes without recovery. */
  readonly isSafetyOnly: boolean
  /** How long a failover, and the return of a node, may take. */
  readonly recoveryTimeoutMs: number
  /** How long reading back may make no progress. */
  readonly readTimeoutMs: number
  /** A file that does not exist yet. */
  readonly historyPath: string
  /** Heals the current fault and ends the load early. The messages are still verified. */
  readonly signal: AbortSignal
  readonly print: (line: string) => void
  /** Each line supersedes the previous one. */
  readonly onProgress: (line: string) => void
}

/** Bounds the history file, which grows by about a kilobyte per message. */
export const MAX_MESSAGES = 2_000_000
const PROGRESS_INTERVAL_MS = 5_000
const POLL_INTERVAL_MS = 50
const MAX_FINDINGS = 20

/** @throws if the cluster is unreachable or the topic cannot be used. */
export async function verifyCluster(deps: VerifyDeps): Promise<Verification> {
  const { clock, access, ratePerSecond, maxGapMs, faults, isSafetyOnly, print } = deps
  const begunAt = new Date(clock.nowMs()).toISOString()
  const admin = new Admin({ ...access, clock })
  try {
    const target = await prepareTarget(deps, admin)
    const { topic } = target
    const evidence = await gatherEvidence(deps, admin, target)
    const { window, readError, replicas, modes, probe } = evidence
    const { verdict, rounds, report, statistics } = await evaluate(deps, evidence, target)
    const violations = [...new Set([...verdict.safety.problems, ...(isSafetyOnly ? [] : verdict.recovery.problems)])]
    const passed = violations.length === 0
    if (deps.topic === undefined && passed) {
      await removeTarget(admin, target).catch((error) =>
        print(`failed to delete ${topic} or its groups: ${errorMessage(error)}`),
      )
    }
    return {
      passed,
      violations,
      ...verdict,
      isSafetyOnly,
      namesrv: access.namesrv,
      topic,
      begunAt,
      ratePerSecond,
      seconds: Math.round(window.endMs - window.startMs) / 1_000,
      maxGapMs: maxGapMs ?? null,
      readError: readError ?? null,
      replicas,
      broker: faults?.plan.broker ?? null,
      mode: faults?.plan.mode ?? null,
      modes,
      rounds,
      stockClient: probe.stop(),
      ...report,
      ...statistics,
    }
  } finally {
    admin.close()
  }
}

/** The topic and the consumer groups of a run. */
interface Target {
  readonly topic: string
  readonly queues: readonly MessageQueue[]
  readonly liveGroup: string
  readonly probeGroup: string
}

/** Creates the run's topic, or checks that the user's topic can be used. */
async function prepareTarget(deps: VerifyDeps, admin: Admin): Promise<Target> {
  const { clock, run, faults } = deps
  const topic = deps.topic ?? `raftmq-verify-${run}`
  const queues =
    deps.topic === undefined ? await createQueues(admin, clock, topic) : (await admin.route(topic))?.writeQueues
  if (queues === undefined || queues.length === 0) {
    throw new Error(`topic ${topic} does not exist or is not writable; create it, or omit --topic`)
  }
  if (faults !== undefined && !queues.some(({ brokerName }) => brokerName === faults.plan.broker)) {
    throw new Error(`topic ${topic} has no writable queue on ${faults.plan.broker}, so it would not see the faults`)
  }
  // A run with its own topic gets its own group, so that concurrent runs do not share one. With an existing topic the
  // name is fixed, because the group may have to be granted access.
  const liveGroup = `${deps.group}-${deps.topic === undefined ? run : 'live'}`
  const probeGroup = deps.topic === undefined ? `${liveGroup}-stock` : deps.group
  return { topic, queues, liveGroup, probeGroup }
}

async function removeTarget(admin: Admin, { topic, liveGroup, probeGroup }: Target): Promise<void> {
  await admin.deleteTopic(topic)
  for (const group of [liveGroup, probeGroup]) {
    await admin.deleteGroup(group)
    if ((await admin.route(retryTopic(group))) !== undefined) await admin.deleteTopic(retryTopic(group))
  }
}

/** Runs the load and its faults, waits for the recovery, and reads the topic back. */
async function gatherEvidence(deps: VerifyDeps, admin: Admin, { topic, queues, liveGroup, probeGroup }: Target) {
  const { clock, access, run, historyPath, faults, print } = deps
  const checker = new HistoryChecker({ maxFindings: MAX_FINDINGS })
  const monitor = new LoadMonitor(clock)
  const awaitRecovery = await watchRecovery({ clock, access, queues, monitor })
  const modes = faults ? { [faults.plan.broker]: faults.plan.mode } : await modesOf(admin, queues)
  const file = historyWriter(historyPath)
  const history: HistoryWriter = {
    ...file,
    append(event) {
      file.append(event)
      checker.append(event)
      monitor.append(event)
    },
  }
  const workload = new Workload({ clock, run, topic, bodyBytes: BODY_BYTES, history })
  const probe = new StockProbe({ clock, access, topic, queues, run, broker: faults?.plan.broker, group: probeGroup })
  const session = { ...deps, topic, queues, history, monitor, probe }
  const audit = new Audit({ ...session, liveGroup, workload, checker })
  let window: Window
  let recovery: RecoveryEvidence
  let replicas: readonly ReplicaRead[] = []
  let readError: string | undefined
  try {
    window = await send(session)
    // A round that failed has already waited.
    const hasWaited = window.observed?.rounds.some(({ problem }) => problem !== null) === true
    recovery = await awaitRecovery(window.endMs, hasWaited ? 0 : deps.recoveryTimeoutMs)
    try {
      replicas = await audit.finish(deps.readTimeoutMs)
    } catch (error) {
      readError = errorMessage(error)
    }
  } finally {
    probe.stop()
    await audit.close()
    history.close()
    // Delete the live group. Its offsets would hold every later message of the user's topic.
    if (deps.topic !== undefined) {
      await admin.deleteGroup(liveGroup).catch((error: unknown) => {
        print(
          `failed to delete the consumer group: ${errorMessage(error)}; run: raftmq group delete ${commandWord(liveGroup)}`,
        )
      })
    }
  }
  return { window, recovery, replicas, readError, modes, checker, monitor, probe, consumerError: audit.consumerError }
}

type Evidence = Awaited<ReturnType<typeof gatherEvidence>>

/** Checks the recorded history, and judges safety and recovery. */
async function evaluate(deps: VerifyDeps, evidence: Evidence, { liveGroup }: Target) {
  const { maxGapMs, historyPath, faults, print } = deps
  const { window, recovery, replicas, readError, checker, monitor, consumerError } = evidence
  const { startMs, endMs, observed } = window
  const isComplete = readError === undefined
  const allowed = faults && observed && isComplete ? allowedLoss(faults.plan, observed) : undefined
  const { lost, ...report } = checker.report({ isComplete, allowedLoss: allowed })
  for (const { replica, error } of replicas) if (error !== null) print(`${replica} was not compared: ${error}`)
  if (report.counts.undelivered > 0 && consumerError !== undefined) {
    print(`the last error of consumer group ${liveGroup}: ${consumerError}`)
  }
  const events = () => readHistory(historyPath)
  const statistics = await sendStatistics(events(), { startMs, endMs, lost })
  const read = isComplete ? { lost, storedTwice: checker.storedTwice } : undefined
  const { rounds, lostElsewhere } =
    faults && observed
      ? await roundResults({ plan: faults.plan, observed, events, startMs, read })
      : { rounds: [], lostElsewhere: 0 }
  const outsideRounds = (key: keyof LoadMonitor['totals']): number =>
    rounds.reduce((count, round) => count - round[key], monitor.totals[key])
  const verdict = judge({
    ...recovery,
    report,
    allowedLost: allowed === undefined ? 0 : lost.length,
    readError: readError ?? null,
    sends: { acknowledged: outsideRounds('acknowledged'), unacknowledged: outsideRounds('unacknowledged') },
    doubt: observed?.stopReason ?? null,
    more: {
      safety: [...(allowed === undefined ? [] : [boundCheck(rounds, lostElsewhere)]), replicasCheck(replicas)],
      recovery: [
        availabilityCheck(
          Object.entries(statistics.downMs).filter(([broker]) => broker !== faults?.plan.broker),
          endMs - startMs,
        ),
        gapCheck(statistics.gaps[0]?.lengthMs, maxGapMs),
        ...(faults === undefined ? [] : [roundsCheck(rounds, faults.rounds)]),
      ],
    },
  })
  return { verdict, rounds, report, statistics }
}

/** Leaves out a group whose status the user may not read. */
async function modesOf(admin: Admin, queues: readonly MessageQueue[]): Promise<Verification['modes']> {
  const nodes = await admin.nodes().catch(() => [])
  return Object.fromEntries(
    nodes.flatMap(({ brokerName, runtime }) => {
      if (runtime === undefined || !queues.some((queue) => queue.brokerName === brokerName)) return []
      const mode = { flush: runtime.get('raftmq.mode.flush'), replication: runtime.get('raftmq.mode.replication') }
      return [[brokerName, Mode.safeParse(mode).data ?? null]]
    }),
  )
}

const replicasCheck = (replicas: readonly ReplicaRead[]): Check => ({
  name: 'replicas compared',
  found: `${replicas.filter(({ error }) => error === null).length} of ${replicas.length}`,
  result: 'reported',
  meaning: 'registered nodes that returned every message',
})

const gapCheck = (gapMs: number | undefined, maxGapMs: number | undefined): Check => ({
  name: 'longest send gap',
  found: gapMs === undefined ? '–' : `${formatNumber(gapMs)} ms`,
  result: maxGapMs === undefined || gapMs === undefined ? 'reported' : resultOf(gapMs <= maxGapMs),
  meaning: `a broker group acknowledged nothing${maxGapMs === undefined ? '' : ` (limit ${formatNumber(maxGapMs)} ms)`}`,
})

interface Session extends VerifyDeps {
  readonly topic: string
  readonly queues: readonly MessageQueue[]
  readonly history: HistoryWriter
  readonly monitor: LoadMonitor
  readonly probe: StockProbe
}

/** When the load ran, and what its faults did. */
interface Window {
  readonly startMs: number
  readonly endMs: number
  readonly observed: RoundsResult | undefined
}

async function send(session: Session): Promise<Window> {
  const { clock, access, topic, run, queues, history, seconds, faults, ratePerSecond, signal, print } = session
  const record = new LoadRecord(clock, history)
  const orderedQueues = queues.filter(({ queueId }) => queueId < 4)
  const load = new RecordedLoad({ clock, ...access, topic, run, ratePerSecond, orderedQueues, history, record })
  await load.start()
  const startMs = clock.monotonicMs()
  record.resetGap()
  const end = new AbortController()
  const limits = clock.every(POLL_INTERVAL_MS, () => {
    if (signal.aborted) end.abort(new Error('interrupted'))
    if (record.acknowledged >= MAX_MESSAGES) end.abort(new Error(`the load reached ${MAX_MESSAGES} messages`))
  })
  let observed: RoundsResult | undefined
  if (faults === undefined) {
    print(`sending to ${topic} for ${seconds} s; inject your faults now (Ctrl-C ends the load and verifies it)`)
    const progress = clock.every(PROGRESS_INTERVAL_MS, () => {
      const gap = `longest gap ${Math.round(record.gap.lengthMs)} ms`
      session.onProgress(
        `${Math.round((clock.monotonicMs() - startMs) / 1_000)} s: ${record.acknowledged} acknowledged, ${gap}`,
      )
    })
    await sleep(clock, seconds * 1_000, end.signal).catch(() => undefined)
    progress.cancel()
  } else {
    print(`sending to ${topic} (Ctrl-C heals the fault, ends the load and verifies it)`)
    const onRound = (number: number, fault: string, nodes: readonly string[]): void => {
      const line = `round ${number} of ${faults.rounds}: ${fault} (${nodes.join(', ')})`
      record.note(line)
      session.onProgress(line)
    }
    const timeoutMs = session.recoveryTimeoutMs
    await session.probe.started(end.signal)
    observed = await runRounds({ ...session, ...faults, timeoutMs, signal: end.signal, onRound })
    if (observed.stopReason !== null) print(`the rounds ended early: ${observed.stopReason}`)
  }
  limits.cancel()
  session.probe.stop()
  const endMs = clock.monotonicMs()
  session.onProgress(`reading the messages back${faults === undefined ? '; end your faults now' : ''} (Ctrl-C aborts)`)
  await load.stop()
  return { startMs, endMs, observed }
}
