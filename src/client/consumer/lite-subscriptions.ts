/**
 * The lite topics of one consumer, which every broker group of the parent topic must know (RocketMQ
 * LiteSubscriptionManager).
 */
import type { Timer } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { ClientCore } from '../core/client-core.ts'
import { noRoute } from '../core/errors.ts'
import { changeSubscriptions, type SubscriptionChange } from '../pop/lite-requests.ts'

/** Brokers drop the subscriptions of a client that has been silent for minutes. */
const RENEWAL_MS = 30_000
/** Outlasts an election. */
const CHANGE_TIMEOUT_MS = 10_000

export class LiteSubscriptions {
  readonly #core: ClientCore
  readonly #target: { readonly topic: string; readonly group: string }
  readonly #names = new Set<string>()
  /** The changes that were made before the start. Undefined afterwards. */
  #early: SubscriptionChange[] | undefined = []
  /** Changes are sent one at a time, so that a renewal cannot undo a later one. Never rejects. */
  #last: Promise<unknown> = Promise.resolve()
  #isRenewalQueued = false
  #isStopped = false
  #timer: Timer | undefined

  constructor(core: ClientCore, { topic, group }: { readonly topic: string; readonly group: string }) {
    this.#core = core
    this.#target = { topic, group }
  }

  get names(): string[] {
    return [...this.#names]
  }

  /** After a failure, some broker groups may have the change until the next renewal. */
  async change(change: SubscriptionChange): Promise<void> {
    if (this.#early === undefined) {
      return this.#inTurn(async () => {
        await Promise.all(await this.#send(change))
        this.#record(change)
      })
    }
    this.#early.push(change)
    this.#record(change)
  }

  /** Returns whether the consumer had the lite topic that a broker has taken from it. */
  lose(liteTopic: string): boolean {
    return this.#names.delete(liteTopic)
  }

  /** @throws `CLIENT_NO_ROUTE`; `CLIENT_REJECTED` if the group is not bound to the topic, or a change is refused. */
  async start(): Promise<void> {
    const { options, routes } = this.#core
    const early = this.#early ?? []
    this.#early = undefined
    await this.#inTurn(async () => {
      for (const change of early) await Promise.all(await this.#send(change))
      // The first response shows whether the group is bound, so a broker group that is down does not delay the start.
      if (early.length === 0) await Promise.race(await this.#send({ action: 'COMPLETE_ADD', liteTopicSet: [] }))
    })
    if (this.#isStopped) return
    this.#timer = options.clock.every(RENEWAL_MS, () => this.#renew())
    // The topic may have gained a broker group.
    routes.onChange(() => this.#renew())
  }

  /** Never rejects: the subscriptions also expire. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#timer?.cancel()
    if (this.#names.size === 0) return
    const clear = { action: 'COMPLETE_REMOVE', liteTopicSet: [] } as const
    await Promise.allSettled(await this.#send(clear, this.#core.options.requestTimeoutMs).catch(() => []))
  }

  #record({ action, liteTopicSet }: SubscriptionChange): void {
    for (const name of liteTopicSet) {
      if (action === 'PARTIAL_ADD') this.#names.add(name)
      else this.#names.delete(name)
    }
  }

  #renew(): void {
    if (this.#isRenewalQueued) return
    this.#isRenewalQueued = true
    this.#inTurn(async () => {
      this.#isRenewalQueued = false
      if (!this.#isStopped) await Promise.all(await this.#send({ action: 'COMPLETE_ADD', liteTopicSet: this.names }))
    }).catch((error: unknown) => {
      if (errorCode(error) === 'CLIENT_CLOSED') return
      this.#core.options.log.warn(
        { error: errorMessage(error) },
        'failed to renew the lite subscriptions; retrying later',
      )
    })
  }

  #inTurn(task: () => Promise<void>): Promise<void> {
    const result = this.#last.then(task)
    this.#last = result.catch(() => undefined)
    return result
  }

  /** Resolves with the request to each broker group. */
  async #send(change: SubscriptionChange, timeoutMs = CHANGE_TIMEOUT_MS): Promise<Promise<void>[]> {
    const core = this.#core
    const { topic } = this.#target
    const route = core.routes.get(topic) ?? (await core.routes.refresh(topic))
    if (route === undefined || route.brokers.size === 0) throw noRoute(topic)
    const request = { clientId: core.clientId, ...this.#target, ...change }
    return Array.from(route.brokers.keys(), (brokerName) =>
      core.callLeader(
        { topic, brokerName },
        (address, limits) => changeSubscriptions(core.invoke, address, { brokerName, ...request }, limits),
        { timeoutMs },
      ),
    )
  }
}
