/** The limits in a topic's attributes, and which of them a broker group can provide (docs/operations/retention.md). */
import { LimitAttribute, type LimitPolicy } from '../../../domain/topic-flags.ts'
import { isDlqTopic, isRetryTopic } from '../../../message/topic-name.ts'
import { onCluster, type Permission } from '../api/permissions.ts'
import { brokerError } from '../common/errors.ts'
import type { BrokerIdentity } from '../common/identity.ts'
import type { AttributeChanges, Attributes } from './attributes.ts'
import { isLiteTopic } from './topics.ts'

export interface TopicLimits {
  readonly maxAgeMs: number | undefined
  readonly agePolicy: LimitPolicy
  readonly maxBytes: number | undefined
  readonly bytesPolicy: LimitPolicy
  readonly backlogMessages: number | undefined
  /** The consumer groups whose messages are protected. Default: all that read the topic. */
  readonly backlogGroups: readonly string[] | undefined
  /**
   * Whether some limit removes messages. A maximum age always does: with the policy `reject`, it removes only the
   * messages that have been consumed.
   */
  readonly discards: boolean
  /** Whether some limit rejects sends, which also protects the unconsumed messages from the retention of the log. */
  readonly rejects: boolean
}

export interface LimitedTopic {
  readonly topicName: string
  readonly attributes: Attributes
}

const HOUR_MS = 3_600_000
const parsed = new WeakMap<Attributes, TopicLimits>()

export function limitsOf({ attributes }: Pick<LimitedTopic, 'attributes'>): TopicLimits {
  let limits = parsed.get(attributes)
  if (limits === undefined) {
    limits = parse(attributes)
    if (limits !== NO_LIMITS) parsed.set(attributes, limits)
  }
  return limits
}

const NO_LIMITS: TopicLimits = {
  maxAgeMs: undefined,
  agePolicy: 'discard',
  maxBytes: undefined,
  bytesPolicy: 'discard',
  backlogMessages: undefined,
  backlogGroups: undefined,
  discards: false,
  rejects: false,
}

function parse(attributes: Attributes): TopicLimits {
  const positive = (name: string, unit = 1): number | undefined =>
    Number(attributes[name]) > 0 ? Math.min(Number(attributes[name]) * unit, Number.MAX_SAFE_INTEGER) : undefined
  const policy = (name: string, limit: number | undefined): LimitPolicy =>
    limit !== undefined && attributes[name] === 'reject' ? 'reject' : 'discard'
  const maxAgeMs = positive(LimitAttribute.maxAgeMs) ?? positive(LimitAttribute.reserveTime, HOUR_MS)
  const maxBytes = positive(LimitAttribute.maxBytes)
  const backlogMessages = positive(LimitAttribute.backlogMessages)
  if ((maxAgeMs ?? maxBytes ?? backlogMessages) === undefined) return NO_LIMITS
  const agePolicy = policy(LimitAttribute.agePolicy, maxAgeMs)
  const bytesPolicy = policy(LimitAttribute.bytesPolicy, maxBytes)
  return {
    maxAgeMs,
    agePolicy,
    maxBytes,
    bytesPolicy,
    backlogMessages,
    backlogGroups: attributes[LimitAttribute.backlogGroups]?.match(/[^:]+/g) ?? undefined,
    discards: maxAgeMs !== undefined || (maxBytes !== undefined && bytesPolicy === 'discard'),
    rejects: agePolicy === 'reject' || bytesPolicy === 'reject' || backlogMessages !== undefined,
  }
}

/**
 * A limit that rejects sends can fill the disks that all topics share, so it takes more than a permission on the topic.
 */
export function toSetLimits(changes: AttributeChanges | undefined, clusterName: string): Permission[] {
  const { agePolicy, bytesPolicy, backlogMessages } = LimitAttribute
  const protects =
    Number(changes?.[`+${backlogMessages}`]) > 0 ||
    [agePolicy, bytesPolicy].some((name) => changes?.[`+${name}`] === 'reject')
  return protects ? onCluster('Update')(undefined, clusterName) : []
}

/** Whether the limits differ, and some limit rejects sends before or after the change. */
export function changesProtection(current: Attributes, altered: Attributes): boolean {
  const before = parse(current)
  const after = parse(altered)
  return (before.rejects || after.rejects) && JSON.stringify(before) !== JSON.stringify(after)
}

/** A store, such as tiered storage, that keeps the messages of some topics after the log has deleted them. */
export interface Keeper {
  /** Shown next to the size of such a topic, such as `tier`. */
  readonly name?: string
  keeps(topic: LimitedTopic): boolean
  /** How long it keeps a topic that has no maximum age of its own. Default: the retention of the log. */
  readonly defaultAgeMs?: number
}

export interface RetentionPolicyDeps {
  readonly options: { readonly fileReservedTime: number }
  readonly identity: BrokerIdentity
}

/** Returns what is wrong with a topic's new attributes and how to correct it, or undefined. */
type Rule = (topic: LimitedTopic, previous: LimitedTopic | undefined) => string | undefined

export class RetentionPolicy {
  readonly #deps: RetentionPolicyDeps
  readonly #keepers: Keeper[] = []
  readonly #rules: Rule[] = [brokerWrittenRule]

  constructor(deps: RetentionPolicyDeps) {
    this.#deps = deps
  }

  extend(keeper: Keeper): void {
    this.#keepers.push(keeper)
  }

  addRule(rule: Rule): void {
    this.#rules.push(rule)
  }

  /** `fileReservedTime`. */
  get logAgeMs(): number {
    return this.#deps.options.fileReservedTime * HOUR_MS
  }

  /** Whether some keeper has topics that expire without an age of their own. */
  get hasDefaultAges(): boolean {
    return this.#keepers.some(({ defaultAgeMs }) => defaultAgeMs !== Infinity)
  }

  /** Undefined if only the log has the topic's messages. */
  keeperOf(topic: LimitedTopic): Keeper | undefined {
    return this.#keepers.find((keeper) => keeper.keeps(topic))
  }

  /** The effective retention of a topic, which may be Infinity. */
  maxAgeMs(topic: LimitedTopic): number {
    return limitsOf(topic).maxAgeMs ?? this.keeperOf(topic)?.defaultAgeMs ?? this.logAgeMs
  }

  /** For how long the log must be kept to provide the topic's maximum age; 0 if that does not depend on the log. */
  neededLogAgeMs(topic: LimitedTopic): number {
    return this.keeperOf(topic) === undefined ? (limitsOf(topic).maxAgeMs ?? 0) : 0
  }

  /**
   * Throws `BROKER_INVALID_PARAMETER`, with the remedy, unless this group can provide what the attributes of `topic`
   * ask for.
   */
  check(topic: LimitedTopic, previous: LimitedTopic | undefined): void {
    for (const rule of [this.ageProblem, ...this.#rules]) {
      const problem = rule(topic, previous)
      if (problem !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', problem)
    }
  }

  /** The reason and the remedy if this group does not keep messages for the topic's maximum age. */
  readonly ageProblem = (topic: LimitedTopic, previous?: LimitedTopic): string | undefined => {
    const neededMs = this.neededLogAgeMs(topic)
    // An age that the topic already had is accepted even if the log is now too short for it. Otherwise no other
    // attribute of the topic could be changed.
    if (neededMs <= Math.max(this.logAgeMs, previous === undefined ? 0 : this.neededLogAgeMs(previous))) {
      return undefined
    }
    const { options, identity } = this.#deps
    return (
      `${identity.brokerName} keeps its log for ${options.fileReservedTime} hours, so it cannot keep topic ${topic.topicName} for ` +
      `${hoursOf(neededMs)} hours; choose a shorter retention, or run ` +
      `"raftmq config set fileReservedTime=${Math.ceil(neededMs / HOUR_MS)} --broker ${identity.brokerName}"` +
      (isLiteTopic(topic) ? '; a LITE topic cannot be tiered' : ', or use tiered storage')
    )
  }
}

export const hoursOf = (ms: number): number => Number((ms / HOUR_MS).toFixed(4))

function brokerWrittenRule(topic: LimitedTopic): string | undefined {
  const { topicName } = topic
  if (!limitsOf(topic).rejects || !(isRetryTopic(topicName) || isDlqTopic(topicName))) return undefined
  return `${topicName} holds messages that were already acknowledged, so it cannot reject any; limit the topic that they come from`
}
