/**
 * Long polling for pops and notifications (RocketMQ PopLongPollingService). Waiters are indexed by topic, so that a
 * message in the topic or its retry topic wakes them. A new message wakes one pop per group; a pop that leaves messages
 * in the queue wakes the next.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import type { MessageFilter } from '../api/shapes.ts'
import { parkCharged } from '../consume/long-polls.ts'
import type { Budget } from '../limits/ledger.ts'
import type { OwnerSource } from '../limits/owner.ts'

export interface Waiter {
  readonly topics: readonly string[]
  readonly group: string
  /** -1 matches any queue. */
  readonly queueId: number
  readonly deadlineMs: number
  /** When to resume even if no message arrives. The request may then wait again. */
  readonly retryAtMs?: number | undefined
  /** A notification consumes no messages, so the next waiter is woken too. */
  readonly isNotification?: boolean
  /** Runs the request again. It must not wait again if `mayWait` is false. */
  resume(mayWait: boolean): void
}

export interface PopHoldDeps {
  readonly clock: Clock
  readonly budget: Budget
  readonly options: { readonly maxWaitingPerGroup: number }
}

const SWEEP_PERIOD_MS = 250

export class PopHold {
  readonly #deps: PopHoldDeps
  /** By topic, then group. */
  readonly #byTopic = new Map<string, Map<string, Set<Waiter>>>()
  readonly #sweep: Timer

  constructor(deps: PopHoldDeps) {
    this.#deps = deps
    this.#sweep = deps.clock.every(SWEEP_PERIOD_MS, () => this.#expire())
  }

  /** Holds the request. Returns false if a limit on waiters is reached. */
  wait(waiter: Waiter, requester: OwnerSource, filter?: MessageFilter): boolean {
    const { budget, options } = this.#deps
    const held = this.#byTopic.get(waiter.topics[0] ?? '')?.get(waiter.group)?.size ?? 0
    if (held >= options.maxWaitingPerGroup) return false
    return parkCharged(budget, requester, filter, (release) => {
      const resume = (mayWait: boolean): void => {
        release()
        waiter.resume(mayWait)
      }
      const charged = { ...waiter, resume }
      for (const topic of waiter.topics) this.#groupOf(topic, waiter.group).add(charged)
      return true
    })
  }

  /** Number of the group's requests that are waiting on the queue. */
  count(topic: string, group: string, queueId: number): number {
    const all = [...(this.#byTopic.get(topic)?.get(group) ?? [])]
    return all.filter((waiter) => waiter.queueId === queueId).length
  }

  /** Wakes one matching waiter per group after messages have arrived. */
  arrived(topic: string, queueId: number): void {
    const groups = this.#byTopic.get(topic)
    if (groups === undefined) return
    for (const group of Array.from(groups.keys())) this.#wakeOne(topic, group, queueId)
  }

  /** Wakes one of the group's waiters, because messages may have become available. */
  wake(topic: string, group: string): void {
    this.#wakeOne(topic, group, -1)
  }

  /** Wakes all waiters after a leadership change or a topic deletion. */
  wakeAll(topic?: string): void {
    for (const name of topic === undefined ? Array.from(this.#byTopic.keys()) : [topic]) {
      for (const waiter of [...(this.#byTopic.get(name)?.values() ?? [])].flatMap((set) => [...set]))
        this.#run(waiter, true)
    }
  }

  close(): void {
    this.#sweep.cancel()
    this.#byTopic.clear()
  }

  #wakeOne(topic: string, group: string, queueId: number): void {
    const woken: Waiter[] = []
    for (const waiter of this.#byTopic.get(topic)?.get(group) ?? []) {
      // A waiter's queue id refers to its main topic, so any queue of a retry topic matches.
      const isAny = queueId < 0 || waiter.queueId < 0 || topic !== waiter.topics[0]
      if (!isAny && waiter.queueId !== queueId) continue
      woken.push(waiter)
      if (waiter.isNotification !== true) break
    }
    for (const waiter of woken) this.#run(waiter, true)
  }

  #expire(): void {
    const nowMs = this.#deps.clock.monotonicMs()
    const due = new Set<Waiter>()
    for (const groups of this.#byTopic.values()) {
      for (const set of groups.values()) {
        for (const waiter of set) {
          if (waiter.deadlineMs <= nowMs || (waiter.retryAtMs ?? Infinity) <= nowMs) due.add(waiter)
        }
      }
    }
    for (const waiter of due) this.#run(waiter, waiter.deadlineMs > nowMs)
  }

  #run(waiter: Waiter, mayWait: boolean): void {
    if (
      this.#byTopic
        .get(waiter.topics[0] ?? '')
        ?.get(waiter.group)
        ?.has(waiter) !== true
    )
      return
    for (const topic of waiter.topics) {
      const groups = this.#byTopic.get(topic)
      const set = groups?.get(waiter.group)
      set?.delete(waiter)
      if (set?.size === 0) groups?.delete(waiter.group)
      if (groups?.size === 0) this.#byTopic.delete(topic)
    }
    waiter.resume(mayWait)
  }

  #groupOf(topic: string, group: string): Set<Waiter> {
    let groups = this.#byTopic.get(topic)
    if (groups === undefined) this.#byTopic.set(topic, (groups = new Map()))
    let set = groups.get(group)
    if (set === undefined) groups.set(group, (set = new Set()))
    return set
  }
}
