/** Runs a recorded load against any RocketMQ-compatible cluster, reads it back and checks the history. */
import { queueKey } from '../../client/core/message-queue.ts'
import { Admin, type MessageQueue, type ReceivedMessage } from '../../client/index.ts'
import { type Clock, sleep } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { checkHistory } from '../load/checkers.ts'
import { type HistoryWriter, historyWriter, readHistory } from '../load/history.ts'
import { LoadRecord } from '../load/load-record.ts'
import { BODY_BYTES, RecordedLoad, wasOrdered } from '../load/recorded-load.ts'
import { type ClusterAccess, createQueues, TopicFollower } from '../load/topic-follower.ts'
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

/** The checker needs a few hundred bytes of memory per message. */
export const MAX_MESSAGES = 2_000_000
const PROGRESS_INTERVAL_MS = 5_000
const POLL_INTERVAL_MS = 50
const MAX_FINDINGS = 20
const READER = 'verify'
/** Stands for other producers in the history, so that their messages do not look like skipped offsets. */
const OTHER_PRODUCER = 99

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
    const history = historyWriter(historyPath)
    const session = { ...deps, topic, queues, history }
    let window: { readonly startMs: number; readonly endMs: number }
    let readError: string | undefined
    try {
      window = await send(session)
      readError = await readBack(session).then(() => undefined, errorMessage)
    } finally {
      history.close()
    }
    const checks = { isOrdered: wasOrdered, isComplete: readError === undefined, maxFindings: MAX_FINDINGS }
    const { lost, ...report } = await checkHistory(readHistory(historyPath), checks)
    const measured = {
      namesrv: access.namesrv,
      topic,
      begunAt,
      ratePerSecond,
      seconds: Math.round(window.endMs - window.startMs) / 1_000,
      maxGapMs: maxGapMs ?? null,
      readError: readError ?? null,
      ...report,
      ...(await sendStatistics(readHistory(historyPath), { ...window, lost })),
    }
    const violations = violationsOf(measured)
    if (deps.topic === undefined && violations.length === 0) {
      await admin.deleteTopic(topic).catch((error) => print(`failed to delete ${topic}: ${errorMessage(error)}`))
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

async function readBack({ clock, access, topic, run, queues, history, group, readTimeoutMs }: Session): Promise<void> {
  const workload = new Workload({ clock, run, topic, bodyBytes: BODY_BYTES, history })
  /** Messages before this run's first one in a queue are irrelevant. */
  const reached = new Set<string>()
  let others = 0
  const onMessage = (message: ReceivedMessage): void => {
    const queue = queueKey(message)
    if (workload.received(READER, message)) reached.add(queue)
    else if (reached.has(queue)) {
      const id = { producer: OTHER_PRODUCER, sequence: others++ }
      const { queueOffset } = message
      history.append({ type: 'received', atMs: clock.monotonicMs(), reader: READER, queue, queueOffset, ...id })
    }
  }
  const follower = new TopicFollower({ clock, access, queues, group, run, onMessage })
  try {
    await follower.readToEnd(readTimeoutMs)
  } finally {
    await follower.close()
  }
}
