/**
 * Decides, on the leader, which keys (lite topics) of one consumer group are delivered next. The keys that are ready
 * are served round-robin. Everything here is derived from the tables, and is checked against them before it is used.
 */
import { Alarm } from '../../../lib/alarm.ts'
import { oncePerTurn } from '../../../lib/clock.ts'
import { errorCode, toError } from '../../../lib/errors.ts'
import { forEachPaced } from '../../../lib/pacing.ts'
import { liteQueueName } from '../../../message/logical-queues.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import type { PopProposer } from '../../messaging/pop/pop-proposer.ts'
import type { Binding } from './groups.ts'
import { remainingMsOf } from '../../messaging/pop/flight.ts'
import { type KeyRow, liteChanges, prefixOf, UNSCANNED } from './keys.ts'
import { hasUnscanned, type LiteMessage, scan } from './scan.ts'
import type { LiteBase, Subscriber } from './subscriptions.ts'

export interface DispatcherDeps extends LiteBase {
  readonly liteProposer: PopProposer
}

/** What all groups of a node share. */
export interface SharedLimits {
  /** The remaining memory for copies of messages that were scanned and not yet popped. */
  copyableBytes: number
}

/**
 * A wildcard group scans ahead until this many keys are waiting for their first delivery. The limit counts keys and not
 * messages, so a key with a large backlog cannot hide the others.
 */
const UNSERVED_KEYS = 1_024
const COPIED_BYTES_MAX = 2 << 20
/** How long a key whose read has failed, or a scan that was refused, is left alone. */
const PAUSE_MS = 500
/** The subscriber id of every client of a wildcard group. */
const ANY = ''
/** The long polls of groups with explicit subscriptions wait on this pseudo-topic. No real topic can have its name. */
const SUBSCRIBERS = '@lite'

/**
 * A queue without duplicates. It reuses one iterator of the set, because a new iterator would first have to skip the
 * slots of all deleted items, which is slow.
 */
class Turns {
  readonly ids = new Set<string>()
  #iterator: Iterator<string, undefined> = this.ids.values()

  next(): string | undefined {
    if (this.ids.size === 0) return undefined
    let id = this.#iterator.next().value
    if (id === undefined) {
      this.#iterator = this.ids.values()
      id = this.#iterator.next().value
    }
    if (id !== undefined) this.ids.delete(id)
    return id
  }
}

export class Dispatcher implements Binding {
  readonly topic: string
  readonly group: string
  readonly isWildcard: boolean
  readonly prefix: string
  /** Resolves once `load` has looked at every key that the tables have for the group. */
  readonly loaded: Promise<void>
  /** The monotonic time of the last pop. */
  usedMs = 0
  /** Why the last scan failed. */
  scanError: Error | undefined
  readonly #deps: DispatcherDeps
  readonly #shared: SharedLimits
  /** By subscriber id. */
  readonly #ready = new Map<string, Turns>()
  /** The monotonic time at which each blocked key is looked at again. */
  readonly #blocked = new Map<string, number>()
  /** The keys that a pop is working on. */
  readonly #taken = new Set<string>()
  readonly #changed = new Set<string>()
  /** The subscribers that have gained a ready key and are yet to be woken. */
  readonly #gained = new Set<string>()
  /** The keys that have not been served since they were scanned, with copies of their first messages. */
  readonly #unserved = new Map<string, readonly LiteMessage[]>()
  /** By subscriber id: the number of pops that have been woken and have not looked for keys yet. */
  readonly #resuming = new Map<string, number>()
  readonly #alarm: Alarm
  readonly #settleSoon: () => void
  #scanning: Promise<void> | undefined
  #scanKeys = UNSERVED_KEYS
  #scanAfterMs = 0
  #rotation = 0
  #isClosed = false

  constructor(
    deps: DispatcherDeps,
    shared: SharedLimits,
    binding: Binding,
    isWildcard: boolean,
    onRow: (row: KeyRow) => void,
  ) {
    this.#deps = deps
    this.#shared = shared
    this.topic = binding.topic
    this.group = binding.group
    this.isWildcard = isWildcard
    this.prefix = prefixOf(binding)
    this.#alarm = new Alarm(deps.clock, () => this.#unblock())
    this.#settleSoon = oncePerTurn(deps.clock, () => this.#settle())
    this.loaded = this.load(onRow)
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  get readyCount(): number {
    return sumOf(this.#ready.values(), ({ ids }) => ids.size)
  }

  /** Looks at every key of the group. */
  async load(onRow?: (row: KeyRow) => void): Promise<void> {
    const { liteKeys, liteSubscriptions, clock } = this.#deps
    const visit = (row: KeyRow): void => {
      onRow?.(row)
      this.changed(row.id)
    }
    await forEachPaced(clock, liteKeys.of(this), visit, 2)
    for (const { keys } of this.isWildcard ? [] : liteSubscriptions.of(this)) {
      await forEachPaced(clock, keys, (key) => this.changed(this.prefix + key), 3)
    }
  }

  /**
   * Where the pops of a subscriber wait. Those of a wildcard group are also woken by every message of the parent topic.
   */
  waitingPlace(subscriberId: string): { readonly topics: readonly [string]; readonly group: string } {
    return this.isWildcard
      ? { topics: [this.topic], group: this.group }
      : { topics: [SUBSCRIBERS], group: subscriberId }
  }

  /** Counts a pop as waiting, although no long poll holds it, until the returned function is called. */
  expect(subscriberId: string): () => void {
    const name = this.isWildcard ? ANY : subscriberId
    const add = (change: number): void => {
      const count = (this.#resuming.get(name) ?? 0) + change
      if (count === 0) this.#resuming.delete(name)
      else this.#resuming.set(name, count)
    }
    add(1)
    return () => add(-1)
  }

  /** The number of waiting pops that want the subscriber's next key too. */
  competitorsOf(subscriberId: string): number {
    const waiting = (name: string): number => {
      const { topics, group } = this.waitingPlace(name)
      return this.#deps.polls.count(topics[0], group) + (this.#resuming.get(name) ?? 0)
    }
    if (this.isWildcard) return waiting(ANY)
    const [next = ''] = this.#ready.get(subscriberId)?.ids ?? []
    return sumOf(this.#deps.liteSubscriptions.subscribersOf(next), ({ id }) => waiting(id))
  }

  wake(subscriberId: string): void {
    const { topics, group } = this.waitingPlace(subscriberId)
    this.#deps.polls.wake(topics[0], group)
  }

  /** The messages, the row or the subscribers of a key have changed. May be called during apply. */
  changed(id: string): void {
    this.#changed.add(id)
    this.#settleSoon()
  }

  /** The key is no longer ready for the subscriber. May be called during apply. */
  withdraw({ id: subscriberId }: Subscriber, id: string): void {
    const ready = this.#ready.get(subscriberId)?.ids
    if (ready?.delete(id) === true && ready.size === 0) this.#ready.delete(subscriberId)
  }

  readyFor(subscriberId: string): number {
    this.#update()
    return this.#ready.get(this.isWildcard ? ANY : subscriberId)?.ids.size ?? 0
  }

  /** Takes up to `count` of the subscriber's ready keys, longest waiting first. Pass each to `release` afterwards. */
  take(subscriberId: string, count: number): string[] {
    const name = this.isWildcard ? ANY : subscriberId
    const ready = this.#ready.get(name)
    const ids: string[] = []
    while (ids.length < count) {
      const id = ready?.next()
      if (id === undefined) break
      if (!this.#isReady(id)) continue
      this.#taken.add(id)
      // Withdraw the key from its other subscribers, so that they compute their shares from the keys that are left.
      for (const other of this.isWildcard ? [] : this.#deps.liteSubscriptions.subscribersOf(id)) {
        this.withdraw(other, id)
      }
      ids.push(id)
    }
    if (ready?.ids.size === 0) this.#ready.delete(name)
    return ids
  }

  release(id: string, hasFailed = false): void {
    this.#taken.delete(id)
    if (hasFailed) this.#block(id, PAUSE_MS)
    else this.changed(id)
  }

  /** The queue offsets of a key that the group may consume now. */
  rangeOf(id: string, row: KeyRow | undefined): { readonly from: number; readonly end: number } {
    if (row !== undefined && row.end !== UNSCANNED) return { from: row.next, end: row.end }
    if (row === undefined && this.isWildcard) return { from: 0, end: 0 }
    const { liteKeys, store } = this.#deps
    const key = id.slice(this.prefix.length)
    const from = row?.next ?? liteKeys.offsetOf(this, key) ?? 0
    // If the key has a row but its messages have been deleted, return a non-empty range anyway. The key is then popped,
    // and only a pop removes the row.
    return { from, end: store.logical.state(liteQueueName(this.topic, key))?.max ?? (row === undefined ? 0 : from + 1) }
  }

  /** The messages that the scan has kept for the first turn of a key. */
  takeScanned(id: string): readonly LiteMessage[] {
    const messages = this.#unserved.get(id)
    if (messages === undefined) return []
    this.#unserved.delete(id)
    this.#shared.copyableBytes += sumOf(messages, ({ record }) => record.length)
    return messages
  }

  /** Starts scanning for keys if a wildcard group needs more. Their rows are charged to `owner`. Never rejects. */
  scanAhead(owner: string): Promise<void> | undefined {
    if (this.#scanning !== undefined || !this.#shouldScan()) return this.#scanning
    this.#scanning = this.#scan(owner)
      .then(
        () => {
          this.scanError = undefined
        },
        (error: unknown) => {
          if (errorCode(error) === 'RMQ_ASSERTION') throw error
          // The budget refused the rows. Scan for a quarter as many keys, which may still fit.
          const mayShrink = errorCode(error) === 'BROKER_LIMIT_EXCEEDED' && this.#scanKeys > 1
          if (mayShrink) {
            this.#scanKeys = Math.ceil(this.#scanKeys / 4)
            return
          }
          this.scanError = toError(error)
          this.#scanAfterMs = this.#deps.clock.monotonicMs() + PAUSE_MS
        },
      )
      .then(() => {
        this.#scanning = undefined
        void this.scanAhead(owner)
      })
    return this.#scanning
  }

  /** When a pop should try again although nothing has arrived. */
  get retryAtMs(): number | undefined {
    return this.#scanAfterMs > this.#deps.clock.monotonicMs() ? this.#scanAfterMs : undefined
  }

  close(): void {
    this.#isClosed = true
    this.#alarm.cancel()
    for (const id of this.#unserved.keys()) this.takeScanned(id)
  }

  #shouldScan(): boolean {
    if (!this.isWildcard || this.#isClosed || this.#unserved.size >= UNSERVED_KEYS || this.retryAtMs !== undefined) {
      return false
    }
    const cursor = this.#deps.liteCursors.get(this)
    if (cursor === undefined || hasUnscanned(this.#deps, this.topic, cursor.next)) return true
    this.scanError = undefined
    return false
  }

  async #scan(owner: string): Promise<void> {
    const { liteCursors, liteKeys, liteProposer, topics, store, clock } = this.#deps
    const { topic, group } = this
    const cursor = liteCursors.get(this)
    if (cursor === undefined) {
      const queues = Math.max(topics.get(topic)?.readQueueNums ?? 0, ...store.queueIds(topic).map((id) => id + 1))
      await liteProposer.propose(liteChanges.open({ topic, group, queues }), owner)
      if (liteCursors.get(this) === undefined) this.#scanAfterMs = clock.monotonicMs() + PAUSE_MS
      return
    }
    const { to, found } = await scan(this.#deps, this.topic, cursor.next, {
      newKeys: this.#scanKeys,
      isNew: (key) => liteKeys.get(this.prefix + key) === undefined,
      copiedBytes: Math.min(COPIED_BYTES_MAX, this.#shared.copyableBytes),
    })
    if (String(to) === String(cursor.next)) {
      this.#scanAfterMs = clock.monotonicMs() + PAUSE_MS
      return
    }
    const change = liteChanges.scan({
      topic,
      group,
      generation: cursor.generation,
      from: cursor.next,
      to,
      keys: found.map(({ key }) => key),
      firsts: found.map(({ first }) => first),
      ends: found.map(({ end }) => end),
    })
    if (this.#isClosed || (await liteProposer.propose(change, owner)) !== true) return
    this.#scanKeys = Math.min(UNSERVED_KEYS, 2 * this.#scanKeys)
    for (const { key, first, messages } of this.#isClosed ? [] : found) {
      const row = liteKeys.get(this.prefix + key)
      if (row?.next !== first || row.flight !== undefined || this.#taken.has(row.id) || this.#unserved.has(row.id)) {
        continue
      }
      const bytes = sumOf(messages, ({ record }) => record.length)
      const fits = bytes <= this.#shared.copyableBytes
      this.#unserved.set(row.id, fits ? messages : [])
      if (fits) this.#shared.copyableBytes -= bytes
    }
  }

  /**
   * Whether the key has messages that can be delivered now. If it is blocked, also sets the alarm for when it unblocks.
   */
  #isReady(id: string): boolean {
    if (this.#taken.has(id)) return false
    const row = this.#deps.liteKeys.get(id)
    const remainingMs = remainingMsOf(row?.flight)
    if (remainingMs > 0) {
      this.#block(id, remainingMs)
      return false
    }
    this.#blocked.delete(id)
    if (row === undefined) this.takeScanned(id)
    const { from, end } = this.rangeOf(id, row)
    return from < end
  }

  #block(id: string, forMs: number): void {
    const untilMs = this.#deps.clock.monotonicMs() + forMs
    this.#blocked.set(id, untilMs)
    if (!this.#isClosed) this.#alarm.fireBy(untilMs)
  }

  #unblock(): void {
    const nowMs = this.#deps.clock.monotonicMs()
    let firstMs = Infinity
    for (const [id, untilMs] of this.#blocked) {
      if (untilMs > nowMs) firstMs = Math.min(firstMs, untilMs)
      else if (this.#blocked.delete(id)) this.changed(id)
    }
    // The minimum delay grows with the cost of this loop.
    if (firstMs < Infinity) this.#alarm.fireBy(Math.max(firstMs, nowMs + 5 + this.#blocked.size / 500))
  }

  #update(): void {
    for (const id of this.#changed) {
      if (!this.#isReady(id)) continue
      if (this.isWildcard) this.#offer(ANY, id)
      else for (const subscriber of this.#deps.liteSubscriptions.subscribersOf(id)) this.#offer(subscriber.id, id)
    }
    this.#changed.clear()
  }

  #offer(subscriberId: string, id: string): void {
    let ready = this.#ready.get(subscriberId)
    if (ready === undefined) {
      ready = new Turns()
      this.#ready.set(subscriberId, ready)
    }
    ready.ids.add(id)
    this.#gained.add(subscriberId)
  }

  #settle(): void {
    if (this.#isClosed) return
    this.#update()
    const gained = [...this.#gained]
    this.#gained.clear()
    // Rotate the order in which subscribers are woken, so that the same one does not always win a shared key.
    const first = this.#rotation++ % Math.max(1, gained.length)
    for (const subscriberId of [...gained.slice(first), ...gained.slice(0, first)]) this.wake(subscriberId)
  }
}
