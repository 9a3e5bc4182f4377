/**
 * The replicated tables of mirrors. The progress of a copy needs no row: it is the end of each queue.
 *
 * | table | op | arguments | effect |
 * | --- | --- | --- | --- |
 * | `mirrors` | `define` | name, id, `MirrorDefinition` | creates the mirror, or changes one that is copying |
 * | | `change` | id, phases, fields | sets the fields, if the mirror is in one of the phases |
 * | | `advance` | id, queue offset, state of queues | takes carried messages out of the staging queue |
 * | | `delete` | id, phases | removes the mirror, which opens its topics |
 * | `closedTopics` | `close` | `Closure`, keys | sets the rows |
 * | | `open` | keys | removes the topics' rows |
 * | | `forgetPops` | topics | drops their unacknowledged POP messages, which a standby has taken over |
 * | | `restartQueue` | queue and start, whether its consumers' state is dropped | empties the queue |
 * | | `sealQueue` | | none: once it is applied, so is everything that was admitted before it |
 */
import * as field from '../../foundation/api/fields.ts'
import { assert, present } from '../../../lib/assert.ts'
import { withoutStack } from '../../../lib/errors.ts'
import {
  arrayOf,
  type Guard,
  type Guarded,
  isBoolean,
  isCount,
  isObject,
  isString,
  literal,
  maybe,
  shape,
} from '../../../lib/guards.ts'
import { isTopicPattern, MirrorPhase, MirrorProgress, Promotion, SourceAccess } from '../../../lib/mirrors.ts'
import { isRetryTopic, isSystemTopic, MQTT_TOPIC } from '../../../message/topic-name.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { AppliedAt, Command, ReplicatedTable } from '../../foundation/common/ports.ts'
import { isTemporaryTopic } from '../jms/names.ts'
import { keyPart, RowTable, unknownOperation } from '../../foundation/metadata/table-rows.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import type { PopCheckpoints } from '../../messaging/pop/checkpoints.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import { restartedQueue, restartQueueCommand, sealQueueCommand } from '../../foundation/replication/queue-restarts.ts'
import { QueueRow, type QueueState } from '../static-topics/queue-state.ts'

export const MirrorDefinition = shape({
  source: SourceAccess,
  /** The broker of the source that this group copies. */
  sourceBroker: field.name,
  /** The brokers of the source that other groups copy. */
  otherBrokers: arrayOf(field.name, 1_024),
  topics: arrayOf(isTopicPattern, 1_000),
  /** Whether topics that already have messages here are taken over. */
  adopts: isBoolean,
})
export type MirrorDefinition = Guarded<typeof MirrorDefinition>

const Mirror = shape({
  ...MirrorDefinition.fields,
  name: isString,
  /** Unique. It also names the fence in the source. */
  id: isString,
  /** Increases with each change of the definition. */
  revision: isCount,
  phase: MirrorPhase,
  isForced: isBoolean,
  /** Every queue has been read once. Until then, a queue starts at the source's oldest message without that being a loss. */
  isPositioned: isBoolean,
  /** The next message of the staging queue. */
  staged: isCount,
  /** The source still has its own copies of the carried messages. */
  needsRetirement: isBoolean,
  /** Saved every few seconds, so that a new leader knows the last position of a source that is lost. */
  progress: MirrorProgress,
  promotion: maybe(Promotion),
})
export type Mirror = Guarded<typeof Mirror>
export type MirrorChange = Partial<Omit<Mirror, keyof MirrorDefinition | 'name' | 'id' | 'revision'>>

/** Whether the promotion is certain, so that nothing is copied any more. */
export const isOpened = ({ phase }: Mirror): boolean => phase === 'opening' || phase === 'promoted'

/** A topic is closed because the mirror `id` writes it, or because the promotion of that mirror in another cluster has fenced it. */
const Closure = shape({ kind: literal('mirror', 'fence'), id: isString, name: isString })
export type Closure = Guarded<typeof Closure>

export const QueueRows = shape({ topic: isString, queueId: isCount, rows: arrayOf(QueueRow) })
export type QueueRows = Guarded<typeof QueueRows>

export const MIRRORS_MAX = 16
const NO_PROGRESS: MirrorProgress = {
  lagMessages: 0,
  lagMs: 0,
  topicCount: 0,
  queueCount: 0,
  behind: [],
  problems: [],
  problemCount: 0,
}

/** Whether `patterns` name the topic. Those that belong to a broker, a connection or the retries of a group are never mirrored. */
export function selects(patterns: readonly string[], topic: string): boolean {
  if (isSystemTopic(topic) || isRetryTopic(topic) || isTemporaryTopic(topic) || topic === MQTT_TOPIC) return false
  return patterns.some((pattern) =>
    pattern.endsWith('*') ? topic.startsWith(pattern.slice(0, -1)) : topic === pattern,
  )
}

/** The topics whose POP retries `topic` may hold. Its name does not show where that of the group ends. */
export const popOriginsOf = (topic: string): string[] =>
  isRetryTopic(topic) ? Array.from(topic.matchAll(/[_+]/g), ({ index }) => topic.slice(index + 1)) : []

export interface ClosedTopicsDeps {
  readonly queueHomes: { readonly state: QueueState }
  readonly topics: Pick<Topics, 'get'>
  readonly checkpoints: Pick<PopCheckpoints, 'forgetQueue'>
}

const perTopic = { exempt: 'it has at most one row for each topic and for each row of consumer offsets' }

/** The topics that only a mirror may write. The row `topic@group` says that the group consumes the copy here. */
export class ClosedTopics extends RowTable<Closure> implements ReplicatedTable {
  readonly name = 'closedTopics'
  readonly budget = perTopic
  readonly #deps: ClosedTopicsDeps
  readonly #byId = this.stored.indexBy(({ id }, key) => (key.includes('@') ? undefined : id))
  readonly #byTopic = this.stored.indexBy(keyPart(0))
  readonly #byGroup = this.stored.indexBy(keyPart(1))
  /** Set by `Mirrors`. */
  mirrorOf: (id: string) => Mirror | undefined = () => undefined

  constructor(deps: ClosedTopicsDeps) {
    super(perTopic, { decode: (value) => checked(Closure, value) })
    this.#deps = deps
  }

  get(topic: string): Closure | undefined {
    return this.stored.size === 0 ? undefined : this.stored.get(topic)
  }

  topicsOf(id: string): string[] {
    return this.#byId.get(id)
  }

  /** By the name of a topic. */
  *fences(): Generator<readonly [topic: string, fence: Closure]> {
    for (const row of this.stored.entries()) if (row[1].kind === 'fence') yield row
  }

  /** The fenced topic that `topic` is, or whose POP retries it holds. */
  fencedOrigin(topic: string): string | undefined {
    return this.stored.size === 0
      ? undefined
      : [topic, ...popOriginsOf(topic)].find((name) => this.get(name)?.kind === 'fence')
  }

  isFenced(topic: string): boolean {
    return this.fencedOrigin(topic) !== undefined
  }

  isReadHere(topic: string, group: string): boolean {
    return this.stored.has(`${topic}@${group}`)
  }

  /** The error for a client's message. */
  refusal(topic: string): Error | undefined {
    const closure = this.get(topic)
    if (closure === undefined) return undefined
    const reason =
      closure.kind === 'mirror'
        ? `is a read-only copy of mirror ${closure.name}; use its source, or promote the mirror`
        : `is fenced by the promotion of mirror ${closure.name}; use the promoted cluster`
    return withoutStack(() => brokerError('BROKER_NO_PERMISSION', `topic ${topic} ${reason}`))
  }

  /** While its mirror is `opening`, a topic takes the messages of the broker, but not yet those of clients. */
  refusesRecords(topic: string): Error | undefined {
    const closure = this.get(topic)
    return closure === undefined || this.mirrorOf(closure.id)?.phase === 'opening' ? undefined : this.refusal(topic)
  }

  apply(op: string, args: readonly unknown[]): undefined {
    const [first, second] = args
    const { queueHomes, topics, checkpoints } = this.#deps
    switch (op) {
      case 'close':
        if (Closure(first) && first.kind === 'mirror' && !this.#isCopying(first.id)) return undefined
        for (const key of checked(strings, second)) this.stored.set(key, checked(Closure, first))
        return undefined
      case 'open':
        for (const topic of checked(strings, first)) this.forgetTopic(topic)
        return undefined
      case 'forgetPops':
        for (const topic of checked(strings, first))
          for (let queueId = topics.get(topic)?.readQueueNums ?? 0; queueId-- > 0; )
            checkpoints.forgetQueue({ topic, queueId })
        return undefined
      case 'restartQueue':
        if (second === true) queueHomes.state.forget(present(restartedQueue({ table: this.name, op, args }), 'a queue'))
        return undefined
      case 'sealQueue':
        return undefined
      default:
        return unknownOperation(this.name, op)
    }
  }

  #isCopying(id: string): boolean {
    const mirror = this.mirrorOf(id)
    return mirror !== undefined && !isOpened(mirror)
  }

  forgetTopic(topic: string): void {
    for (const key of this.#byTopic.get(topic)) this.stored.delete(key)
  }

  forgetGroup(group: string): void {
    for (const key of this.#byGroup.get(group)) this.stored.delete(key)
  }
}

const perMirror = { exempt: `a group has at most ${MIRRORS_MAX} mirrors` }

export class Mirrors extends RowTable<Mirror> implements ReplicatedTable {
  readonly name = 'mirrors'
  readonly budget = perMirror
  readonly #deps: ClosedTopicsDeps
  readonly #closedTopics: ClosedTopics

  constructor(deps: ClosedTopicsDeps, closedTopics: ClosedTopics) {
    super(perMirror, { decode: (value) => checked(Mirror, value) })
    this.#deps = deps
    this.#closedTopics = closedTopics
    closedTopics.mirrorOf = (id) => this.byId(id)
  }

  get(name: string): Mirror | undefined {
    return this.stored.get(name)
  }

  byId(id: unknown): Mirror | undefined {
    return this.all().find((mirror) => mirror.id === id)
  }

  /** Sorted by name. */
  all(): Mirror[] {
    return [...this.stored.values()].sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  /** The error for a message that would create a topic which the source may create too. */
  creationRefusal(topic: string): Error | undefined {
    const mirror = this.all().find(({ phase, topics }) => phase !== 'promoted' && selects(topics, topic))
    const reason = `topic ${topic} is selected by mirror ${mirror?.name}; create it in the source, or promote the mirror`
    return mirror && brokerError('BROKER_NO_PERMISSION', reason)
  }

  apply(op: string, [first, second, third]: readonly unknown[], at: AppliedAt): undefined {
    if (op === 'define')
      return this.#define(checked(isString, first), checked(isString, second), checked(MirrorDefinition, third))
    const mirror = this.byId(first)
    if (mirror === undefined) return undefined
    if (op === 'advance') {
      for (const { rows, ...queue } of checked(arrayOf(QueueRows), third))
        if (this.#deps.topics.get(queue.topic) !== undefined) this.#deps.queueHomes.state.add(queue, rows, at)
      return this.#set({ ...mirror, staged: checked(isCount, second) })
    }
    if (op !== 'change' && op !== 'delete') return unknownOperation(this.name, op)
    if (!checked(strings, second).includes(mirror.phase)) return undefined
    if (op === 'change') return this.#set(checked(Mirror, { ...mirror, ...checked(isObject, third) }))
    this.stored.delete(mirror.name)
    return this.#open(mirror.id)
  }

  #define(name: string, id: string, definition: MirrorDefinition): undefined {
    const previous = this.get(name)
    if (previous === undefined) {
      const flags = { isForced: false, isPositioned: false, needsRetirement: false }
      const state = { revision: 0, phase: 'copying', staged: 0, progress: NO_PROGRESS, ...flags } as const
      return this.stored.size < MIRRORS_MAX ? this.#set({ ...definition, name, id, ...state }) : undefined
    }
    if (previous.id !== id || previous.phase !== 'copying') return undefined
    for (const topic of this.#closedTopics.topicsOf(id))
      if (!selects(definition.topics, topic)) this.#closedTopics.forgetTopic(topic)
    const isPositioned = previous.isPositioned && definition.topics.every((one) => previous.topics.includes(one))
    return this.#set({ ...previous, ...definition, revision: previous.revision + 1, isPositioned })
  }

  #set(mirror: Mirror): undefined {
    this.stored.set(mirror.name, mirror)
    return mirror.phase === 'promoted' ? this.#open(mirror.id) : undefined
  }

  #open(id: string): undefined {
    for (const topic of this.#closedTopics.topicsOf(id)) this.#closedTopics.forgetTopic(topic)
    return undefined
  }
}

const ofMirrors = (op: string, ...args: readonly unknown[]): Command => ({ table: 'mirrors', op, args })
const ofTopics = (op: string, ...args: readonly unknown[]): Command => ({ table: 'closedTopics', op, args })

/** Absent fields are left out, because the log would turn them into null. */
const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value))

export const mirrorCommands = {
  define: (name: string, id: string, definition: MirrorDefinition) => ofMirrors('define', name, id, plain(definition)),
  change: (id: string, from: readonly MirrorPhase[], change: MirrorChange) =>
    ofMirrors('change', id, from, plain(change)),
  advance: (id: string, next: number, queues: readonly QueueRows[]) => ofMirrors('advance', id, next, plain(queues)),
  delete: (id: string, from: readonly MirrorPhase[]) => ofMirrors('delete', id, from),
  close: (closure: Closure, keys: readonly string[]) => ofTopics('close', closure, keys),
  open: (topics: readonly string[]) => ofTopics('open', topics),
  forgetPops: (topics: readonly string[]) => ofTopics('forgetPops', topics),
  restart: ({ topic, queueId }: Queue, queueOffset: number, forgetsConsumers: boolean) =>
    restartQueueCommand('closedTopics', { topic, queueId, queueOffset }, forgetsConsumers),
  barrier: () => sealQueueCommand('closedTopics', { topic: '', queueId: 0 }),
}

const strings = arrayOf(isString)

function checked<Value>(guard: Guard<Value>, value: unknown): Value {
  assert(guard(value), 'invalid row or command of a mirror')
  return value
}

/** Divides work between commands or requests. */
export function* chunksOf<Item>(items: readonly Item[], size: number): Generator<readonly Item[]> {
  for (let at = 0; at < items.length; at += size) yield items.slice(at, at + size)
}
