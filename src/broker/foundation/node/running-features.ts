/** Builds the services and handlers of a list of features, and passes the events of the node on to them. */
import { assert } from '../../../lib/assert.ts'
import type { BrokerApi } from '../api/broker-api.ts'
import { type AnyFeature, type BasicDeps, type Declared, type Lifecycle, provide, wired } from '../api/feature.ts'
import type { Handler, LevelGate, Operation } from '../api/operation.ts'
import type { Command, TopicQueueCount } from '../common/ports.ts'
import { deletedTopic } from '../replication/deleted-topic.ts'
import { LocalBroker, type LocalBrokerDeps } from './local-broker.ts'

export interface RunningFeaturesDeps extends Pick<BasicDeps, 'log'> {
  readonly featureLevel: LevelGate
}

/** Every operation of `features` by name, with the feature level that it needs. */
export function operationsOf(features: readonly AnyFeature[]): ReadonlyMap<string, Operation> {
  const all = new Map<string, Operation>()
  for (const { operations = {}, featureLevel } of features) {
    for (const [name, one] of Object.entries(operations)) {
      assert(!all.has(name), 'two features have the operation %', name)
      all.set(name, { ...one, featureLevel: Math.max(featureLevel, one.featureLevel ?? 1) })
    }
  }
  return all
}

export class RunningFeatures<Provided extends Pick<LocalBrokerDeps, 'auditor' | 'authorizer' | 'cluster' | 'stats'>> {
  /** The context, with the services of all features. */
  readonly provided: Provided
  /** Executes operations on this node. */
  readonly broker: BrokerApi
  readonly #listeners: Lifecycle[] = []
  /** These events occur for every entry, so they skip the listeners that ignore them. */
  readonly #arrivalListeners: readonly Lifecycle[]
  readonly #listingListeners: readonly Lifecycle[]
  readonly #entryListeners: readonly Lifecycle[]

  /** `context` has the tables, and whatever else the features need from the node. */
  constructor(features: readonly AnyFeature[], context: RunningFeaturesDeps) {
    const budgets = new Map(features.flatMap((feature) => Object.entries(feature.budgets ?? {})))
    const declared: Declared = {
      budgetNames: [...budgets.keys()].sort(),
      rowDeletion(budget) {
        const deleteRow = budgets.get(budget)?.deleteRow
        return typeof deleteRow === 'function' ? (key, requester) => deleteRow(key, wired(all), requester) : deleteRow
      },
      *metrics() {
        for (const family of features.flatMap(({ metrics = [] }) => metrics))
          yield { ...family, samples: family.samples(wired(all)) }
      },
      async remains() {
        const lists = await Promise.all(features.map(async ({ remains }) => [...((await remains?.(wired(all))) ?? [])]))
        return lists.flat().filter(({ count }) => count > 0)
      },
    }
    const listen: BasicDeps['listen'] = (listener) => {
      this.#listeners.push(listener)
      return listener
    }
    const broker: BrokerApi = { call: (...call) => this.broker.call(...call) }
    const all: object = { ...context, listen, broker, declared }
    for (const feature of features) provide(all, feature.services?.(wired(all)) ?? {})
    this.provided = wired(all)
    const handlers: Record<string, Handler<unknown, unknown>> = {}
    for (const feature of features) provide(handlers, feature.handlers?.(wired(all)) ?? {})
    for (const { name, wrap } of features.flatMap((feature) => feature.interceptors?.(wired(all)) ?? []))
      handlers[name] = wired(wrap(wired(handlers[name])))
    this.broker = new LocalBroker({ ...context, ...this.provided, handlers, operations: operationsOf(features) })
    this.#arrivalListeners = this.#listeners.filter((listener) => 'arrived' in listener)
    this.#listingListeners = this.#listeners.filter((listener) => 'listed' in listener)
    this.#entryListeners = this.#listeners.filter((listener) => 'entryApplied' in listener)
  }

  emit(event: 'start' | 'roleChanged' | 'leaderRegistered'): void {
    for (const listener of this.#listeners) listener[event]?.()
  }

  arrived(topic: string, queueId: number, next: number): void {
    for (const listener of this.#arrivalListeners) listener.arrived?.(topic, queueId, next)
  }

  listed(name: string, next: number, topic: string): void {
    for (const listener of this.#listingListeners) listener.listed?.(name, next, topic)
  }

  /** Called after an entry of `term` is applied, with its command if it has one. */
  applied(term: number, command: Command | undefined): void {
    for (const listener of this.#entryListeners) listener.entryApplied?.(term)
    if (command === undefined) return
    for (const listener of this.#listeners) listener.applied?.(command)
    const topic = deletedTopic(command)
    if (topic !== undefined) for (const listener of this.#listeners) listener.topicDeleted?.(topic)
  }

  deletingTopic(topic: TopicQueueCount): void {
    for (const listener of this.#listeners) listener.deletingTopic?.(topic)
  }

  async leave(): Promise<void> {
    for (const listener of this.#listeners) await listener.leave?.()
  }

  /** Every listener has stopped its timers when this returns. It resolves once their background work has ended too. */
  async close(): Promise<void> {
    await Promise.all(this.#listeners.toReversed().map(async (listener) => listener.close?.()))
  }
}
