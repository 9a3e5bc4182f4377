/**
 * Counts the delayed, timer and half messages that are bound for each topic with a limit that rejects sends. They
 * cannot be refused when they arrive, so they take their room when they are sent.
 *
 * Every node counts them as it applies entries, so a new leader has nothing to read. It reads the pending messages only
 * after it has started or installed a snapshot, and when another topic gets such a limit.
 */
import { deliveredBytes, realDestination } from '../../../message/real-destination.ts'
import { decodeRecord, type StoredMessage } from '../../../message/record.ts'
import { SystemTopic } from '../../../message/topic-name.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { Command } from '../../foundation/common/ports.ts'
import type { Scope } from '../../foundation/common/scopes.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import { delayQueueId } from '../../messaging/schedule/delay-levels.ts'
import { delayCommands } from '../../messaging/schedule/delay-offsets.ts'
import { pendingMessages } from '../../messaging/schedule/pending-records.ts'
import { timerCommands } from '../../messaging/schedule/timer-removals.ts'
import { halfMessageCommands } from '../../messaging/transaction/pending-half-messages.ts'
import type { LimitBase } from './contents.ts'

export type PendingCountsDeps = Omit<LimitBase, 'contents'>

export interface Amount {
  messages: number
  bytes: number
}

interface Account extends Amount {
  /** The messages that are remembered one by one. */
  remembered: number
}

const PERIOD_MS = 1_000
/**
 * The most pending messages that are remembered one by one, in about 100 bytes each. That is needed because the entry
 * that ends a message does not name its topic. Beyond this limit, a message is remembered only if its topic has fewer
 * than `REMEMBERED_PER_TOPIC_MIN`. Any other keeps counting after it has ended, until all pending messages are read
 * again.
 */
const REMEMBERED_MAX = 500_000
const REMEMBERED_PER_TOPIC_MIN = 10_000
/**
 * The pause before the pending messages are read again: `factor` times as long as the last read took, and at least
 * `ms`.
 */
const PAUSE = { ms: 10_000, factor: 20 }
const NONE: Readonly<Amount> = { messages: 0, bytes: 0 }

/** The sources of pending messages, apart from the delay levels, which are identified by their queue ids. */
const TIMERS = -1
const HALF_MESSAGES = -2

/**
 * Identifies a pending message as the command that ends it does: a timer by its CommitLog offset, and any other by its
 * queue offset.
 */
function positionOf({ topic, queueId, queueOffset, offset }: StoredMessage): readonly [source: number, key: number] {
  if (topic === SystemTopic.timer) return [TIMERS, offset]
  return [topic === SystemTopic.schedule ? queueId : HALF_MESSAGES, queueOffset]
}

class Tally {
  /** See `StateMachine.epoch`. */
  readonly epoch: number
  /**
   * The topics whose pending messages are all counted. For any other topic, only the messages after the entry that gave
   * it a limit are.
   */
  readonly topics: Set<string>
  readonly accounts = new Map<string, Account>()
  /** Whether a message that is not remembered may have ended. */
  isOverstated = false
  readonly #messages = new Map<number, Map<number, { readonly account: Account; readonly bytes: number }>>()
  /** The next queue offset to deliver, by delay level. */
  readonly #heads: Map<number, number>
  #remembered = 0
  #hasOverflowed = false

  constructor(epoch: number, topics: Iterable<string>, heads: Map<number, number>) {
    this.epoch = epoch
    this.topics = new Set(topics)
    this.#heads = heads
  }

  add(topic: string, message: StoredMessage): void {
    const [source, key] = positionOf(message)
    const bytes = deliveredBytes(message.size, topic)
    const account = this.accounts.getOrInsertComputed(topic, () => ({ messages: 0, bytes: 0, remembered: 0 }))
    account.messages++
    account.bytes += bytes
    if (this.#remembered >= REMEMBERED_MAX && account.remembered >= REMEMBERED_PER_TOPIC_MIN) {
      this.#hasOverflowed = true
      return
    }
    this.#messages.set(source, (this.#messages.get(source) ?? new Map()).set(key, { account, bytes }))
    account.remembered++
    this.#remembered++
  }

  applied(command: Command): void {
    for (const [, offset] of timerCommands.remove.argsOf(command)?.timers ?? []) this.#end(TIMERS, offset)
    for (const queueOffset of halfMessageCommands.end.argsOf(command)?.queueOffsets ?? []) {
      this.#end(HALF_MESSAGES, queueOffset)
    }
    const advanced = delayCommands.advance.argsOf(command)
    if (advanced !== undefined) {
      const { level, nextQueueOffset: next } = advanced
      // Iterate over the remembered messages if they are fewer than the range. The range can be huge, because a
      // migrated delay level may start far above 0.
      const head = this.#heads.get(level) ?? 0
      const messages = this.#messages.get(delayQueueId(level))
      const keys = next > head + (messages?.size ?? 0) ? (messages?.keys() ?? []) : range(head, next)
      for (const key of keys) if (key < next) this.#end(delayQueueId(level), key)
      this.#heads.set(level, next)
      this.isOverstated ||= this.#hasOverflowed
    }
  }

  #end(source: number, key: number): void {
    const messages = this.#messages.get(source)
    const message = messages?.get(key)
    if (message === undefined) {
      this.isOverstated ||= this.#hasOverflowed
      return
    }
    messages?.delete(key)
    message.account.messages--
    message.account.bytes -= message.bytes
    message.account.remembered--
    this.#remembered--
  }
}

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, n) => from + n)

export class PendingCounts implements Lifecycle {
  readonly #deps: PendingCountsDeps
  readonly #scope: Scope
  readonly #task: PeriodicTask
  #current: Tally | undefined
  /** Replaces `#current` once the earlier messages have been read. */
  #next: Tally | undefined
  #counting: Promise<void> | undefined
  #pausedUntilMs = 0
  /** The version of the topics and the epoch for which `#topics` was listed. */
  #listed = ''
  #topics: readonly string[] = []
  /** The last epoch in which no topic had such a limit. */
  #idleEpoch: number | undefined

  constructor(deps: PendingCountsDeps) {
    this.#deps = deps
    this.#scope = deps.floors.scopeOf('rejects')
    const spec = { name: 'pending-message-counts', periodMs: PERIOD_MS, startsStopped: true }
    this.#task = deps.tasks.every({ ...spec, isDue: () => this.#isDue() }, () => this.#count())
  }

  /** An upper bound of what the topic's pending messages will add to it. Undefined until they have been counted. */
  of(topic: string): Readonly<Amount> | undefined {
    const tally = this.#valid(this.#current)
    return tally && (tally.accounts.get(topic) ?? NONE)
  }

  /** Resolves once `of` is defined, unless a snapshot is being installed. Rejects if the messages cannot be read. */
  async whenCounted(): Promise<void> {
    this.#list()
    if (this.#valid(this.#current) === undefined) await this.#count()
  }

  start(): void {
    this.#list()
  }

  applied(command: Command): void {
    if (this.#topics.length > 0) for (const tally of this.#tallies()) tally.applied(command)
    this.#list()
  }

  #valid(tally: Tally | undefined): Tally | undefined {
    return tally?.epoch === this.#deps.machine.epoch ? tally : undefined
  }

  #tallies(): Tally[] {
    return [this.#current, this.#next].flatMap((tally) => this.#valid(tally) ?? [])
  }

  /**
   * Lists the topics whose limits reject sends, and starts or stops the counting. A group without such topics has no
   * timer, and decodes no pending message.
   */
  #list(): void {
    const { topics, floors, machine, store, delayOffsets } = this.#deps
    const { epoch } = machine
    const listed = `${topics.version.counter} ${epoch}`
    if (epoch === undefined || listed === this.#listed) return
    this.#listed = listed
    this.#topics = floors.topicsThat('rejects')
    for (const tally of this.#tallies()) {
      for (const topic of tally.topics) if (!this.#scope(topic)) tally.topics.delete(topic)
    }
    if (this.#topics.length === 0) {
      this.#current = undefined
      this.#next = undefined
      store.onPending = undefined
      this.#idleEpoch = epoch
      return this.#task.stop()
    }
    // The first such limit has just been set. Start with an empty tally, so that sends need not wait while the older
    // pending messages are read.
    if (this.#idleEpoch === epoch) this.#current ??= new Tally(epoch, [], delayOffsets.all())
    store.onPending = (record) => this.#add(this.#tallies(), decodeRecord(record, 0, false))
    this.#task.start()
    if (this.#isDue()) void this.#task.run()
  }

  #add(tallies: readonly Tally[], message: StoredMessage): void {
    const topic = realDestination(message)?.topic
    if (topic !== undefined && this.#scope(topic)) for (const tally of tallies) tally.add(topic, message)
  }

  #isDue(): boolean {
    const tally = this.#valid(this.#current)
    if (tally === undefined || this.#topics.some((topic) => !tally.topics.has(topic))) return true
    return tally.isOverstated && this.#deps.clock.monotonicMs() >= this.#pausedUntilMs
  }

  #count(): Promise<void> {
    return (this.#counting ??= this.#read().finally(() => {
      this.#counting = undefined
    }))
  }

  async #read(): Promise<void> {
    const { machine, floors, store, timerIndex, halfMessages, delayOffsets, clock } = this.#deps
    if (machine.epoch === undefined) return
    const tally = new Tally(machine.epoch, floors.topicsThat('rejects'), delayOffsets.all())
    this.#next = tally
    const isWanted = (): boolean => this.#task.isActive && this.#valid(this.#next) === tally
    const startMs = clock.monotonicMs()
    using removed = timerIndex.watch()
    const isPending = ([source, key]: ReturnType<typeof positionOf>): boolean => {
      if (source === TIMERS) return !removed.has(key)
      return source === HALF_MESSAGES ? halfMessages.isPending(key) : key >= delayOffsets.get(source + 1)
    }
    try {
      for await (const message of pendingMessages(this.#deps, store.endOffset)) {
        if (!isWanted()) return
        if (isPending(positionOf(message))) this.#add([tally], message)
      }
      if (isWanted()) this.#current = tally
      this.#pausedUntilMs = clock.monotonicMs() + Math.max(PAUSE.ms, PAUSE.factor * (clock.monotonicMs() - startMs))
    } finally {
      this.#next = undefined
    }
  }
}
