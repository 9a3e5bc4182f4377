/**
 * On the leader: how many messages a push consumer may hold. A pop takes a round of replication, so a fast consumer
 * needs more than RocketMQ's 32 messages per round, while a slow one would only keep them from the other consumers of
 * its group.
 *
 * A consumer's window, the number of messages that it may hold, is the number that it has settled in about the last
 * half second. This is an estimate in memory, which decides only who gets a message.
 */
import { evictFairly } from '../../../lib/evict-oldest.ts'
import { FIXED_SIZES } from '../../../lib/fixed-sizes.ts'
import { EXTRA_POP_QUEUE_IDS, STOCK_POP_MESSAGES_MAX } from '../../../message/pop-limits.ts'
import type { ClientSession, RequestContext } from '../../foundation/api/context.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { DeliveryServices } from '../delivery/services.ts'
import type { PoppedBatch } from './popped-batches.ts'
import type { PopQueue } from './pop-queue.ts'

/** The unsettled messages that a consumer received in one period. */
interface Held {
  readonly consumer: PrefetchingConsumer
  count: number
  /** How many of them came from extra pops. */
  extraCount: number
}

/** Under these names, which no topic can have, pops wait for their consumer instead of for a message. */
export const CONSUMER_EVENT = 'pop consumer'
export const EXTRA_POP_EVENT = 'extra pop'

const WINDOW_MS = 500
/** Half of the default cache of the gRPC SDKs, which pause for a second when it is full. */
const WINDOW_MESSAGES_MAX = 512
/**
 * Messages that expire or are renewed are never reported as settled, so every message is forgotten after two such
 * periods.
 */
const HELD_PERIOD_MS = 60_000
/** A consumer whose pop has been answered is expected to send the next one within this time. */
export const NEXT_POP_MS = 250
/** A consumer yields to one that will have settled its messages this many times sooner. */
const FASTER_FACTOR = 4
/**
 * The default `popThresholdForQueue` of a Java push consumer, which pops no more while it holds more messages. It does
 * not renew those in its cache, so any more than that could expire there if its handler slows down. It applies the
 * threshold to each assigned queue id, so the broker applies it to their sum.
 */
const JAVA_POP_THRESHOLD = 96

const nothingHeld = (consumer: PrefetchingConsumer): Held => ({ consumer, count: 0, extraCount: 0 })

/** One connection that pops one topic for one group. */
export class PrefetchingConsumer {
  readonly key: string
  readonly subscription: string
  readonly owner: string
  /** Whether a pop of this consumer waits until the consumer has settled more messages. */
  isDeferred = false
  hasExtraPops = false
  /** The session of the unanswered pop, and until when the consumer counts as asking for messages. */
  polling: { readonly session?: Pick<ClientSession, 'closed'>; readonly untilMs: number } = { untilMs: 0 }
  #current = nothingHeld(this)
  #previous = nothingHeld(this)
  #period = 0
  /** The number of recently settled messages. It decays exponentially, with `WINDOW_MS` as the time constant. */
  #settled = 0
  #settledAtMs = 0

  constructor(key: string, subscription: string, owner: string) {
    this.key = key
    this.subscription = subscription
    this.owner = owner
  }

  /** How many more messages fit into the window, which is taken to be at least `windowMin`. May be negative. */
  room(nowMs: number, windowMin = 0): number {
    const window = Math.max(windowMin, Math.min(Math.floor(this.#settledBy(nowMs)), WINDOW_MESSAGES_MAX))
    return window - this.#heldCount(nowMs)
  }

  /**
   * Whether a pop must wait because of `JAVA_POP_THRESHOLD`. Without messages from extra pops, the client's own
   * threshold is enough for queue -1, and the application may have raised it.
   */
  isOverThreshold(nowMs: number, isExtra: boolean): boolean {
    const hasExtras = isExtra || this.heldAt(nowMs).extraCount + this.#previous.extraCount > 0
    return hasExtras && this.#heldCount(nowMs) > JAVA_POP_THRESHOLD
  }

  /** Whether this consumer is settling messages, and at its present rate will finish long before `other` does. */
  isFasterThan(other: PrefetchingConsumer, nowMs: number): boolean {
    const settled = this.#settledBy(nowMs)
    const otherSettled = other.#settledBy(nowMs)
    return settled >= 1 && FASTER_FACTOR * this.#heldCount(nowMs) * otherSettled < other.#heldCount(nowMs) * settled
  }

  heldAt(nowMs: number): Held {
    const period = Math.floor(nowMs / HELD_PERIOD_MS)
    if (period === this.#period) return this.#current
    this.#previous = period === this.#period + 1 ? this.#current : nothingHeld(this)
    this.#period = period
    this.#current = nothingHeld(this)
    return this.#current
  }

  settle(count: number, nowMs: number): void {
    this.#settled = this.#settledBy(nowMs) + count
    this.#settledAtMs = nowMs
  }

  #heldCount(nowMs: number): number {
    return this.heldAt(nowMs).count + this.#previous.count
  }

  #settledBy(nowMs: number): number {
    return this.#settled * Math.exp(Math.min(0, this.#settledAtMs - nowMs) / WINDOW_MS)
  }
}

export class Prefetch {
  readonly #deps: DeliveryServices
  /** The least recently used comes first. */
  readonly #consumers = new Map<string, PrefetchingConsumer>()
  /** By subscription: the consumers to which others may have to yield. */
  readonly #candidates = new Map<string, Set<PrefetchingConsumer>>()
  readonly #held = new WeakMap<PoppedBatch, { readonly held: Held; readonly isExtra: boolean }>()

  constructor(deps: DeliveryServices) {
    this.#deps = deps
  }

  consumerOf({ topic, group }: Omit<PopQueue, 'queueId'>, context: RequestContext): PrefetchingConsumer {
    const subscription = `${topic}@${group}`
    const key = `${subscription}@${context.session.remoteAddress}`
    const consumer = this.#consumers.get(key) ?? new PrefetchingConsumer(key, subscription, ownerOf(context))
    this.#consumers.delete(key)
    this.#consumers.set(key, consumer)
    for (const evicted of evictFairly(this.#consumers, FIXED_SIZES.popConsumers)) this.#dropCandidate(evicted)
    return consumer
  }

  /** The consumer has a pop that waits for messages until `deadlineMs`. */
  polling(consumer: PrefetchingConsumer, session: ClientSession, deadlineMs: number): void {
    consumer.polling = { session, untilMs: deadlineMs }
    this.#addCandidate(consumer)
  }

  /**
   * Counts the messages that a pop may take as held until the returned function is called, because the consumer's other
   * pops may be replicated in the same round.
   */
  reserve(consumer: PrefetchingConsumer, count: number, isExtra: boolean): () => void {
    const held = consumer.heldAt(this.#deps.clock.monotonicMs())
    add(held, count, isExtra)
    return () => add(held, -count, isExtra)
  }

  /** A pop has given the messages of these popped batches to the consumer. */
  delivered(consumer: PrefetchingConsumer, poppedBatches: readonly PoppedBatch[], isExtra: boolean): void {
    const nowMs = this.#deps.clock.monotonicMs()
    const held = consumer.heldAt(nowMs)
    for (const poppedBatch of poppedBatches) {
      add(held, poppedBatch.pending.size, isExtra)
      this.#held.set(poppedBatch, { held, isExtra })
    }
    consumer.polling = { untilMs: nowMs + NEXT_POP_MS }
  }

  /** The consumer that holds the popped batch has acknowledged or returned `count` of its messages. */
  settled(poppedBatch: PoppedBatch | undefined, count: number): void {
    const delivery = poppedBatch && this.#held.get(poppedBatch)
    if (delivery === undefined) return
    const { consumer } = delivery.held
    const nowMs = this.#deps.clock.monotonicMs()
    add(delivery.held, -count, delivery.isExtra)
    consumer.settle(count, nowMs)
    this.#addCandidate(consumer)
    if (!consumer.isDeferred) return
    if (consumer.hasExtraPops ? consumer.isOverThreshold(nowMs, false) : !hasRoom(consumer, nowMs)) return
    // There may be room for several pops. They are resumed until one has to wait again.
    this.wake(consumer, EXTRA_POP_QUEUE_IDS.length)
  }

  /**
   * Whether the consumer's window is full while another consumer of the same group and topic either is much faster, or
   * has room and is asking for messages. The fastest consumer never yields to a busy one, so the group makes progress.
   */
  shouldYield(consumer: PrefetchingConsumer): boolean {
    const nowMs = this.#deps.clock.monotonicMs()
    if (hasRoom(consumer, nowMs)) return false
    for (const other of this.#candidates.get(consumer.subscription) ?? []) {
      if (other === consumer) continue
      if (other.isFasterThan(consumer, nowMs)) return true
      const { session, untilMs } = other.polling
      if (untilMs > nowMs && session?.closed !== true && hasRoom(other, nowMs)) return true
      this.#dropCandidate(other)
    }
    return false
  }

  /** Resumes one ordinary pop and then up to `extraPopsMax` extra pops of those that wait for this consumer. */
  wake(consumer: PrefetchingConsumer, extraPopsMax: number): void {
    consumer.isDeferred = false
    this.#deps.polls.wake(CONSUMER_EVENT, consumer.key)
    for (let pops = 0; consumer.hasExtraPops && pops < extraPopsMax && !consumer.isDeferred; pops++) {
      this.#deps.polls.wake(EXTRA_POP_EVENT, consumer.key)
    }
  }

  #addCandidate(consumer: PrefetchingConsumer): void {
    if (this.#consumers.get(consumer.key) !== consumer) return
    this.#candidates.getOrInsertComputed(consumer.subscription, () => new Set()).add(consumer)
  }

  #dropCandidate(consumer: PrefetchingConsumer): void {
    const candidates = this.#candidates.get(consumer.subscription)
    candidates?.delete(consumer)
    if (candidates?.size === 0) this.#candidates.delete(consumer.subscription)
  }
}

function add(held: Held, count: number, isExtra: boolean): void {
  held.count = Math.max(0, held.count + count)
  if (isExtra) held.extraCount = Math.max(0, held.extraCount + count)
}

/** Even a consumer that has settled nothing may hold one ordinary pop. */
const hasRoom = (consumer: PrefetchingConsumer, nowMs: number): boolean =>
  consumer.room(nowMs, STOCK_POP_MESSAGES_MAX) > 0
