/**
 * Bounds the memory of the names of logical queues. The leader charges each name to the owner of the topic whose
 * message created it, and rejects the sends that would create more than the owner's share. A name is released with its
 * last message.
 */
import type { MessagesDraft } from '../../../message/batch-draft.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { Budget } from '../../foundation/limits/ledger.ts'
import { arrivalMs, ownerOfTopic } from '../../foundation/limits/topic-charges.ts'
import type { TopicConfig } from '../../foundation/metadata/topics.ts'

export interface ListedSend {
  readonly topic: TopicConfig | undefined
  readonly draft: Pick<MessagesDraft, 'topic' | 'queueId'>
  readonly timerMs: number
  readonly names?: readonly string[] | undefined
}

/**
 * The account for the names whose topic has been deleted. A light message queue outlives the topic that created it if
 * it has messages of other topics, and deleting that topic must not free its name from the budget.
 */
const DELETED_TOPICS = 'deleted topics'

/** The names of a send count as pending for one or two of these periods, after which the index has them. */
const IN_FLIGHT_MS = 2_048

export class NameBudget {
  readonly #deps: Foundation
  /** Created on first use, so that only groups with logical queues report it. */
  #budget: Budget | undefined
  readonly #charged = new Map<string, { bytes: number; rows: number }>()
  /**
   * By topic: the bytes of the new names in admitted messages, by the time at which the index will have those names.
   */
  readonly #pending = new Map<string, Map<number, number>>()
  /** By topic: the bytes that the index held at the last `measure`. */
  #indexed = new Map<string, number>()

  constructor(deps: Foundation) {
    this.#deps = deps
  }

  /** Returns `BROKER_LIMIT_EXCEEDED`, or charges the sends. Messages for existing names are never refused. */
  admit(sends: readonly ListedSend[]): Error | undefined {
    const { store, clock, options } = this.#deps
    for (const { topic: config, draft, timerMs, names } of sends) {
      if (config === undefined || names === undefined) continue
      const topic = config.topicName
      const bytes = sumOf(new Set(names), (name) => store.logical.growth(topic, name))
      if (bytes === 0) continue
      if (this.#budget === undefined) this.measure()
      const owner = this.#ownerOf(topic)
      const refusal = this.#budget?.refusal(owner, bytes)
      if (refusal !== undefined) return refusal
      const untilMs =
        draft.topic === topic
          ? (Math.floor(clock.nowMs() / IN_FLIGHT_MS) + 2) * IN_FLIGHT_MS
          : arrivalMs(draft, timerMs, options.messageDelayLevel, clock.nowMs()) + IN_FLIGHT_MS
      const pending = this.#pending.get(topic) ?? new Map<number, number>()
      this.#pending.set(topic, pending.set(untilMs, (pending.get(untilMs) ?? 0) + bytes))
      this.#charge(owner, bytes, 0)
    }
    return undefined
  }

  /** Replaces all charges with what the index holds and what is pending. */
  measure(): void {
    const { store, ledger, clock, options } = this.#deps
    const budget = (this.#budget ??= ledger.budget({
      name: 'logicalQueues',
      size: { option: 'maxLogicalQueueBytes', maxBytes: () => options.maxLogicalQueueBytes },
      remedy: 'use fewer keys or light message queues, shorten the retention of their topics, or purge those',
    }))
    for (const [owner, { bytes, rows }] of this.#charged) budget.release(owner, bytes, rows)
    this.#charged.clear()
    const before = this.#indexed
    this.#indexed = new Map()
    for (const { topic, bytes, count } of store.logical.usage()) {
      this.#charge(this.#ownerOf(topic), bytes, count)
      this.#indexed.set(topic, bytes)
      this.#settle(topic, bytes - (before.get(topic) ?? 0))
    }
    for (const [topic, pending] of this.#pending) {
      for (const [untilMs, bytes] of pending) {
        if (untilMs < clock.nowMs()) pending.delete(untilMs)
        else this.#charge(this.#ownerOf(topic), bytes, 0)
      }
      if (pending.size === 0) this.#pending.delete(topic)
    }
  }

  forgetTopic(topic: string): void {
    this.#pending.delete(topic)
  }

  /**
   * Deducts the names that have reached the index from the pending ones. Otherwise they would count twice, and one
   * user's burst could exhaust the whole budget.
   */
  #settle(topic: string, grownBytes: number): void {
    const pending = this.#pending.get(topic)
    if (pending === undefined) return
    let left = grownBytes
    for (const [untilMs, bytes] of [...pending].sort(([a], [b]) => a - b)) {
      if (left <= 0) return
      pending.set(untilMs, Math.max(0, bytes - left))
      left -= bytes
    }
  }

  #ownerOf(topic: string): string {
    return this.#deps.topics.has(topic) ? ownerOfTopic(this.#deps, topic) : DELETED_TOPICS
  }

  #charge(owner: string, bytes: number, rows: number): void {
    const before = this.#charged.get(owner) ?? { bytes: 0, rows: 0 }
    this.#charged.set(owner, { bytes: before.bytes + bytes, rows: before.rows + rows })
    this.#budget?.charge(owner, bytes, rows)
  }
}
