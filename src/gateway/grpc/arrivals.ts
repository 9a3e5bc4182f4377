/**
 * Lets a simple consumer wait in all broker groups of its topic. A pop in each would take more messages than the client
 * has asked for. So the gateway *watches* each group with a request that takes nothing, and a receive pops in one group
 * at a time, once that group has responded.
 *
 * The receives of a subscription share its watches. A message therefore wakes one receive of each gateway however many
 * wait, and a receive that ends leaves no request behind.
 */
import { LRUCache } from 'lru-cache'
import type { RequestContext } from '../../broker/foundation/api/context.ts'
import { type Clock, sleep } from '../../lib/clock.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import { isUnavailable } from './metadata.ts'
import { Session } from '../routing/session.ts'

export interface Search<Item> {
  /** Equal for the receives that compete for the same messages. */
  readonly subscription: string
  readonly brokerNames: readonly string[]
  readonly context: RequestContext
  /** When the search ends, on the monotonic clock. */
  readonly untilMs: number
  /** Pops in every group that is up, whatever its watch says. */
  readonly triesAll: boolean
  /** Waits until the group has messages, and resolves with their number if that is known. Takes none. */
  readonly wait: (brokerName: string, context: RequestContext, waitMs: number) => Promise<number | undefined>
  /** Pops without waiting for messages. `remaining` is undefined if it is unknown. */
  readonly pop: (
    brokerName: string,
    maxCount: number,
  ) => Promise<{ readonly popped: Item[]; readonly remaining?: number | undefined }>
}

interface Waiter {
  readonly search: Search<unknown>
  readonly wake: (watch: Watch) => void
}

/** One subscription in one broker group. */
class Watch {
  readonly brokerName: string
  /** In the order of arrival. */
  readonly waiters = new Set<Waiter>()
  /** The messages that a pop is expected to find. Infinity if it is worth a try but their number is unknown. */
  unread = 0
  /** Why the group could not be asked the last time. */
  outage: Error | undefined
  /** The receives that are popping here. */
  readonly popping = new Set<Search<unknown>>()
  /** The higher it is, the more recently the last pop began. */
  turn = 0
  isAsking = false
  /** The next request is not sent before this time. Undefined until the group has responded. */
  askAtMs: number | undefined

  constructor(brokerName: string) {
    this.brokerName = brokerName
  }
}

const WATCHES_MAX = 20_000
const WAIT_MS = 20_000
/** The least time between requests that lead to no message, for example because a filter rejects what arrives. */
const RETRY_MS = 50

export class Arrivals {
  readonly #clock: Clock
  /** Kept between receives, so that a group with a backlog is popped without asking it first. */
  readonly #watches = new LRUCache<string, Watch>({ max: WATCHES_MAX })
  #turns = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Resolves with the messages of the first pop that finds any, or with none. It fails only if it has found none, and a
   * group has rejected the pop or all groups are unavailable.
   */
  async find<Item>(search: Search<Item>): Promise<Item[]> {
    const { context, untilMs } = search
    let watches = search.brokerNames.map((name) => this.#watchOf(search.subscription, name))
    const untried = new Set(search.triesAll ? watches : [])
    let rejection: Error | undefined
    while (watches.length > 0 && !context.session.closed) {
      for (const watch of watches) this.#ask(watch, search)
      const isOver = this.#clock.monotonicMs() >= untilMs
      // The group whose last pop is the oldest comes first, so that a busy group does not starve the others.
      const [ready] = watches
        .filter((watch) => (watch.unread > 0 && !isOver) || (untried.has(watch) && watch.outage === undefined))
        .sort((a, b) => a.turn - b.turn)
      if (ready !== undefined) this.#begin(ready, search)
      const watch = ready ?? (isOver ? undefined : await this.#next(watches, search))
      if (watch === undefined) break
      untried.delete(watch)
      try {
        const popped = await this.#pop(watch, search)
        if (popped.length > 0) return popped
      } catch (error) {
        if (isUnavailable(error)) continue
        rejection ??= toError(error)
        watches = watches.filter((other) => other !== watch)
      }
    }
    const failure = rejection ?? (watches.every(({ outage }) => outage !== undefined) ? watches[0]?.outage : undefined)
    if (failure !== undefined) throw failure
    return []
  }

  #watchOf(subscription: string, brokerName: string): Watch {
    const key = `${brokerName} ${subscription}`
    const watch = this.#watches.get(key) ?? new Watch(brokerName)
    this.#watches.set(key, watch)
    return watch
  }

  /** Resolves with the watch in which this receive is to pop, or with undefined when it has ended. */
  #next(watches: readonly Watch[], search: Search<unknown>): Promise<Watch | undefined> {
    return new Promise((resolve) => {
      const wake = (watch?: Watch): void => {
        timer.cancel()
        for (const { waiters } of watches) waiters.delete(waiter)
        resolve(watch)
      }
      const waiter = { search, wake }
      const timer = this.#clock.after(Math.max(0, search.untilMs - this.#clock.monotonicMs()), () => wake())
      for (const { waiters } of watches) waiters.add(waiter)
      search.context.session.onClose(wake)
    })
  }

  #begin(watch: Watch, search: Search<unknown>): void {
    watch.popping.add(search)
    watch.turn = ++this.#turns
  }

  #end(watch: Watch, search: Search<unknown>): void {
    if (watch.popping.delete(search)) this.#serve(watch)
  }

  async #pop<Item>(watch: Watch, search: Search<Item>): Promise<Item[]> {
    // The receives that wait get their share of a burst.
    const { size } = watch.waiters
    const maxCount = size === 0 || watch.unread === 0 ? Infinity : Math.ceil(watch.unread / (size + 1))
    // The broker may never complete the pop of a closed session.
    search.context.session.onClose(() => this.#end(watch, search))
    try {
      const { popped, remaining = Infinity } = await search.pop(watch.brokerName, maxCount)
      watch.unread = popped.length > 0 ? remaining : 0
      if (popped.length > 0) watch.askAtMs = 0
      return popped
    } catch (error) {
      watch.unread = 0
      if (isUnavailable(error)) watch.outage = toError(error)
      throw error
    } finally {
      this.#end(watch, search)
    }
  }

  /** Has the receive that has waited longest pop, or asks the group when there is something to pop. */
  #serve(watch: Watch): void {
    const [waiter] = watch.waiters
    if (waiter === undefined) return
    if (watch.unread === 0) return this.#ask(watch, waiter.search)
    if (watch.popping.size > 0) return
    this.#begin(watch, waiter.search)
    waiter.wake(watch)
  }

  #ask(watch: Watch, search: Search<unknown>): void {
    if (watch.unread > 0 || watch.isAsking) return
    watch.isAsking = true
    void this.#wait(watch, search).then(() => {
      watch.isAsking = false
      this.#serve(watch)
    })
  }

  /**
   * Any response is followed by a pop. That commits the initial offsets of a new consumer group, reports a rejection
   * with the receive's own credentials, and falls back to polling if the group cannot hold the request.
   */
  async #wait(watch: Watch, { context, wait }: Search<unknown>): Promise<void> {
    const clock = this.#clock
    const pauseMs = (watch.askAtMs ?? 0) - clock.monotonicMs()
    if (pauseMs > 0) await sleep(clock, pauseMs)
    const waitMs = watch.askAtMs === undefined || watch.outage !== undefined ? 0 : WAIT_MS
    watch.askAtMs = clock.monotonicMs() + RETRY_MS
    // The request outlives the receive. It is not held through an election, so that an outage is known at once.
    const session = new Session(context.session)
    const { principal, protocolRequest } = context
    const deadlineMs = clock.monotonicMs() + 2 * WAIT_MS
    const own = { principal, protocolRequest, session, deadlineMs, isObsolete: () => true }
    try {
      watch.unread = (await wait(watch.brokerName, own, waitMs)) || Infinity
      watch.outage = undefined
    } catch (error) {
      if (errorCode(error) === 'RMQ_ASSERTION') throw error
      watch.outage = isUnavailable(error) ? toError(error) : undefined
      if (watch.outage === undefined) watch.unread = Infinity
    } finally {
      session.close()
    }
  }
}
