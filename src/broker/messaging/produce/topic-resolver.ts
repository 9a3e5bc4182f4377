/**
 * Finds the destination of a send whose topic is missing or is a retry topic, and creates the topics and groups that it
 * needs. Nothing is created for a send that would be rejected.
 */
import { withoutStack } from '../../../lib/errors.ts'
import { TopicFlag } from '../../../domain/topic-flags.ts'
import type { BatchRange } from '../../../message/batch.ts'
import { reservedNameError } from '../../../message/logical-queues.ts'
import type { Host } from '../../../message/record.ts'
import { SysFlag } from '../../../message/sys-flag.ts'
import { isRetryTopic, sendBackGroupOf, topicNameError } from '../../../message/topic-name.ts'
import type { SendRequest } from '../../foundation/api/shapes.ts'
import { brokerError, busy } from '../../foundation/common/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import { type AutoCreate, retryTopicConfig } from '../../foundation/metadata/auto-create.ts'
import { checkRetryTopicGroup } from '../../foundation/metadata/subscription-groups.ts'
import type { TopicConfig } from '../../foundation/metadata/topics.ts'
import type { WriteGuards } from './write-guards.ts'
import type { PreparedSend } from './prepared-send.ts'
import { retryOrDeadLetter } from './retry-routing.ts'

export interface TopicResolverDeps extends Foundation {
  readonly writeGuards: WriteGuards
}

/** Both throw for a send that must be rejected. */
interface SendRules {
  check(request: SendRequest, topic: TopicConfig): void
  prepare(request: SendRequest, from: Host, topic: TopicConfig, range?: BatchRange): PreparedSend
}

/**
 * Sends that need `resolve` are validated after their connection's time slice, all in one turn. Pacing them would
 * let later sends overtake them. Instead, the waiting sends of each owner are limited to about 4,000 small messages,
 * 512 new topics, or 4 MiB of batches.
 */
const RESOLVING_UNITS_MAX = 32_768
const SEND_UNITS = 8
const CREATION_UNITS = 56

export class TopicResolver {
  readonly #deps: TopicResolverDeps
  readonly #rules: SendRules
  /** By owner, the cost of the sends that are in `resolve`. */
  readonly #resolvingUnits = new Map<string, number>()
  /** The topics that those sends are creating. Only the first send to a new topic is charged for the creation. */
  readonly #newTopics = new Set<string>()

  constructor(deps: TopicResolverDeps, rules: SendRules) {
    this.#deps = deps
    this.#rules = rules
  }

  /**
   * Creates missing topics and groups, once the message is known to be valid. Resolves with the destination, which may
   * be a dead-letter or POP retry topic. Rejects with `BROKER_BUSY` if too many sends of `owner` are being resolved.
   */
  async resolve(request: SendRequest, owner: string, range?: BatchRange): Promise<TopicConfig> {
    const { topics, writeGuards } = this.#deps
    const pending = this.#resolvingUnits.get(owner) ?? 0
    if (pending >= RESOLVING_UNITS_MAX) {
      throw withoutStack(() =>
        busy(`too many sends of ${owner} are waiting for their topics; retry later`, 'pendingRequests'),
      )
    }
    const creates = !topics.has(request.topic) && !this.#newTopics.has(request.topic)
    if (creates) this.#newTopics.add(request.topic)
    const units = this.#unitsOf(request, range) + (creates ? CREATION_UNITS : 0)
    this.#resolvingUnits.set(owner, pending + units)
    try {
      await this.preview(request, range)
      const refusal = topics.has(request.topic) ? undefined : writeGuards.refusal('creationRefusal', request.topic)
      if (refusal !== undefined) throw refusal
      return await this.#resolve(request, this.#deps.autoCreate, owner)
    } finally {
      if (creates) this.#newTopics.delete(request.topic)
      const left = (this.#resolvingUnits.get(owner) ?? 0) - units
      if (left > 0) this.#resolvingUnits.set(owner, left)
      else this.#resolvingUnits.delete(owner)
    }
  }

  /** Validates a send as if its topics and groups had been created. The result must not be stored. */
  async preview(request: SendRequest, range?: BatchRange): Promise<PreparedSend> {
    const { autoCreate, identity } = this.#deps
    return this.#rules.prepare(
      request,
      identity.storeHost,
      await this.#resolve(request, autoCreate.preview, BROKER_OWNER),
      range,
    )
  }

  /** What validating a send may cost at most, in units of about a microsecond. */
  #unitsOf({ body, properties = '', isBatch, sysFlag = 0 }: SendRequest, range: BatchRange | undefined): number {
    const plainBytes = range === undefined ? body.length : range.end - range.start
    const batchBytes = (sysFlag & SysFlag.compressed) === 0 ? plainBytes : this.#deps.options.maxMessageSize
    const hasMembers = isBatch === true || (sysFlag & SysFlag.innerBatch) !== 0
    return SEND_UNITS + (properties.length >> 5) + (hasMembers ? batchBytes >> 7 : 0)
  }

  async #resolve(request: SendRequest, autoCreate: AutoCreate, owner: string): Promise<TopicConfig> {
    const { topic: name, defaultTopic, defaultTopicQueueNums: queueNums } = request
    const problem = topicNameError(name) ?? reservedNameError(name)
    if (problem !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', problem)
    const isRetry = isRetryTopic(name)
    if (isRetry) checkRetryTopicGroup(name)
    const sysFlag = request.unitMode === true ? (isRetry ? TopicFlag.unitSub : TopicFlag.unit) : 0
    const topic =
      (await autoCreate.topicOfSend({ topic: name, defaultTopic, queueNums, sysFlag }, owner)) ??
      (isRetry ? await this.#createRetryTopic(name, sysFlag, autoCreate, owner) : undefined)
    if (topic === undefined) {
      throw brokerError('BROKER_TOPIC_NOT_EXIST', `topic[${name}] not exist, apply first please!`)
    }
    this.#rules.check(request, topic)
    return isRetry && request.isBatch !== true
      ? retryOrDeadLetter(this.#deps, request, topic, autoCreate, owner)
      : topic
  }

  async #createRetryTopic(
    name: string,
    sysFlag: number,
    autoCreate: AutoCreate,
    owner: string,
  ): Promise<TopicConfig | undefined> {
    const group = autoCreate.groupOrDefault(sendBackGroupOf(name))
    if (group === undefined) return undefined
    const topic = retryTopicConfig({ ...group, retryQueueNums: 1 }, { sysFlag })
    await autoCreate.all({ groups: [group], topics: [topic] }, owner)
    return autoCreate.topic(topic, owner)
  }
}
