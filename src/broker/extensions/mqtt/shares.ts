/**
 * On the leader: assigns the messages of each shared subscription (a *share*) to its connected members, round-robin
 * (MQTT 5 §4.8.2).
 */
import { nextTurn } from '../../../lib/clock.ts'
import { forEachPaced, pace } from '../../../lib/pacing.ts'
import type { MqttQueue, MqttBase } from './queue.ts'
import { MqttRecord, recordsIn } from './records.ts'
import type { Sequencer } from './sequencer.ts'
import type { Change, Session, Share } from './table.ts'
import { filterOfShare, matches, matchUnits, plainFilter } from './topics.ts'
import type { Task } from '../../foundation/tasks/task.ts'

export interface ShareDispatcherDeps extends MqttBase {
  readonly queue: MqttQueue
  readonly sequencer: Sequencer
  /** Whether the term lasts, and this group holds the MQTT state. */
  readonly isActive: () => boolean
}

interface Progress {
  /** No message from the share's cursor up to this queue offset matches. */
  scanned: number
  turn: number
  isRunning: boolean
  /** Something may have changed since the current step began. */
  isStale: boolean
}

interface Heading {
  readonly queueOffset: number
  readonly topic: string
}

function headingOf(record: Buffer): Heading {
  const { queueOffset, topic = '' } = new MqttRecord(record)
  return { queueOffset, topic }
}

interface Topics {
  readonly topics: readonly Heading[]
  readonly next: number
}

/**
 * The maximum number of messages that are assigned to a member and not yet sent to it. A slow member delays no more
 * than these.
 */
const ASSIGNMENTS_MAX = 64
/**
 * Limits the size of an `assign` change, which repeats the client id for each message. A client id may have 65,535
 * bytes.
 */
const CHANGE_BYTES = 65_536
const assignmentBytes = ({ clientId }: Session): number => 32 + clientId.length
/** The cursor of a share without matching messages is stored at this interval, which bounds a new leader's scan. */
const CURSOR_LAG_MAX = 10_000
/** The cost of starting a share, in the units of `pace`. */
const START_UNITS = 5
const SCAN_COUNT = 512
const CACHE_BYTES = 1 << 20
/** The cost of a cache entry in addition to its topic. */
const TOPIC_BYTES = 256

export class ShareDispatcher {
  readonly #deps: ShareDispatcherDeps
  readonly #task: Task
  /** Keyed by the member set, which lives as long as its share. */
  #progress = new WeakMap<ReadonlySet<Session>, Progress>()
  /** Recent topics by queue offset, so that a message is decoded once for all shares. */
  readonly #topics = new Map<number, Heading>()
  #cacheBytes = 0
  #dispatch: 'idle' | 'running' | 'repeat' = 'idle'
  #lastRead: Promise<unknown> = Promise.resolve()

  constructor(deps: ShareDispatcherDeps) {
    this.#deps = deps
    this.#task = deps.tasks.define({ name: 'mqtt-shared-subscriptions' })
  }

  /** Called when the MQTT state has moved to or from this group. */
  reset(): void {
    this.#progress = new WeakMap()
    this.#clearCache()
  }

  /** Starts the shares that have messages and a member with capacity. */
  dispatch(): void {
    const { table, isActive, clock } = this.#deps
    if (table.members.size === 0) return this.#clearCache()
    if (!isActive()) return
    if (this.#dispatch !== 'idle') {
      this.#dispatch = 'repeat'
      return
    }
    this.#dispatch = 'running'
    void forEachPaced(clock, table.members, ([key, members]) => this.#start(key, members), START_UNITS).finally(() => {
      const isRepeated = this.#dispatch === 'repeat'
      this.#dispatch = 'idle'
      if (isRepeated) this.dispatch()
    })
  }

  #start(key: string, members: ReadonlySet<Session>): void {
    const progress = this.#progress.get(members) ?? { scanned: 0, turn: 0, isRunning: false, isStale: false }
    progress.isStale = true
    if (progress.isRunning) return
    this.#progress.set(members, progress)
    // A failed read or proposal is retried by the next periodic call.
    this.#run(key, members, progress).then(
      () => this.#task.succeeded(key),
      (error: unknown) => this.#task.failed(error, key),
    )
  }

  async #run(key: string, members: ReadonlySet<Session>, progress: Progress): Promise<void> {
    progress.isRunning = true
    try {
      while (progress.isStale) {
        progress.isStale = false
        if (await this.#step(key, members, progress)) progress.isStale = true
      }
    } finally {
      progress.isRunning = false
    }
  }

  /** Assigns the next messages. Returns false if there was nothing to do. */
  async #step(key: string, members: ReadonlySet<Session>, progress: Progress): Promise<boolean> {
    const { table, queue, sequencer, isActive, clock } = this.#deps
    const share = table.shares.get(key)
    if (!isActive() || table.members.get(key) !== members || share === undefined) return false
    const scanned = scannedIn(share, progress)
    if (share.returned.length === 0 && scanned >= queue.end) return false
    const slots = slotsOf(members, progress.turn)
    if (slots.length === 0) return false
    const topics = await this.#topicsFrom(scanned, plainFilter(filterOfShare(key)), slots.length)
    const change = this.#plan(key, share, slots, progress, topics)
    if (change === undefined) {
      if (scannedIn(share, progress) === scanned) return false
      await nextTurn(clock)
      return true
    }
    await new Promise<void>((resolve, reject) => {
      const done = (error: Error | undefined): void => (error === undefined ? resolve() : reject(error))
      sequencer.submit({
        clientId: undefined,
        bytes: slots.reduce((sum, member) => sum + assignmentBytes(member), key.length),
        plan: ({ changes }) => changes.push(change),
        done,
      })
    })
    return true
  }

  #plan(
    key: string,
    share: Share,
    slots: readonly Session[],
    progress: Progress,
    { topics, next }: Topics,
  ): Change | undefined {
    const free = [...slots]
    const messages: (readonly [clientId: string, queueOffset: number])[] = []
    const assign = (queueOffset: number, bytes: number): boolean => {
      const at = free.findIndex(({ packetBytesMax }) => packetBytesMax >= bytes)
      return at >= 0 && messages.push([free.splice(at, 1)[0]?.clientId ?? '', queueOffset]) > 0
    }
    // A returned message waits for a member whose packet size limit allows it. If no such member is connected, the
    // message is assigned to a member that will discard it.
    const bytesMax = share.returned.length === 0 ? 0 : this.#deps.table.packetBytesMaxOf(key)
    const isBlocked = !share.returned.every(([queueOffset, bytes]) => assign(queueOffset, Math.min(bytes, bytesMax)))
    const filter = plainFilter(filterOfShare(key))
    let end = next
    for (const { queueOffset, topic } of topics) {
      if (topic === '' || !matches(filter, topic)) continue
      if (isBlocked || !assign(queueOffset, 0)) {
        end = queueOffset
        break
      }
    }
    const { cursor } = share
    if (messages.length === 0) {
      progress.scanned = end
      if (end - cursor < CURSOR_LAG_MAX) return undefined
    }
    progress.turn += messages.length
    return ['assign', key, cursor, end, messages]
  }

  /** One read at a time: the shares that wait for the same messages then find them in the cache. */
  #topicsFrom(from: number, filter: string, wanted: number): Promise<Topics> {
    const { queue, clock } = this.#deps
    const topics = this.#lastRead.then(async () => {
      await pace(clock, START_UNITS + Math.min(SCAN_COUNT, Math.max(0, queue.end - from)) * matchUnits(filter, ''))
      return queue.end - from > SCAN_COUNT ? this.#findTopics(from, filter, wanted) : this.#readTopics(from)
    })
    this.#lastRead = topics.catch(() => undefined)
    return topics
  }

  /**
   * Searches the index instead of reading every message. It serves a share that is far behind, whose messages are not
   * in the cache that the other shares fill.
   */
  async #findTopics(from: number, filter: string, wanted: number): Promise<Topics> {
    const count = Math.min(SCAN_COUNT, Math.max(ASSIGNMENTS_MAX, wanted))
    const { slices, nextQueueOffset } = await this.#deps.queue.readMatching(from, [filter], count)
    return { topics: Array.from(recordsIn(slices), headingOf), next: nextQueueOffset }
  }

  async #readTopics(from: number): Promise<Topics> {
    const topics: Heading[] = []
    while (topics.length < SCAN_COUNT) {
      const next = this.#topics.get(from + topics.length)
      if (next === undefined) break
      topics.push(next)
    }
    if (topics.length > 0) return { topics, next: from + topics.length }
    const { slices, nextQueueOffset } = await this.#deps.queue.read(from, SCAN_COUNT)
    for (const [queueOffset, { topic }] of this.#topics) {
      if (this.#cacheBytes <= CACHE_BYTES) break
      this.#topics.delete(queueOffset)
      this.#cacheBytes -= TOPIC_BYTES + topic.length
    }
    for (const heading of Array.from(recordsIn(slices), headingOf)) {
      const { queueOffset } = heading
      topics.push(heading)
      if (!this.#topics.has(queueOffset)) this.#cacheBytes += TOPIC_BYTES + heading.topic.length
      this.#topics.set(queueOffset, heading)
    }
    return { topics, next: nextQueueOffset }
  }

  #clearCache(): void {
    this.#topics.clear()
    this.#cacheBytes = 0
  }
}

const scannedIn = ({ cursor }: Share, { scanned }: Progress): number => Math.max(scanned, cursor)

/** The member for each of the next messages: round robin among those with capacity. */
function slotsOf(members: ReadonlySet<Session>, turn: number): Session[] {
  const connected = [...members].filter(({ owner }) => owner !== undefined)
  const first = turn % Math.max(1, connected.length)
  const rotated = [...connected.slice(first), ...connected.slice(0, first)]
  const slots: Session[] = []
  let bytes = 0
  for (let round = 0; round < ASSIGNMENTS_MAX; round++) {
    for (const member of rotated) {
      if (member.assignments.length + round >= ASSIGNMENTS_MAX) continue
      slots.push(member)
      bytes += assignmentBytes(member)
      if (bytes >= CHANGE_BYTES) return slots
    }
  }
  return slots
}
