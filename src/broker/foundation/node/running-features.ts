/** Builds the services and handlers of a list of features, and passes the events of the node on to them. */
import { MINIMUM_LEVEL } from '../../../domain/feature-levels.ts'
import { assert } from '../../../lib/assert.ts'
import type { BrokerApi } from '../api/broker-api.ts'
import { type AnyFeature, type BasicDeps, type Declared, type Lifecycle, provide, wired } from '../api/feature.ts'
import type { Handler, Operation } from '../api/operation.ts'
import type { Command, TopicQueueCount } from '../common/ports.ts'
import { deletedTopic } from '../replication/deleted-topic.ts'
import { isExtension } from '../api/layers.ts'
import { LocalBroker, type LocalBrokerDeps } from './local-broker.ts'
import { FeatureContext, type Provisions } from './feature-context.ts'

export type RunningFeaturesDeps = Pick<BasicDeps, 'log'>

/** Every operation of `features` by name, with the feature level that it needs. */
export function operationsOf(features: readonly AnyFeature[]): ReadonlyMap<string, Operation> {
  const all = new Map<string, Operation>()
  for (const { operations = {}, featureLevel = MINIMUM_LEVEL } of features) {
    for (const [name, one] of Object.entries(operations)) {
      assert(!all.has(name), 'two features have the operation %', name)
      all.set(name, { ...one, featureLevel: Math.max(featureLevel, one.featureLevel ?? MINIMUM_LEVEL) })
    }
  }
  return all
}

export class RunningFeatures<Provided extends Omit<LocalBrokerDeps, 'handlers' | 'operations'>> {
  /** The context, with the services of all features. */
  readonly provided: Provided
  /** Executes operations on this node. */
  readonly broker: BrokerApi
  /** Sets, because the services of a leader come and go, also while an event is passed on. */
  readonly #listeners = new Set<Lifecycle>()
  readonly #coreListeners = new Set<Lifecycle>()
  /** These events occur for every entry, so they skip the listeners that ignore them. */
  readonly #arrivalListeners = new Set<Lifecycle>()
  readonly #listingListeners = new Set<Lifecycle>()
  readonly #entryListeners = new Set<Lifecycle>()
  readonly #routineTables: ReadonlySet<string>

  /** `node` has what the features need from the node. `tables` are those of `ReplicatedState.provisions`. */
  constructor(features: readonly AnyFeature[], node: RunningFeaturesDeps, tables: Provisions) {
    const budgets = new Map(
      features.flatMap((feature) =>
        Object.entries(feature.budgets ?? {}).map(([name, { deleteRow }]) => [name, { feature, deleteRow }] as const),
      ),
    )
    const declared: Declared = {
      budgetNames: [...budgets.keys()].sort(),
      rowDeletion(budget) {
        const found = budgets.get(budget)
        if (found === undefined) return undefined
        const { feature, deleteRow } = found
        return typeof deleteRow === 'function'
          ? (key, caller) => deleteRow(key, context.of(feature), caller)
          : deleteRow
      },
      *metrics() {
        for (const feature of features) {
          for (const family of feature.metrics ?? []) yield { ...family, samples: family.samples(context.of(feature)) }
        }
      },
      async remains() {
        const lists = await Promise.all(
          features.map(async (one) => [...((await one.remains?.(context.of(one))) ?? [])]),
        )
        return lists.flat().filter(({ count }) => count > 0)
      },
      status: () => Object.assign({}, ...features.map((one) => one.status?.(context.of(one)))),
      transfers: {
        prepareTransfer: async (withinMs) => {
          await Promise.all([...this.#listeners].flatMap((listener) => listener.prepareTransfer?.(withinMs) ?? []))
        },
        transferEnded: () => this.emit('transferEnded'),
      },
    }
    const listenerOf = (feature: AnyFeature): Pick<BasicDeps, 'listen'> => ({
      listen: (listener, term) => {
        const sets = [this.#listeners]
        if (!isExtension(feature)) sets.push(this.#coreListeners)
        if ('arrived' in listener) sets.push(this.#arrivalListeners)
        if ('listed' in listener) sets.push(this.#listingListeners)
        if ('entryApplied' in listener) sets.push(this.#entryListeners)
        for (const set of sets) set.add(listener)
        term?.onEnd(() => sets.forEach((set) => set.delete(listener)))
        return listener
      },
    })
    const broker: BrokerApi = { call: (...call) => this.broker.call(...call) }
    const context: FeatureContext = new FeatureContext(features, { ...node, broker, declared }, listenerOf)
    for (const [feature, parts] of tables) context.add(feature, parts)
    for (const feature of features) context.add(feature, feature.services?.(context.of(feature)))
    this.provided = wired(context.all)
    const handlers: Record<string, Handler<unknown, unknown>> = {}
    for (const feature of features) provide(handlers, feature.handlers?.(context.of(feature)) ?? {})
    for (const { name, wrap } of features.flatMap((feature) => feature.interceptors?.(context.of(feature)) ?? [])) {
      handlers[name] = wired(wrap(wired(handlers[name])))
    }
    this.#routineTables = new Set(features.flatMap(({ routineTables = [] }) => routineTables))
    this.broker = new LocalBroker({ ...this.provided, handlers, operations: operationsOf(features) })
  }

  emit(event: 'start' | 'roleChanged' | 'leaderRegistered' | 'transferEnded'): void {
    for (const listener of this.#listeners) listener[event]?.()
  }

  arrived(topic: string, queueId: number, next: number): void {
    for (const listener of this.#arrivalListeners) {
      if (listener.arrivalScope?.(topic) !== false) listener.arrived?.(topic, queueId, next)
    }
  }

  listed(name: string, next: number, topic: string): void {
    for (const listener of this.#listingListeners) listener.listed?.(name, next, topic)
  }

  /** Called after an entry of `term` is applied, with its command if it has one. */
  applied(term: number, command: Command | undefined): void {
    for (const listener of this.#entryListeners) listener.entryApplied?.(term)
    if (command === undefined) return
    const listeners = this.#routineTables.has(command.table) ? this.#coreListeners : this.#listeners
    for (const listener of listeners) listener.applied?.(command)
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
    await Promise.all([...this.#listeners].toReversed().map(async (listener) => listener.close?.()))
  }
}
