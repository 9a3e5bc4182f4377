/**
 * Holds every request that waits for something to arrive (RocketMQ PullRequestHoldService, PopLongPollingService). A
 * poll is resumed at most once: when it is woken, when its time is up, after a change of leadership, or when its topic
 * is deleted.
 */
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { MessageFilter } from '../../foundation/api/shapes.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { BROKER_OWNER, ownerOf, type OwnerSource } from '../../foundation/limits/owner.ts'
import { POLL_BYTES } from '../../foundation/limits/registries.ts'
import { expressionBytes } from '../../foundation/sessions/subscription.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import { pace } from '../../../lib/pacing.ts'

interface Waiting {
  /** When the poll stops waiting. It is resumed at most 250 ms later. */
  readonly deadlineMs: number
  /** When to resume even if nothing arrives. */
  readonly retryAtMs?: number | undefined
  /** Runs the request again. It must not wait again if `mayWait` is false. */
  resume(mayWait: boolean): void
}

/** Waits for the message at `queueOffset`. All readers of a queue are woken. */
interface Reader extends Waiting {
  readonly topics: readonly [string]
  readonly queueId: number
  readonly queueOffset: number
  readonly group?: undefined
}

/**
 * Competes with the other polls of its group, so one of them is woken. If it leaves messages behind, it wakes the next.
 */
interface Competitor extends Waiting {
  /** The main topic, then retry topics. For an event other than a message, a name that no topic can have. */
  readonly topics: readonly string[]
  readonly group: string
  /** Of the main topic. By default, or if it is negative, any queue matches. */
  readonly queueId?: number
  /** The poll waits for nothing that a send can bring. */
  readonly isForEvents?: true
  /** The poll takes no messages, so the next poll of its group is woken too. */
  readonly isNotification?: boolean
}

export type LongPoll = Reader | Competitor

interface Held {
  readonly poll: LongPoll
  readonly dueMs: number
  readonly owner: string
  /** What the poll is charged to its owner's budget. 0 for a gateway's own poll (`wait`). */
  readonly bytes: number
  /** For a `Competitor`, the set of all held competitors of the same connection. */
  readonly siblings: Set<Held> | undefined
}

/** The polls of one topic. */
interface Polls {
  readonly readers: Map<number, Set<Held>>
  readonly competitors: Map<string, Set<Held>>
}

const SWEEP_PERIOD_MS = 250
/**
 * The cost of resuming a poll, which reads or responds, and parses its filter again. It is in the units of `pace`, per
 * `POLL_BYTES` that the poll is charged.
 */
const RESUME_UNITS = 20

/** The number of the sweep period that contains `timeMs`. */
const sweepOf = (timeMs: number): number => Math.floor(timeMs / SWEEP_PERIOD_MS)

const isForMessages = (poll: LongPoll): boolean => poll.group === undefined || poll.isForEvents !== true

export class LongPolls implements Lifecycle {
  readonly #deps: Foundation
  readonly #byTopic = new Map<string, Polls>()
  /** By the period in which they are due, so that a sweep does not scan thousands of idle polls. */
  readonly #bySweep = new Map<number, Set<Held>>()
  readonly #competitorsBySession = new WeakMap<object, Set<Held>>()
  readonly #task: PeriodicTask
  #readerCount = 0
  /** The polls that a message can wake. */
  #consumerCount = 0
  #hasMissed = false
  #isClosed = false

  constructor(deps: Foundation) {
    this.#deps = deps
    this.#task = deps.tasks.every({ name: 'long-poll-expiry', periodMs: SWEEP_PERIOD_MS }, () => this.#sweep())
  }

  get readerCount(): number {
    return this.#readerCount
  }

  /**
   * Called when a consumer has read all there is. Under async flush, the group then flushes every message at once,
   * for as long as a consumer waits or keeps asking.
   */
  missed(): void {
    this.#hasMissed = true
    this.#deps.replica.setAwaited(true)
  }

  /**
   * Holds a client's poll, and charges it to its owner so that one owner cannot keep the others from waiting. Returns
   * false, and holds nothing, if the owner has no room.
   */
  hold(poll: LongPoll, requester: OwnerSource, filter?: MessageFilter): boolean {
    const budget = this.#deps.budgets.longPolls
    const owner = ownerOf(requester)
    const bytes = POLL_BYTES + expressionBytes(filter?.type, filter?.expression ?? '')
    if (budget.refusal(owner, bytes) !== undefined) return false
    budget.charge(owner, bytes)
    const { session } = requester
    const siblings = poll.group === undefined ? undefined : (this.#competitorsBySession.get(session) ?? new Set())
    if (siblings !== undefined) this.#competitorsBySession.set(session, siblings)
    this.#add(poll, owner, bytes, siblings)
    return true
  }

  /**
   * Answers the waiting pops of a connection now. The protocol cannot cancel a pop, so a closing consumer could
   * otherwise disconnect while one takes messages, which would stay hidden for their whole visibility timeout.
   */
  endCompetitors(session: object): void {
    for (const held of Array.from(this.#competitorsBySession.get(session) ?? [])) this.#resume(held, false)
  }

  /** Resolves when a poll that a gateway makes for itself is resumed. Gateways have few, so they are not charged. */
  wait(poll: Omit<Reader, 'resume'> | Omit<Competitor, 'resume'>): Promise<void> {
    return new Promise((resolve) => this.#add({ resume: () => resolve(), ...poll }, BROKER_OWNER, 0))
  }

  /** The number of the group's polls on the topic, or on one `queueId` of it. */
  count(topic: string, group: string, queueId?: number): number {
    const held = this.#byTopic.get(topic)?.competitors.get(group)
    if (held === undefined || queueId === undefined) return held?.size ?? 0
    return [...held].filter(({ poll }) => poll.queueId === queueId).length
  }

  arrived(topic: string, queueId: number, next: number): void {
    const polls = this.#byTopic.get(topic)
    if (polls === undefined) return
    const woken: Held[] = []
    for (const held of polls.readers.get(queueId) ?? []) {
      if (held.poll.group === undefined && held.poll.queueOffset < next) woken.push(held)
    }
    for (const held of polls.competitors.values()) selectCompetitors(held, topic, queueId, woken)
    for (const held of woken) this.#resume(held, true)
  }

  /** Wakes one of the group's polls, and the notifications ahead of it, because there may be something for it. */
  wake(topic: string, group: string, queueId = -1): void {
    const woken: Held[] = []
    selectCompetitors(this.#byTopic.get(topic)?.competitors.get(group) ?? [], topic, queueId, woken)
    for (const held of woken) this.#resume(held, true)
  }

  /** Resumes the polls of a topic, or all polls. */
  wakeAll(topic?: string, mayWait = true): void {
    const polls = topic === undefined ? undefined : this.#byTopic.get(topic)
    const sets =
      topic === undefined
        ? this.#bySweep.values()
        : [...(polls?.readers.values() ?? []), ...(polls?.competitors.values() ?? [])]
    // A resumed poll may be held again, so this iterates over a copy.
    for (const held of Array.from(sets, (set) => [...set]).flat()) this.#resume(held, mayWait)
  }

  /**
   * Leaders and followers answer polls differently. This waits for the end of the turn, when every feature knows its
   * new role.
   */
  roleChanged(): void {
    this.#deps.clock.endOfTurn(() => this.wakeAll())
  }

  topicDeleted(topic: string): void {
    this.wakeAll(topic)
  }

  /** Resumes only the gateways' own polls. Those of clients are dropped with their connections. */
  close(): void {
    this.#isClosed = true
    this.#task.close()
    for (const held of Array.from(this.#bySweep.values(), (set) => [...set]).flat()) {
      if (this.#remove(held) && held.bytes === 0) held.poll.resume(false)
    }
  }

  #add(poll: LongPoll, owner: string, bytes: number, siblings?: Set<Held>): void {
    const held = { poll, dueMs: Math.min(poll.deadlineMs, poll.retryAtMs ?? Infinity), owner, bytes, siblings }
    siblings?.add(held)
    addTo(this.#bySweep, sweepOf(held.dueMs), held)
    if (poll.group === undefined) this.#readerCount++
    if (isForMessages(poll)) {
      this.#consumerCount++
      this.missed()
    }
    for (const topic of poll.topics) {
      const polls = this.#byTopic.getOrInsertComputed(topic, () => ({ readers: new Map(), competitors: new Map() }))
      if (poll.group === undefined) addTo(polls.readers, poll.queueId, held)
      else addTo(polls.competitors, poll.group, held)
    }
  }

  /** False if the poll is no longer held. */
  #remove(held: Held): boolean {
    const { poll, dueMs, owner, bytes } = held
    if (!deleteFrom(this.#bySweep, sweepOf(dueMs), held)) return false
    held.siblings?.delete(held)
    if (poll.group === undefined) this.#readerCount--
    if (isForMessages(poll)) this.#consumerCount--
    if (bytes > 0) this.#deps.budgets.longPolls.release(owner, bytes)
    for (const topic of poll.topics) {
      const polls = this.#byTopic.get(topic)
      if (polls === undefined) continue
      if (poll.group === undefined) deleteFrom(polls.readers, poll.queueId, held)
      else deleteFrom(polls.competitors, poll.group, held)
      if (polls.readers.size + polls.competitors.size === 0) this.#byTopic.delete(topic)
    }
    return true
  }

  #resume(held: Held, mayWait: boolean): void {
    if (!this.#remove(held)) return
    const { poll, owner, bytes } = held
    // One message can wake every poll. Gateways have few of their own, which need no pacing.
    const turn = bytes === 0 ? undefined : pace(this.#deps.clock, (RESUME_UNITS * bytes) / POLL_BYTES, owner)
    if (turn === undefined) return poll.resume(mayWait)
    const budget = this.#deps.budgets.longPolls
    budget.charge(owner, bytes)
    void turn.then(() => {
      budget.release(owner, bytes)
      if (!this.#isClosed) poll.resume(mayWait)
    })
  }

  #sweep(): void {
    this.#deps.replica.setAwaited(this.#hasMissed || this.#consumerCount > 0)
    this.#hasMissed = this.#consumerCount > 0
    const nowMs = this.#deps.clock.monotonicMs()
    const due: Held[] = []
    for (const [sweep, set] of this.#bySweep) {
      if (sweep <= sweepOf(nowMs)) for (const held of set) if (held.dueMs <= nowMs) due.push(held)
    }
    for (const held of due) this.#resume(held, held.poll.deadlineMs > nowMs)
  }
}

/**
 * Appends to `woken` the polls of one group that a message in the queue wakes. A negative `queueId` stands for any
 * queue.
 */
function selectCompetitors(group: Iterable<Held>, topic: string, queueId: number, woken: Held[]): void {
  for (const held of group) {
    const { poll } = held
    const wanted = poll.queueId ?? -1
    // A poll's queue id refers to its main topic, so any queue of a retry topic matches.
    if (queueId >= 0 && wanted >= 0 && wanted !== queueId && topic === poll.topics[0]) continue
    woken.push(held)
    if (poll.group === undefined || poll.isNotification !== true) return
  }
}

function addTo<Key>(sets: Map<Key, Set<Held>>, key: Key, held: Held): void {
  const set = sets.get(key)
  if (set === undefined) sets.set(key, new Set<Held>().add(held))
  else set.add(held)
}

function deleteFrom<Key>(sets: Map<Key, Set<Held>>, key: Key, held: Held): boolean {
  const set = sets.get(key)
  if (set?.delete(held) !== true) return false
  if (set.size === 0) sets.delete(key)
  return true
}
