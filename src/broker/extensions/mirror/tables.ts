/** The replicated tables of mirrors. The progress of a copy needs no row: it is the end of each queue. */
import {
  Carried,
  matchesPattern,
  MirrorDefinition,
  MirrorPhase,
  MirrorProgress,
  Promotion,
} from '../../../domain/contracts/mirrors.ts'
import { QueueRows } from '../../../domain/contracts/queue-rows.ts'
import { fencingSuffixes } from '../../../old-formats/mirrors.ts'
import { allows } from '../../../domain/feature-levels.ts'
import { assert } from '../../../lib/assert.ts'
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
import {
  isLevel1SystemTopic,
  isRetryTopic,
  isSystemTopic,
  MQTT_TOPIC,
  isTemporaryTopic,
} from '../../../message/topic-name.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { command, commandHandlers, defineCommands, trusted } from '../../foundation/common/commands.ts'
import { restartQueue, sealQueue, startOf } from '../../foundation/common/queue-commands.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import { keyPart, keyParts, RowTable } from '../../foundation/metadata/table-rows.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import type { PoppedBatches } from '../../messaging/pop/popped-batches.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import type { QueueState } from '../../messaging/queue-state/queue-state.ts'
import { whileNotEmpty } from '../../foundation/common/scopes.ts'
import { isLmq } from '../../../message/logical-queues.ts'
import { poppedTopicOf } from '../../../message/pop-retries.ts'
import type { FeatureLevel } from '../../foundation/metadata/feature-level.ts'
import type { StaticTopics } from '../static-topics/static-topics.ts'

/** What the services of a mirror have in common. */
export interface MirrorBase extends Messaging {
  readonly mirrors: Mirrors
  readonly closedTopics: ClosedTopics
  readonly staticTopics: StaticTopics
}

const PendingCount = shape({ ...Carried.fields, atMs: isCount })
export type PendingCount = Guarded<typeof PendingCount>

const Mirror = shape({
  ...MirrorDefinition.fields,
  name: isString,
  /** Unique. It also names the fence in the source. */
  id: isString,
  /** Increases with each change of the definition. */
  revision: isCount,
  phase: MirrorPhase,
  isForced: isBoolean,
  /**
   * Whether every queue has been read once. Until then, a queue may start at the source's oldest message, and that is
   * not reported as a loss.
   */
  isPositioned: isBoolean,
  /** The next message of the staging queue. */
  staged: isCount,
  /** The source still has its own copies of the carried messages. */
  needsRetirement: isBoolean,
  /** Saved every few seconds, so that a new leader knows the last position of a source that is lost. */
  progress: MirrorProgress,
  promotion: maybe(Promotion),
  /** The last count of what a promotion would transfer, for one that finds the source lost. */
  pending: maybe(PendingCount),
  /** For how long leaders have failed to complete the present phase of a promotion. */
  failedMs: maybe(isCount),
})
export type Mirror = Guarded<typeof Mirror>
export type MirrorChange = Partial<Omit<Mirror, keyof MirrorDefinition | 'name' | 'id' | 'revision'>>

/** Whether the promotion is certain, so that nothing is copied any more. */
export const isOpened = ({ phase }: Mirror): boolean => phase === 'opening' || phase === 'promoted'

/**
 * A topic is closed because the mirror `id` writes it, or because the promotion of that mirror in another cluster has
 * fenced it.
 */
const Closure = shape({ kind: literal('mirror', 'fence'), id: isString, name: isString })
export type Closure = Guarded<typeof Closure>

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

/**
 * Whether `patterns` select the topic. System, retry and temporary topics, and the topic `MQTT`, are never selected.
 */
export function selects(patterns: readonly string[], topic: string, isSystem = isSystemTopic): boolean {
  if (isSystem(topic) || isRetryTopic(topic) || isTemporaryTopic(topic) || topic === MQTT_TOPIC) return false
  return patterns.some((pattern) => matchesPattern(pattern, topic))
}

export interface ClosedTopicsDeps {
  readonly featureLevel: FeatureLevel
  readonly queueState: QueueState
  readonly topics: Topics
  readonly poppedBatches: PoppedBatches
}

const strings = arrayOf(isString)

/** Removes the fields that are undefined, because the log would store them as null. */
const plain = <Value>(value: Value): Value => trusted(JSON.parse(JSON.stringify(value)))

const ofMirrors = defineCommands('mirrors', {
  /** Creates the mirror, or changes one that is copying. */
  define: command({ name: isString, id: isString, definition: MirrorDefinition }).from(
    (name: string, id: string, definition: MirrorDefinition) => ({ name, id, definition: plain(definition) }),
  ),
  /** Sets the fields, if the mirror is in one of the phases. */
  change: command({
    id: isString,
    from: arrayOf(MirrorPhase),
    change: (value): value is MirrorChange => isObject(value),
  }).from((id: string, from: readonly MirrorPhase[], change: MirrorChange) => ({ id, from, change: plain(change) })),
  /** Takes carried messages out of the staging queue. */
  advance: command({ id: isString, next: isCount, queues: arrayOf(QueueRows) }).from(
    (id: string, next: number, queues: readonly QueueRows[]) => ({ id, next, queues: plain(queues) }),
  ),
  /** Removes the mirror if it is in one of the phases, which opens its topics. */
  delete: command({ id: isString, from: arrayOf(MirrorPhase) }),
})

const ofTopics = defineCommands('closedTopics', {
  close: command({ closure: Closure, keys: strings }),
  /** Removes the topics' rows. */
  open: command({ topics: strings }),
  /** Drops their unacknowledged POP messages, which a standby has taken over. */
  forgetPops: command({ topics: strings }),
  restart: restartQueue({ forgetsConsumers: isBoolean }).from(
    ({ topic, queueId }: Queue, queueOffset: number, forgetsConsumers: boolean) => ({
      start: [topic, queueId, queueOffset],
      forgetsConsumers,
    }),
  ),
  /** Changes nothing. Once it is applied, so is everything that was admitted before it. */
  barrier: sealQueue({}).from(() => ({ topic: '', queueId: 0 })),
})

export const mirrorCommands = { ...ofMirrors, ...ofTopics }

const perTopic = { exempt: 'it has at most one row for each topic and for each row of consumer offsets' }

/** The topics that only a mirror may write. The row `topic@group` says that the group consumes the copy here. */
export class ClosedTopics extends RowTable<Closure> implements ReplicatedTable {
  readonly name = 'closedTopics'
  readonly budget = perTopic
  readonly scope = whileNotEmpty(this.stored)
  readonly #deps: ClosedTopicsDeps
  readonly #byId = this.stored.indexBy(({ id }, key) => (key.includes('@') ? undefined : id))
  readonly #byTopic = this.stored.indexBy(keyPart(0))
  readonly #byGroup = this.stored.indexBy(keyPart(1))
  /** Set by `Mirrors`. */
  mirrorOf: (id: string) => Mirror | undefined = () => undefined
  /** Set by `MirroredQueues`. */
  onOpened: (topic: string) => void = () => undefined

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

  /** The fenced topic that `topic` is, or whose POP retries `group` keeps in it. */
  fencedOrigin(topic: string, group: string): string | undefined {
    if (this.stored.size === 0) return undefined
    const origin = poppedTopicOf(topic, group) ?? topic
    return this.get(origin)?.kind === 'fence' ? origin : undefined
  }

  isFenced(topic: string, group: string): boolean {
    if (this.fencedOrigin(topic, group) !== undefined) return true
    if (this.stored.size === 0 || !isRetryTopic(topic)) return false
    if (allows(this.#deps.featureLevel.current, 'exactFences')) return false
    return fencingSuffixes(topic).some((suffix) => this.get(suffix)?.kind === 'fence')
  }

  isReadHere(topic: string, group: string): boolean {
    return this.stored.has(`${topic}@${group}`)
  }

  /**
   * The light message queues that were consumed here under a mirror that no longer exists. Their `topic@group` rows are
   * not removed with the mirror, because a light message queue has no row as a closed topic.
   */
  abandonedLightQueues(): string[] {
    const names = new Set<string>()
    for (const [key, { id }] of this.stored.entries()) {
      if (isLmq(key) && this.mirrorOf(id) === undefined) names.add(keyParts(key)[0])
    }
    return [...names]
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

  readonly apply = commandHandlers(ofTopics, {
    close: ({ closure, keys }) => {
      if (closure.kind === 'mirror' && !this.#isCopying(closure.id)) return
      for (const key of keys) this.stored.set(key, closure)
    },
    open: ({ topics }) => {
      for (const topic of topics) this.forgetTopic(topic)
    },
    forgetPops: ({ topics: names }) => {
      const { topics, poppedBatches } = this.#deps
      for (const topic of names) {
        for (let queueId = topics.get(topic)?.readQueueNums ?? 0; queueId-- > 0;) {
          poppedBatches.forgetQueue({ topic, queueId })
        }
      }
    },
    restart: ({ start, forgetsConsumers }) => {
      if (forgetsConsumers) this.#deps.queueState.forget(startOf(start))
    },
    barrier() {},
  })

  #isCopying(id: string): boolean {
    const mirror = this.mirrorOf(id)
    return mirror !== undefined && !isOpened(mirror)
  }

  forgetTopic(topic: string): void {
    for (const key of this.#byTopic.get(topic)) this.stored.delete(key)
    this.onOpened(topic)
  }

  forgetGroup(group: string): void {
    for (const key of this.#byGroup.get(group)) this.stored.delete(key)
  }
}

const perMirror = { exempt: `a group has at most ${MIRRORS_MAX} mirrors` }

export class Mirrors extends RowTable<Mirror> implements ReplicatedTable {
  readonly name = 'mirrors'
  readonly budget = perMirror
  readonly isUsed = whileNotEmpty(this.stored)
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

  byId(id: string | undefined): Mirror | undefined {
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

  readonly apply = commandHandlers(ofMirrors, {
    define: ({ name, id, definition }) => this.#define(name, id, definition),
    change: ({ id, from, change }) => {
      const mirror = this.byId(id)
      if (mirror === undefined || !from.includes(mirror.phase)) return
      const { failedMs: _failedMs, ...inNewPhase } = mirror
      this.#set(checked(Mirror, { ...(change.phase === undefined ? mirror : inNewPhase), ...change }))
    },
    advance: ({ id, next: staged, queues }, at) => {
      const mirror = this.byId(id)
      if (mirror === undefined) return
      for (const { rows, ...queue } of queues) {
        if (this.#deps.topics.get(queue.topic) !== undefined) this.#deps.queueState.add(queue, rows, at)
      }
      this.#set({ ...mirror, staged })
    },
    delete: ({ id, from }) => {
      const mirror = this.byId(id)
      if (mirror === undefined || !from.includes(mirror.phase)) return
      this.stored.delete(mirror.name)
      this.#open(id)
    },
  })

  #define(name: string, id: string, definition: MirrorDefinition): undefined {
    const previous = this.get(name)
    if (previous === undefined) {
      const flags = { isForced: false, isPositioned: false, needsRetirement: false }
      const state = { revision: 0, phase: 'copying', staged: 0, progress: NO_PROGRESS, ...flags } as const
      return this.stored.size < MIRRORS_MAX ? this.#set({ ...definition, name, id, ...state }) : undefined
    }
    if (previous.id !== id || previous.phase !== 'copying') return undefined
    for (const topic of this.#closedTopics.topicsOf(id)) {
      if (!selects(definition.topics, topic, isLevel1SystemTopic)) this.#closedTopics.forgetTopic(topic)
    }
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

function checked<Value>(guard: Guard<Value>, value: unknown): Value {
  assert(guard(value), 'invalid row of a mirror')
  return value
}
