/**
 * Keeps asking for the status of its messages, while a pull group and a POP group filter, hold, fail and finish them,
 * and a third group has no consumer. Checks that:
 * - no answer, not even a stale one, claims something that a consumer has not done;
 * - a leader's answer includes everything that was confirmed before the request;
 * - after the faults, a message that the pull consumer holds is in flight and named as the cause of a stuck queue;
 * - every message then reaches its final state in each group, and no queue is reported as stuck.
 */
import { diagnosesIn } from '../../src/client/admin/consumer-groups/group-diagnoses.ts'
import { messageStatus, type StatusReport } from '../../src/client/admin/messages/message-status.ts'
import { AdminConnection, GroupOffsets, type MessageContext, type ReceivedMessage } from '../../src/client/index.ts'
import type { MessageQueue } from '../../src/client/core/message-queue.ts'
import type { Popped } from '../../src/client/pop/pop-requests.ts'
import type { Producer } from '../../src/client/producer/producer.ts'
import { present } from '../../src/lib/assert.ts'
import type { GroupStatus } from '../../src/message/status.ts'
import { mayBeLost, mayBeUndone } from '../../src/tools/history/allowed-losses.ts'
import { Violation } from '../checkers/violation.ts'
import { bodyOf, idFor } from './bodies.ts'
import { FIRST_LEVEL } from './delayed.ts'
import type { Stored } from './driver.ts'
import { PopClient } from './pop-client.ts'
import { BODY_BYTES, type Workload, type WorkloadContext } from './workload.ts'

const topic = 'tracked'
const PULLING = 'tracked_pullers'
const POPPING = 'tracked_poppers'
const ABSENT = 'tracked_absentees'
const GROUPS = [PULLING, POPPING, ABSENT]
const WANTED_TAG = 'wanted'
const PROBE_PREFIX = 'probe'
const maxReconsumeTimes = 1
/** The pull consumer fails each message a number of times drawn from this list. */
const FAILURES = [0, 0, 0, 1, Infinity] as const
const INVISIBLE_MS = 1_500
const HOLD_MS = 400
const POPPERS = 2
const ASKERS = 3
const PAUSE_MS = 50
/** Most questions are about this many of the latest messages, whose states still change. */
const RECENT_MESSAGES = 12

type State = GroupStatus['state']

/** What the clients have done with a message. */
interface Truth {
  readonly id: string
  readonly isWanted: boolean
  readonly failures: number
  position?: { readonly queue: MessageQueue; readonly queueOffset: number }
  hasFailed?: true
  hasSucceeded?: true
  /** Until when the latest pop keeps it invisible, at least. */
  invisibleUntilMs?: number
  isAckRequested?: true
  /** An acknowledgement was confirmed within the invisible time. */
  isAckConfirmed?: true
  /** The groups for which a request after the faults has returned the final state. */
  readonly settled: Set<string>
  lastAnswer?: string
}

export const messageStatuses: Workload = {
  topics: [topic],
  idPrefix: 'ms',
  senders: 2,
  // A request to a node that has lost power ends only with its timeout.
  stallMs: 30_000,
  async start(run) {
    const { driver } = run
    for (const group of GROUPS) await driver.retry(() => driver.admin.createGroup(group))
    const tracker = run.own(new Tracker(run, await run.producer('tracked')))
    await run.consume({ topic, filter: WANTED_TAG, group: PULLING, maxReconsumeTimes }, (...delivery) =>
      tracker.handle(...delivery),
    )
    return { send: (id) => tracker.send(id), unfinished: () => tracker.unfinished, check: () => tracker.check() }
  },
}

/** The states that a group may be in at all, given what its consumer has done so far. */
function possibleStates(truth: Truth, group: string): readonly State[] {
  if (group === ABSENT) return ['waiting']
  if (!truth.isWanted) return ['waiting', 'filtered', 'committed']
  // The response to a pull or a pop may be lost, so a message can be in flight without having arrived.
  const states: State[] = ['waiting', 'inFlight']
  if (group === POPPING || truth.hasFailed) states.push('retrying')
  if (group === POPPING ? truth.isAckRequested : truth.hasSucceeded) states.push('consumed', 'committed')
  if (group === PULLING && truth.hasFailed && truth.failures > maxReconsumeTimes) states.push('deadLettered')
  return states
}

function finalStates({ isWanted, failures }: Truth, group: string): readonly State[] {
  if (group === ABSENT) return ['waiting']
  if (!isWanted) return ['filtered', 'committed']
  return group === PULLING && failures > maxReconsumeTimes ? ['deadLettered'] : ['consumed', 'committed']
}

const isCurrent = ({ stale, unavailable, isCutShort }: StatusReport): boolean =>
  stale.length === 0 && unavailable.length === 0 && !isCutShort

class Tracker {
  readonly #run: WorkloadContext
  readonly #producer: Producer
  readonly #connection: AdminConnection
  readonly #pops: PopClient
  readonly #truths = new Map<string, Truth>()
  /** The message IDs of the probes, which the pull consumer holds until `#released`. */
  readonly #held = new Set<string>()
  readonly #released = Promise.withResolvers<void>()
  /**
   * By id, the violations of answers that report a message as gone. They wait for the end of the run, because a node
   * stops serving a segment before it deletes the file, and only that deletion marks its messages as expired.
   */
  readonly #unlessExpired = new Map<string, () => void>()
  readonly #loops: readonly Promise<void>[]
  /** What the diagnosis of stuck queues has yet to report. */
  #awaited: 'a held message' | 'a released message' | undefined = 'a held message'
  #isClosed = false

  constructor(run: WorkloadContext, producer: Producer) {
    const { driver } = run
    this.#run = run
    this.#producer = producer
    this.#connection = new AdminConnection(driver.clientOptions())
    const options = { group: POPPING, topic, filter: WANTED_TAG, isOrdered: false, invisibleMs: INVISIBLE_MS }
    this.#pops = new PopClient(driver, options)
    const askers = Array.from({ length: ASKERS }, () => () => this.#askNext())
    const poppers = Array.from({ length: POPPERS }, () => () => this.#pop())
    this.#loops = [...poppers, ...askers, () => this.#diagnose()].map((step) => this.#repeat(step))
  }

  get unfinished(): readonly string[] {
    const { driver, setUp } = this.#run
    if (driver.skipsCheck('message status', mayBeUndone(driver.exemptions.losses ?? [], setUp))) return []
    const unsettled = this.#unsettled().map(({ id, lastAnswer }) => `the final status of ${id} (${lastAnswer})`)
    return this.#awaited === undefined ? unsettled : [`the diagnosis of ${this.#awaited}`]
  }

  check(): void {
    for (const [id, fail] of this.#unlessExpired) if (!this.#run.sends.isExpired(id)) fail()
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#released.resolve()
    this.#connection.close()
    await Promise.all(this.#loops)
  }

  async send(id: string): Promise<Stored> {
    const { random } = this.#run.driver
    const isProbe = id.startsWith(PROBE_PREFIX)
    const isWanted = isProbe || random.next() < 0.8
    const failures = isProbe ? 0 : (FAILURES[random.integer(0, FAILURES.length - 1)] ?? 0)
    const truth: Truth = { id, isWanted, failures, settled: new Set() }
    this.#truths.set(id, truth)
    // This counts as progress. `unfinished` accounts for the final states.
    this.#run.finish(id)
    const result = await this.#producer.send({
      topic,
      body: bodyOf(id),
      keys: [id],
      tag: isWanted ? WANTED_TAG : 'other',
    })
    truth.position = result
    return result
  }

  async handle(id: string, { messageId, reconsumeTimes }: ReceivedMessage, context: MessageContext): Promise<void> {
    const { driver } = this.#run
    const truth = this.#truthOf(id)
    if (id.startsWith(PROBE_PREFIX)) {
      this.#held.add(messageId)
      await this.#released.promise
    }
    await driver.sleep(driver.random.next() * HOLD_MS)
    if (reconsumeTimes >= truth.failures || this.#run.sends.isExpired(id)) {
      truth.hasSucceeded = true
      return
    }
    truth.hasFailed = true
    context.delayLevel = FIRST_LEVEL.delayLevel
    throw new Error('injected handler failure')
  }

  #truthOf(id: string): Truth {
    return present(this.#truths.get(id), `the record of ${id}`)
  }

  async #repeat(step: () => Promise<void>): Promise<void> {
    while (!this.#isClosed) {
      await this.#run.driver.sleep(PAUSE_MS)
      await step()
    }
  }

  async #pop(): Promise<void> {
    const requestedMs = this.#run.driver.nowMs()
    const popped = (await this.#pops.pop()) ?? []
    await Promise.all(popped.map((one) => this.#handlePopped(one, requestedMs + INVISIBLE_MS)))
  }

  /** `untilMs` is the earliest time at which the message may become visible again. */
  async #handlePopped(popped: Popped, untilMs: number): Promise<void> {
    const run = this.#run
    const { driver } = run
    const id = run.idOf(popped.message.body)
    if (id === undefined) return
    const truth = this.#truthOf(id)
    driver.note(`${id} is popped from ${popped.message.storedTopic}`)
    truth.invisibleUntilMs = Math.max(untilMs, truth.invisibleUntilMs ?? untilMs)
    if (!run.isStopped && driver.random.next() < 0.2) return
    await driver.sleep((driver.random.next() * HOLD_MS) / 4)
    truth.isAckRequested = true
    if (!(await this.#pops.acknowledge(popped)) || !this.#isBefore(id, untilMs)) return
    truth.isAckConfirmed = true
    driver.note(`the pop of ${id} is acknowledged`)
  }

  #isBefore(id: string, timeMs = -Infinity): boolean {
    // Brokers round times down to whole milliseconds.
    return (this.#run.judgedNowMs(id) ?? Infinity) + 1 < timeMs
  }

  /** A loss may take a retry or a dead letter of the message, and then it has no final state. */
  #unsettled(): Truth[] {
    const run = this.#run
    const { losses = [] } = run.driver.exemptions
    return run.sends.expected
      .map(({ id }) => this.#truthOf(id))
      .filter(({ id, settled }) => settled.size < GROUPS.length && !mayBeLost(losses, run.sinceSend(id)))
  }

  async #askNext(): Promise<void> {
    const { random } = this.#run.driver
    if (this.#run.isStopped) {
      const unsettled = this.#unsettled()
      for (let count = 0; count < RECENT_MESSAGES && unsettled.length > 0; count++) {
        for (const truth of unsettled.splice(random.integer(0, unsettled.length - 1), 1)) await this.#ask(truth)
      }
      return
    }
    const truths = [...this.#truths.values()].slice(random.next() < 0.7 ? -RECENT_MESSAGES : 0)
    const truth = truths[random.integer(0, truths.length - 1)]
    if (truth !== undefined) await this.#ask(truth)
  }

  /** Checks the answer for each group. Resolves with the state in the pull group, if a leader has reported one. */
  async #ask(truth: Truth): Promise<State | undefined> {
    const states = await Promise.all(GROUPS.map((group) => this.#askAbout(truth, group).catch(() => undefined)))
    return states[GROUPS.indexOf(PULLING)]
  }

  async #askAbout(truth: Truth, group: string): Promise<State | undefined> {
    const run = this.#run
    const { driver, sends, isStopped } = run
    const { id } = truth
    const wasSent = sends.all.get(id)?.acknowledgedMs !== undefined
    const wasCommitted = group === PULLING && (await this.#isCommitted(truth).catch(() => false))
    const before = { ...truth }
    const report = await messageStatus(this.#connection, { key: id, topic, group, maxCount: 2 })
    const [message] = report.messages
    const status = message?.groups[0]
    const state = status?.state
    const answer = `${id} is ${state ?? message?.stage ?? 'not found'} (${status?.reason ?? 'no reason'}) in ${group}`
    driver.note(isCurrent(report) ? answer : `${answer}, according to a stale answer`)
    if (sends.isExpired(id)) return undefined
    const period = run.sinceSend(id)
    const expect = (isTrue: boolean, fact: string): void => {
      if (isTrue) return
      const fail = (): void =>
        run.guardUnlessLost(period, () => {
          throw new Violation('status', `${answer}, although ${fact}`)
        })
      if (message?.stage === 'stored' && state !== 'expired') fail()
      else this.#unlessExpired.set(id, fail)
    }
    const isAmong = (states: readonly State[]): boolean =>
      state === undefined || state === 'unknown' || states.includes(state)

    const possible = possibleStates(truth, group)
    expect(isAmong(possible), `it can only be ${possible.join(' or ')}`)
    expect(report.messages.length <= 1, `it is listed ${report.messages.length} times`)
    if (!isCurrent(report)) return undefined
    const final = finalStates(truth, group)
    if (isStopped && state !== undefined && final.includes(state)) truth.settled.add(group)
    else truth.lastAnswer = answer
    // With async replication, an acknowledged message may not be committed yet.
    const isSendCommitted = wasSent && !driver.exemptions.wasReplicationAsync(period)
    if (isSendCommitted) expect(message?.stage === 'stored', 'its send was acknowledged')
    if (group === POPPING && before.isAckConfirmed) expect(isAmong(final), 'its acknowledgement was confirmed')
    if (group === POPPING && truth.invisibleUntilMs === before.invisibleUntilMs && !truth.isAckRequested) {
      expect(state === 'inFlight' || !this.#isBefore(id, truth.invisibleUntilMs), 'a consumer holds it')
    }
    // A delayed commit can move the offset back, so it must be past the message both before and after the request.
    if (wasCommitted && !truth.hasFailed && !isAmong(final)) {
      expect(!(await this.#isCommitted(truth)), 'the group has committed it')
    }
    return state
  }

  async #isCommitted({ position }: Truth): Promise<boolean> {
    if (position === undefined) return false
    // The query for a single offset would also return a commit that is not replicated yet.
    const { queue, queueOffset } = position
    const table = await new GroupOffsets(this.#connection).table(queue.brokerName)
    return (table.get(`${topic}@${PULLING}`)?.get(queue.queueId) ?? 0) > queueOffset
  }

  /** After the faults, sends probes until a held one is diagnosed. Then releases them, and waits for a clean report. */
  async #diagnose(): Promise<void> {
    const { driver, sends, isStopped } = this.#run
    if (!isStopped || this.#awaited === undefined) return
    const stuck = async () => {
      const broker = await this.#connection.brokerOf(driver.brokerName)
      const request = { groups: [PULLING], limitMs: HOLD_MS, isDetailed: true }
      const { groups } = await diagnosesIn(this.#connection, broker, request)
      return groups.flatMap(({ findings }) => findings).filter((finding) => finding.code === 'stuck')
    }
    if (this.#awaited === 'a released message') {
      if ((await stuck().catch(() => undefined))?.length === 0) this.#awaited = undefined
      return
    }
    const id = idFor(PROBE_PREFIX, this.#truths.size, BODY_BYTES)
    await sends.send(id, () => this.send(id))
    await driver.sleep(2 * HOLD_MS)
    const queues = (await stuck().catch(() => undefined)) ?? []
    const isNamed = queues.some(({ cause, messageId = '' }) => cause === 'held' && this.#held.has(messageId))
    if (!isNamed || (await this.#ask(this.#truthOf(id))) !== 'inFlight') return
    this.#awaited = 'a released message'
    this.#released.resolve()
  }
}
