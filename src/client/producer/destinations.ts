/** Where sends go: the topics that were sent to, by what route, and whose turn it is of their queues. */
import { sleep } from '../../lib/clock.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import { SystemTopic } from '../../message/topic-name.ts'
import type { ClientCore } from '../core/client-core.ts'
import { clientErrors, noRoute } from '../core/errors.ts'
import type { MessageQueue } from '../core/message-queue.ts'
import type { RouteRow } from '../core/route-cache.ts'
import { autoCreateRoute, type TopicRoute } from '../core/topic-route.ts'
import { PAUSE_MS } from './retry-queue.ts'
import type { ResolvedProducerOptions } from './producer-options.ts'
import { lapsOf, queueOfKey, RoundRobin } from './queue-selector.ts'
import type { SendRequest } from './send-request.ts'

/** A topic that was sent to. */
interface Topic {
  readonly row: RouteRow | undefined
  readonly turn: RoundRobin
}

/** Why a topic cannot be sent to now. */
export interface RouteFailure {
  readonly code: 'CLIENT_NO_ROUTE' | 'CLIENT_NO_LEADER' | 'CLIENT_NO_NAMESRV' | 'CLIENT_OPTION'
  readonly error: Error
  /** Whether a send has one try less for it. */
  readonly counts: boolean
}

/** How long the borrowed route of a topic that does not exist yet is used before the real one is asked for again. */
const BORROWED_ROUTE_MS = 1_000
/** How often it is asked who leads while answers say that it is another: name servers may hear of that later. */
const FORWARDED_AGAIN_MS = 200

export class Destinations {
  readonly #core: ClientCore
  readonly #options: ResolvedProducerOptions
  /** Whether a broker owes answers for too long. */
  readonly #isSilent: (address: string) => boolean
  readonly #topics = new Map<string, Topic>()
  readonly #borrowed = new Map<string, { readonly route: TopicRoute; readonly untilMs: number }>()
  #forwardedMs = Number.NEGATIVE_INFINITY

  constructor(core: ClientCore, options: ResolvedProducerOptions, isSilent: (address: string) => boolean) {
    this.#core = core
    this.#options = options
    this.#isSilent = isSilent
  }

  /** The queue that a request goes to now; undefined where none of the topic's may be written. `inFlight`: messages. */
  choose(
    request: Pick<SendRequest, 'topic' | 'choice' | 'messages'>,
    inFlight: number,
  ): MessageQueue | 'noRoute' | undefined {
    const { topic, choice } = request
    const known = this.#topics.get(topic)
    const route = known?.row?.route ?? this.route(topic)
    if (route === undefined) return 'noRoute'
    const { turn } = known ?? this.#learn(topic)
    if (typeof choice === 'object') return choice
    if (typeof choice === 'string') return queueOfKey(route.writeQueues, choice)
    // One broker group needs no passing over: if its leader is away there is nowhere else to go.
    const { writeQueues } = route
    const isOfOne = writeQueues[0]?.brokerName === writeQueues[writeQueues.length - 1]?.brokerName
    if (isOfOne) return turn.next(writeQueues)
    return turn.next(writeQueues, this.#isUsable, lapsOf(inFlight, writeQueues.length, request.messages))
  }

  /** The route as it is known: the topic's own, or the borrowed one of a topic that will be created by sending. */
  route(topic: string): TopicRoute | undefined {
    const route = this.#core.routes.get(topic)
    if (route !== undefined) return route
    const borrowed = this.#borrowed.get(topic)
    if (borrowed === undefined || borrowed.untilMs > this.#options.clock.monotonicMs()) return borrowed?.route
    this.#borrowed.delete(topic)
    return undefined
  }

  /** The same, asked for where it is not known. */
  async find(topic: string): Promise<TopicRoute | undefined> {
    return this.route(topic) ?? (await this.#core.routes.refresh(topic)) ?? this.#borrow(topic)
  }

  /** Asks again, whatever is known. Resolves with why there is no route to try, if there is none. */
  async refresh(topic: string): Promise<RouteFailure | undefined> {
    try {
      const route = await this.#ask(topic)
      if (route !== undefined) return undefined
      if (await this.#core.isAnyoneLeading()) return { code: 'CLIENT_NO_ROUTE', error: noRoute(topic), counts: true }
      // Whoever would know the topic is starting, or electing: nobody can say yet that it does not exist.
      const error = clientErrors.create('CLIENT_NO_LEADER', 'no broker group has a leader now')
      return { code: 'CLIENT_NO_LEADER', error, counts: false }
    } catch (error) {
      if (this.route(topic) !== undefined) return undefined
      await sleep(this.#options.clock, PAUSE_MS)
      const failure = toError(error)
      const isOption = errorCode(error) === 'CLIENT_OPTION'
      return { code: isOption ? 'CLIENT_OPTION' : 'CLIENT_NO_NAMESRV', error: failure, counts: isOption }
    }
  }

  /** Asks who leads: it is the same for all topics of a broker, so one of them is asked for. */
  refreshLeaders(): void {
    const asked = new Set<string>()
    for (const [topic, { row }] of this.#topics) {
      const brokers = [...(row?.route?.brokers.keys() ?? [])]
      if (brokers.length > 0 && brokers.every((name) => asked.has(name))) continue
      for (const name of brokers) asked.add(name)
      this.#core.routes.refresh(topic).catch(() => undefined)
    }
  }

  /** A node sent on what it was sent. That way is longer, and stands still when the node does. */
  forwardedBy(address: string): void {
    const nowMs = this.#options.clock.monotonicMs()
    if (nowMs - this.#forwardedMs < FORWARDED_AGAIN_MS || !this.#core.routes.isLeader(address)) return
    this.#forwardedMs = nowMs
    this.refreshLeaders()
  }

  async #ask(topic: string): Promise<TopicRoute | undefined> {
    const { routes } = this.#core
    return (await routes.refresh(topic)) ?? routes.get(topic) ?? this.#borrow(topic)
  }

  async #borrow(topic: string): Promise<TopicRoute | undefined> {
    const { clock, autoCreateTopic, autoCreateQueues, maxTopics } = this.#options
    if (!autoCreateTopic) return undefined
    const template = await this.#template()
    if (template === undefined) return undefined
    const route = autoCreateRoute(topic, template, autoCreateQueues)
    if (this.#borrowed.size >= maxTopics) this.#borrowed.clear()
    this.#borrowed.set(topic, { route, untilMs: clock.monotonicMs() + BORROWED_ROUTE_MS })
    return route
  }

  /** Asked for again while nobody in it can be sent to: a topic that does not exist yet has no route that says who leads. */
  async #template(): Promise<TopicRoute | undefined> {
    const { routes } = this.#core
    const known = routes.get(SystemTopic.autoCreate)
    const isUsable = known !== undefined && [...known.brokers.keys()].some(this.#isUsable)
    return isUsable ? known : ((await routes.refresh(SystemTopic.autoCreate)) ?? known)
  }

  #learn(name: string): Topic {
    const topic = { row: this.#core.routes.row(name), turn: new RoundRobin(this.#options.random) }
    this.#topics.set(name, topic)
    return topic
  }

  /** What went to one that keeps silent would wait there, with all that it owes an answer for. */
  readonly #isUsable = (brokerName: string): boolean => {
    const { routes } = this.#core
    return routes.isUsable(brokerName) && !this.#isSilent(routes.leader(brokerName) ?? '')
  }
}
