/**
 * Broker-side queue locks for ordered consumption (RocketMQ RebalanceImpl.lock, ProcessQueue). The broker's lease lasts
 * 60 s from the last renewal. The client trusts it for only 30 s from sending the request, so it stops well before
 * another member can start.
 *
 *      requested     renewed                     expires locally      expires on the broker
 *     ─────┴──────── 20 s ┴──────────────────────── 30 s ┴───────────────────────── 60 s ┴─────▶
 *           handlers run                                 │ delivery is suspended         │ the queue is lost
 */
import type { Clock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { STATIC_BROKER_NAME } from '../../message/topic-name.ts'
import { LockBatchRequestBody, LockBatchResponseBody } from '../../remoting/bodies/queue.ts'
import { RequestCode } from '../../remoting/codes.ts'
import { succeeded } from '../core/broker-client.ts'
import type { ClientCore } from '../core/client-core.ts'
import { queueKey, type MessageQueue } from '../core/message-queue.ts'
import { decodeResponse } from '../core/responses.ts'

export interface QueueLocksDeps {
  readonly core: Pick<ClientCore, 'options' | 'clientId' | 'closing' | 'invoke' | 'callLeader'>
  readonly group: string
  readonly timeoutMs: number
  /** Called when another member holds or may have held the lock, which invalidates the local offset. */
  onLost(queue: MessageQueue): void
  /** Called when a locally expired lock is renewed within the broker's lease. */
  onRegained(queue: MessageQueue): void
}

interface Lock {
  readonly queue: MessageQueue
  /** When the last successful lock request was sent. */
  requestedAt: Timestamp
}

interface Timestamp {
  readonly monotonicMs: number
  /** The monotonic clock may stop while the machine is suspended, but the broker's lease keeps running. */
  readonly wallMs: number
}

/** Renewal interval (ProcessQueue.REBALANCE_LOCK_INTERVAL). */
export const LOCK_RENEWAL_MS = 20_000
/** How long the client trusts a lock (ProcessQueue.REBALANCE_LOCK_MAX_LIVE_TIME). */
const TRUSTED_MS = 30_000
/** The broker's lease (RebalanceLockManager.REBALANCE_LOCK_MAX_LIVE_TIME). */
const LEASE_MS = 60_000

export class QueueLocks {
  readonly #deps: QueueLocksDeps
  readonly #clock: Clock
  readonly #locks = new Map<string, Lock>()
  /** Lost locks that the broker has granted again. They are released once their handlers have finished. */
  readonly #lost = new Map<string, Lock>()
  /** Lock requests in flight. */
  readonly #acquiring = new Set<Promise<unknown>>()
  #isRenewing = false

  constructor(deps: QueueLocksDeps) {
    this.#deps = deps
    this.#clock = deps.core.options.clock
  }

  /** Acquires a lock; returns false if another member holds it. Throws the errors of `ClientCore.callLeader`. */
  async acquire(queue: MessageQueue): Promise<boolean> {
    const acquiring = this.#acquire(queue)
    this.#acquiring.add(acquiring)
    try {
      return await acquiring
    } finally {
      this.#acquiring.delete(acquiring)
    }
  }

  /** Whether the lock is still valid locally. */
  isHeld(queue: MessageQueue): boolean {
    const lock = this.#locks.get(queueKey(queue))
    if (lock === undefined || this.#clock.monotonicMs() - lock.requestedAt.monotonicMs >= TRUSTED_MS) return false
    if (this.#clock.nowMs() - lock.requestedAt.wallMs < TRUSTED_MS) return true
    this.#renewSoon()
    return false
  }

  /** Wall-clock time of the last successful lock request; 0 if the lock is not held. */
  lastLockMs(queue: MessageQueue): number {
    return this.#locks.get(queueKey(queue))?.requestedAt.wallMs ?? 0
  }

  /** Renews all locks. Never rejects; failures are retried at the next renewal. */
  async renew(): Promise<void> {
    await Promise.all([...this.#byBroker([...this.#locks.values()])].map((locks) => this.#renewAt(locks)))
  }

  /** Releases locks. Never rejects; if the request fails, the lease expires instead. */
  async release(queues: readonly MessageQueue[]): Promise<void> {
    const held = queues.flatMap((queue) => this.#locks.get(queueKey(queue)) ?? this.#lost.get(queueKey(queue)) ?? [])
    for (const { queue } of held) for (const locks of [this.#locks, this.#lost]) locks.delete(queueKey(queue))
    await Promise.all([...this.#byBroker(held)].map((locks) => this.#unlock(locks.map(({ queue }) => queue))))
  }

  /** Waits for pending acquisitions first; a lock granted afterwards would block its queue for a full lease. */
  async releaseAll(isKept: (queue: MessageQueue) => boolean = () => false): Promise<void> {
    await Promise.allSettled(this.#acquiring)
    await this.release(
      [...this.#locks.values(), ...this.#lost.values()].flatMap(({ queue }) => (isKept(queue) ? [] : queue)),
    )
  }

  /** Renews immediately after a suspend, which also delays the renewal timer. */
  #renewSoon(): void {
    if (this.#isRenewing) return
    this.#isRenewing = true
    void this.renew().finally(() => {
      this.#isRenewing = false
    })
  }

  async #acquire(queue: MessageQueue): Promise<boolean> {
    const requestedAt = this.#now()
    if (!(await this.#lock([queue])).has(queueKey(queue))) return false
    this.#locks.set(queueKey(queue), { queue, requestedAt })
    return true
  }

  async #renewAt(locks: readonly Lock[]): Promise<void> {
    const requestedAt = this.#now()
    let held: ReadonlySet<string>
    try {
      held = await this.#lock(locks.map(({ queue }) => queue))
    } catch (error) {
      this.#deps.core.options.log.debug({ error: errorMessage(error) }, 'failed to renew queue locks')
      return
    }
    for (const lock of locks) {
      const key = queueKey(lock.queue)
      if (this.#locks.get(key) !== lock) continue
      // After the lease expires, another member may have held the lock, even if this renewal succeeds.
      const { monotonicMs, wallMs } = lock.requestedAt
      const hadExpired = Math.max(requestedAt.monotonicMs - monotonicMs, requestedAt.wallMs - wallMs) >= LEASE_MS
      if (held.has(key) && !hadExpired) {
        const hadLapsed = !this.isHeld(lock.queue)
        lock.requestedAt = requestedAt
        if (hadLapsed) this.#deps.onRegained(lock.queue)
        continue
      }
      if (held.has(key)) this.#lost.set(key, lock)
      this.#locks.delete(key)
      this.#deps.onLost(lock.queue)
    }
  }

  /** Locks queues of one broker group and returns the keys of those acquired. */
  async #lock(queues: readonly MessageQueue[]): Promise<ReadonlySet<string>> {
    const [queue] = queues
    if (queue === undefined) return new Set()
    const request = { code: RequestCode.LOCK_BATCH_MQ, body: this.#body(queues) }
    const { core, timeoutMs } = this.#deps
    const response = await core.callLeader(
      queue,
      async (address, options) => succeeded(await core.invoke(address, request, options)),
      { timeoutMs, signal: core.closing },
    )
    return new Set(decodeResponse(LockBatchResponseBody, response.body).lockOKMQSet.map(queueKey))
  }

  async #unlock(queues: readonly MessageQueue[]): Promise<void> {
    const [queue] = queues
    if (queue === undefined) return
    const request = { code: RequestCode.UNLOCK_BATCH_MQ, body: this.#body(queues) }
    const { core, timeoutMs } = this.#deps
    try {
      await core.callLeader(
        queue,
        async (address, options) => succeeded(await core.invoke(address, request, options)),
        { timeoutMs },
      )
    } catch (error) {
      core.options.log.debug({ queue, error: errorMessage(error) }, 'failed to unlock a queue')
    }
  }

  #body(queues: readonly MessageQueue[]): Buffer {
    const { core, group } = this.#deps
    return LockBatchRequestBody.encode({
      clientId: core.clientId,
      consumerGroup: group,
      mqSet: [...queues],
      onlyThisBroker: false,
    })
  }

  #byBroker(locks: readonly Lock[]): Iterable<Lock[]> {
    // Static queues share a name but not a home.
    const homeOf = ({ queue }: Lock): string =>
      queue.brokerName === STATIC_BROKER_NAME ? queueKey(queue) : queue.brokerName
    return Map.groupBy(locks, homeOf).values()
  }

  #now(): Timestamp {
    return { monotonicMs: this.#clock.monotonicMs(), wallMs: this.#clock.nowMs() }
  }
}
