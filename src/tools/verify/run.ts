/** Runs a recorded load and live consumers against any RocketMQ-compatible cluster, reads it back and checks the history. */
import { Admin, type MessageQueue } from '../../client/index.ts'
import { type Clock, sleep } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { retryTopic } from '../../message/topic-name.ts'
import { HistoryChecker } from '../history/checker.ts'
import { Audit } from '../load/audit.ts'
import { type HistoryWriter, historyWriter, readHistory } from '../load/history.ts'
import { LoadRecord } from '../load/load-record.ts'
import type { ReplicaRead } from '../load/read-replicas.ts'
import { BODY_BYTES, RecordedLoad } from '../load/recorded-load.ts'
import { type ClusterAccess, createQueues } from '../load/topic-follower.ts'
import { Workload } from '../load/workload.ts'
import { sendStatistics } from './send-statistics.ts'
import { type Verification, violationsOf } from './verification.ts'

export interface VerifyDeps {
  readonly clock: Clock
  readonly access: ClusterAccess
  /** Distinguishes this run's messages, and its topic, from those of other runs. */
  readonly run: string
  /** An existing topic. If undefined, a topic is created, and deleted again if the run passes. */
  readonly topic: string | undefined
  /** Reads the topic back. Its name is also the prefix of the live consumers' group. */
  readonly group: string
  readonly seconds: number
  readonly ratePerSecond: number
  readonly maxGapMs: number | undefined
  /** How long reading back may make no progress. */
  readonly readTimeoutMs: number
  /** A file that does not exist yet. */
  readonly historyPath: string
  /** Ends the load early. The messages are still verified. */
  readonly signal: AbortSignal
  readonly print: (line: string) => void
}

/** Bounds the history file, which grows by about a kilobyte per message. */
export const MAX_MESSAGES = 2_000_000
const PROGRESS_INTERVAL_MS = 5_000
const POLL_INTERVAL_MS = 50
const MAX_FINDINGS = 20

/** @throws if the cluster is unreachable or the topic cannot be used. */
export async function verifyCluster(deps: VerifyDeps): Promise<Verification> {
  const { clock, access, run, ratePerSecond, maxGapMs, historyPath, print } = deps
  const begunAt = new Date(clock.nowMs()).toISOString()
  const topic = deps.topic ?? `raftmq-verify-${run}`
  const admin = new Admin({ ...access, clock })
  try {
    const queues =
      deps.topic === undefined ? await createQueues(admin, clock, topic) : (await admin.route(topic))?.writeQueues
    if (queues === undefined || queues.length === 0) {
      throw new Error(`topic ${topic} does not exist or is not writable; create it, or omit --topic`)
    }
    const checker = new HistoryChecker({ maxFindings: MAX_FINDINGS })
    const file = historyWriter(historyPath)
    const history: HistoryWriter = {
      ...file,
      append(event) {
        file.append(event)
        checker.append(event)
      },
    }
    // Concurrent runs on their own topics must not share a group. An existing topic may need a group that has access.
    const liveGroup = `${deps.group}-${deps.topic === undefined ? run : 'live'}`
    const workload = new Workload({ clock, run, topic, bodyBytes: BODY_BYTES, history })
    const session = { ...deps, topic, queues, history }
    const audit = new Audit({ ...session, liveGroup, workload, checker })
    let window: { readonly startMs: number; readonly endMs: number }
    let replicas: readonly ReplicaRead[] = []
    let readError: string | undefined
    try {
      window = await send(session)
      try {
        replicas = await audit.finish(deps.readTimeoutMs)
      } catch (error) {
        readError = errorMessage(error)
      }
    } finally {
      await audit.close()
      history.close()
    }
    const { lost, ...report } = checker.report({ isComplete: readError === undefined })
    for (const { replica, error } of replicas) if (error !== null) print(`${replica} was not compared: ${error}`)
    if (report.counts.undelivered > 0 && audit.consumerError !== undefined) {
      print(`the last error of consumer group ${liveGroup}: ${audit.consumerError}`)
    }
    const measured = {
      namesrv: access.namesrv,
      topic,
      begunAt,
      ratePerSecond,
      seconds: Math.round(window.endMs - window.startMs) / 1_000,
      maxGapMs: maxGapMs ?? null,
      readError: readError ?? null,
      replicas,
      ...report,
      ...(await sendStatistics(readHistory(historyPath), { ...window, lost })),
    }
    const violations = violationsOf(measured)
    if (deps.topic === undefined && violations.length === 0) {
      const remove = async (): Promise<void> => {
        await admin.deleteTopic(topic)
        await admin.deleteGroup(liveGroup)
        if ((await admin.route(retryTopic(liveGroup))) !== undefined) await admin.deleteTopic(retryTopic(liveGroup))
      }
      await remove().catch((error) => print(`failed to delete ${topic} or ${liveGroup}: ${errorMessage(error)}`))
    }
    return { ...measured, violations }
  } finally {
    admin.close()
  }
}

interface Session extends VerifyDeps {
  readonly topic: string
  readonly queues: readonly MessageQueue[]
  readonly history: HistoryWriter
}

async function send(session: Session): Promise<{ readonly startMs: number; readonly endMs: number }> {
  const { clock, access, topic, run, queues, history, seconds, ratePerSecond, signal, print } = session
  const record = new LoadRecord(clock, history)
  const orderedQueues = queues.filter(({ queueId }) => queueId < 4)
  const load = new RecordedLoad({ clock, ...access, topic, run, ratePerSecond, orderedQueues, history, record })
  await load.start()
  print(`sending to ${topic} for ${seconds} s; inject your faults now (Ctrl-C ends the load and verifies it)`)
  const startMs = clock.monotonicMs()
  record.resetGap()
  const elapsedMs = (): number => clock.monotonicMs() - startMs
  const progress = clock.every(PROGRESS_INTERVAL_MS, () => {
    const gap = `longest gap ${Math.round(record.gap.lengthMs)} ms`
    print(`${Math.round(elapsedMs() / 1_000)} s: ${record.acknowledged} acknowledged, ${gap}`)
  })
  while (!signal.aborted && elapsedMs() < seconds * 1_000 && record.acknowledged < MAX_MESSAGES) {
    await sleep(clock, POLL_INTERVAL_MS)
  }
  progress.cancel()
  const endMs = clock.monotonicMs()
  print('reading the messages back; end your faults now (Ctrl-C aborts)')
  await load.stop()
  return { startMs, endMs }
}
