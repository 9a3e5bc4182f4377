/**
 * An ordered consumer group that runs beside a load and records its deliveries and committed offsets. A second member
 * joins and leaves repeatedly, so that faults meet rebalances.
 */
import { AdminConnection } from '../../client/admin/base/connection.ts'
import { maxOffset, queryOffset, succeeded } from '../../client/core/broker-client.ts'
import { queueKey } from '../../client/core/message-queue.ts'
import { leaderOf, type TopicRoute } from '../../client/core/topic-route.ts'
import { type MessageQueue, PushConsumer } from '../../client/index.ts'
import { type Clock, sleep, type Timer } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { silentLog } from '../../lib/log.ts'
import { LockBatchRequestBody } from '../../remoting/bodies/queue.ts'
import { RequestCode } from '../../remoting/codes.ts'
import type { HistoryChecker } from '../history/checker.ts'
import type { HistoryEvent, MessageId } from '../history/events.ts'
import type { ClusterDeps } from './topic-follower.ts'
import { messageKey, type Workload } from './workload.ts'

export interface LiveGroupDeps extends ClusterDeps {
  readonly topic: string
  readonly group: string
  readonly workload: Pick<Workload, 'delivered'>
  readonly history: { append(event: HistoryEvent): void }
}

interface Member {
  readonly consumer: PushConsumer
  /** queue → the queueOffset that was handled last, and when. */
  readonly handled: Map<string, { readonly queueOffset: number; readonly atMs: number }>
}

const TICK_MS = 1_000
const TICKS_PER_REBALANCE = 3
const POLL_INTERVAL_MS = 50

export class LiveGroup {
  readonly #deps: LiveGroupDeps
  readonly #connection: AdminConnection
  readonly #first: Member
  readonly #timer: Timer
  /** queue → the queueOffset after the last message that any member has handled. */
  readonly #reached = new Map<string, number>()
  #second: Member | undefined
  /** The client id of the member that left last. */
  #departed: string | undefined
  #ticking: Promise<void> | undefined
  #ticks = 0
  #isRebalancing = true
  #lastError: string | undefined

  /** Must be created before the first send. */
  constructor(deps: LiveGroupDeps) {
    const { clock, access, group, history } = deps
    this.#deps = deps
    this.#connection = new AdminConnection({ ...access, clock, log: silentLog })
    history.append({ type: 'subscribed', atMs: clock.monotonicMs(), group, from: 'first', order: 'queue' })
    this.#first = this.#join()
    this.#timer = clock.every(TICK_MS, () => {
      this.#ticking ??= this.#tick()
        .catch((error: unknown) => {
          this.#noteError(error)
          // Forget what was handled: during an outage, a queue may be revoked before its offset is committed.
          this.#first.handled.clear()
        })
        .finally(() => {
          this.#ticking = undefined
        })
    })
  }

  /** Explains a group that receives nothing, because consumers retry failures without reporting them. */
  get lastError(): string | undefined {
    return this.#lastError
  }

  /** Resolves when the group has consumed what the topic holds now, or after `timeoutMs`. */
  async catchUp(timeoutMs: number, signal: AbortSignal): Promise<void> {
    const { clock, topic } = this.#deps
    const deadlineMs = clock.monotonicMs() + timeoutMs
    try {
      const route = await this.#connection.requireRoute(topic)
      for (const queue of route.readQueues) {
        const end = await maxOffset(this.#connection.invoke, addressOf(route, queue), queue)
        while ((this.#reached.get(queueKey(queue)) ?? 0) < end) {
          if (clock.monotonicMs() >= deadlineMs) return
          await sleep(clock, POLL_INTERVAL_MS, signal)
        }
      }
    } catch (error) {
      this.#noteError(error)
    }
  }

  /**
   * Ends with the first member alone, so that rebalances do not delay catching up. That member can also take back a
   * queue whose unlock a fault has lost, for which the second one would have to wait until the lock expires.
   */
  stopRebalancing(): void {
    this.#isRebalancing = false
  }

  /** Appends nothing to the history after it resolves. */
  async close(): Promise<void> {
    this.#timer.cancel()
    this.#connection.close()
    const members = [this.#first, this.#second].map(async (member) => member?.consumer.close())
    await Promise.allSettled([...members, this.#ticking])
  }

  readonly #noteError = (error: unknown): void => {
    this.#lastError = errorMessage(error)
  }

  #join(): Member {
    const { clock, access, topic, group, workload } = this.#deps
    const warn = (fields: object, message: string): void => this.#noteError(`${message} ${JSON.stringify(fields)}`)
    const log = { ...silentLog, warn, error: warn }
    const options = { ...access, clock, log, group, ordered: true, rebalanceIntervalMs: TICK_MS }
    const consumer = new PushConsumer({ ...options, from: 'first' }).subscribe(topic)
    const handled: Member['handled'] = new Map()
    consumer
      .run((message) => {
        workload.delivered(group, message)
        handled.set(queueKey(message), { queueOffset: message.queueOffset, atMs: clock.monotonicMs() })
        this.#reached.set(queueKey(message), message.queueOffset + 1)
      })
      .catch(this.#noteError)
    return { consumer, handled }
  }

  async #tick(): Promise<void> {
    const isDue = this.#isRebalancing && ++this.#ticks % TICKS_PER_REBALANCE === 0
    const leaving = isDue || !this.#isRebalancing ? this.#second : undefined
    if (isDue) this.#second ??= this.#join()
    await this.#checkOffsets()
    if (this.#departed !== undefined) await this.#unlockFor(this.#departed)
    // The member leaves only now that the brokers have responded. If it left during an outage, its queue locks would
    // stay held for a minute.
    if (leaving === undefined) return
    this.#second = undefined
    this.#departed = leaving.consumer.clientId
    await leaving.consumer.close()
  }

  /** Repeats the unlock of a member that has left. If a fault has lost it, its queues would wait for a minute. */
  async #unlockFor(clientId: string): Promise<void> {
    const route = await this.#connection.requireRoute(this.#deps.topic)
    for (const address of new Set(route.readQueues.map((queue) => addressOf(route, queue)))) {
      const mqSet = route.readQueues.filter((queue) => addressOf(route, queue) === address)
      const body = LockBatchRequestBody.encode({
        clientId,
        consumerGroup: this.#deps.group,
        mqSet,
        onlyThisBroker: false,
      })
      succeeded(await this.#connection.invoke(address, { code: RequestCode.UNLOCK_BATCH_MQ, body }))
    }
  }

  /** A leader also reports offsets that it has not replicated yet, so only an acknowledged commit must survive. */
  async #checkOffsets(): Promise<void> {
    const { clock, topic, group, history } = this.#deps
    const record = (queue: string, queueOffset: number, reachedMs?: number): void =>
      history.append({
        type: 'committed',
        atMs: clock.monotonicMs(),
        group,
        queue,
        queueOffset,
        ...(reachedMs === undefined ? { isProvisional: true } : { reachedMs }),
        mayBeUnflushed: true,
      })
    const route = await this.#connection.requireRoute(topic)
    for (const queue of route.readQueues) {
      const address = addressOf(route, queue)
      record(queueKey(queue), (await queryOffset(this.#connection.invoke, address, { group, queue })) ?? 0)
    }
    const { consumer, handled } = this.#first
    const before = new Map(handled)
    handled.clear()
    await consumer.commit()
    for (const queue of consumer.assigned.map(queueKey)) {
      const last = before.get(queue)
      // A queue that was lost and assigned again in the meantime restarts at its stored offset.
      if (last !== undefined && (handled.get(queue)?.queueOffset ?? Infinity) >= last.queueOffset) {
        record(queue, last.queueOffset, last.atMs)
      }
    }
  }
}

function addressOf({ brokers }: TopicRoute, { brokerName }: MessageQueue): string {
  const address = leaderOf(brokers.get(brokerName))
  if (address === undefined) throw new Error(`${brokerName} has no leader`)
  return address
}

/**
 * Resolves when each of `groups` has received every acknowledged message except the `lost` ones, or when no group has
 * received a new message for `idleTimeoutMs`.
 */
export async function waitUntilDrained(deps: {
  readonly clock: Clock
  readonly checker: Pick<HistoryChecker, 'backlog' | 'totals'>
  readonly groups: readonly string[]
  readonly lost: readonly MessageId[]
  readonly idleTimeoutMs: number
  readonly signal?: AbortSignal
}): Promise<void> {
  const { clock, checker, groups, idleTimeoutMs, signal } = deps
  const lost = new Set(deps.lost.map(messageKey))
  const isBehind = (group: string): boolean => {
    for (const message of checker.backlog(group)) if (!lost.has(messageKey(message))) return true
    return false
  }
  let delivered = checker.totals.delivered
  let progressMs = clock.monotonicMs()
  while (groups.some(isBehind) && clock.monotonicMs() - progressMs <= idleTimeoutMs) {
    await sleep(clock, POLL_INTERVAL_MS, signal)
    if (checker.totals.delivered > delivered) {
      delivered = checker.totals.delivered
      progressMs = clock.monotonicMs()
    }
  }
}
