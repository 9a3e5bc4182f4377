/**
 * What a group does as an MQTT shard: it stores publishes in its own queue, and has no session state. The holder follows it with
 * `shard-watcher.ts`.
 */
import { createHash } from 'node:crypto'
import type { Clock } from '../../../lib/clock.ts'
import { errorCode } from '../../../lib/errors.ts'
import { evictOldest } from '../../../lib/evict-oldest.ts'
import type { SendId } from '../../../message/send-id.ts'
import { MQTT_TOPIC } from '../../../message/topic-name.ts'
import { pollDeadline, type RequestContext } from '../../foundation/api/context.ts'
import type { Remainder } from '../../foundation/api/feature.ts'
import type { RequestOf, ResultOf } from '../../foundation/api/operation.ts'
import type { Authorizer } from '../../foundation/auth/authorizer.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Proposals } from '../../foundation/common/ports.ts'
import type { SendsTable } from '../../messaging/deduplication/sends-table.ts'
import type { LongPolls } from '../../messaging/delivery/long-polls.ts'
import type { Placements } from '../protocol-state/placements.ts'
import { type Attempt, compareAttempts } from '../protocol-state/shapes.ts'
import type { PreparedSend } from '../../messaging/produce/send-validator.ts'
import { sendIdOf } from '../../messaging/produce/send.ts'
import type { WritePath } from '../../messaging/produce/write-path.ts'
import type { Leadership } from '../../foundation/replication/leadership.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import type { MqttHandlers, mqttOperations } from './operations.ts'
import type { MqttQueue } from './queue.ts'
import { afterProperty } from './records.ts'
import { checkAction, type SessionRules, takenOver } from './sessions.ts'
import { isSpreadable, type MqttRejection } from './shapes.ts'
import { mqttCommands } from './table.ts'
import { present } from '../../../lib/assert.ts'
import type { ConsumerProgress } from '../../foundation/progress/consumer-progress.ts'
import type { FlushBarrier } from '../../foundation/cluster/flush-barrier.ts'

export interface ShardHostDeps {
  readonly queue: Pick<MqttQueue, 'end' | 'start' | 'create'>
  readonly rules: Pick<SessionRules, 'preparePublish' | 'sessionKey'>
  readonly placements: Pick<Placements, 'ownShard'>
  readonly topics: Pick<Topics, 'has'>
  readonly authorizer: Pick<Authorizer, 'scopeOf'>
  readonly writePath: Pick<WritePath, 'writeAsync' | 'throttle'>
  readonly sends: Pick<SendsTable, 'sessions'>
  readonly progress: Pick<ConsumerProgress, 'readersOf' | 'slowest'>
  readonly proposals: Pick<Proposals, 'commandWithRecords'>
  readonly leadership: Pick<Leadership, 'readBarrier' | 'term'>
  readonly flushBarrier: Pick<FlushBarrier, 'before'>
  readonly polls: Pick<LongPolls, 'wait'>
  readonly clock: Clock
}

type Publish = typeof mqttOperations.mqttPublish

const CLIENTS_MAX = 50_000
/** How long the latest connection of a client is remembered. It is longer than a gateway retries a request. */
const FENCE_MS = 60_000

const notAShard = (shard: number): Error =>
  brokerError('BROKER_QUEUE_MOVED', `this group does not store the messages of MQTT shard ${shard}`)

export class ShardHost {
  readonly #deps: ShardHostDeps
  /** The latest connection of each client that has published here, by a digest of its session's key. */
  readonly #connections = new Map<string, { readonly generation: Attempt; readonly seenMs: number }>()
  readonly #writes = new Set<Promise<unknown>>()
  /** Resolves once the closing shard can receive no further message. */
  #seal: { readonly key: string; readonly done: Promise<unknown> } | undefined
  #remedy: string | undefined

  readonly handlers: Pick<MqttHandlers, 'mqttPublish' | 'mqttPollShard'> = {
    mqttPublish: (request, context) => this.#publish(request, context),

    mqttPollShard: async ({ shard, queueOffset, waitMs, config, closing }, context) => {
      const { queue, leadership, polls, clock } = this.#deps
      await leadership.readBarrier()
      const state = this.#stateOf(shard)
      if (state === undefined) throw notAShard(shard)
      if (state === 'open') await queue.create(config)
      else await this.#sealed(shard)
      const deadlineMs = pollDeadline(context, waitMs, clock.monotonicMs())
      if (state === 'open' && waitMs > 0 && queueOffset === queue.end)
        await polls.wait({ topics: [MQTT_TOPIC], queueId: 0, queueOffset, deadlineMs })
      const { start, end } = queue
      if (state === 'open' || closing === undefined) return { start, end, isSealed: false, isUnread: false }
      const group = await this.#slowestGroup(closing.groups)
      this.#remedy =
        group === undefined
          ? closing.remedy
          : `start the consumers of ${group}, or skip its messages: raftmq group reset ${group} -t ${MQTT_TOPIC} --to-last`
      return { start, end, isSealed: true, isUnread: group !== undefined }
    },
  }

  constructor(deps: ShardHostDeps) {
    this.#deps = deps
  }

  get remains(): Remainder[] {
    const own = this.#deps.placements.ownShard
    const remedy = own?.state === 'closing' ? this.#remedy : undefined
    return own === undefined ? [] : [{ kind: 'MQTT shards', name: `shard ${own.id}`, count: 1, remedy }]
  }

  /** Undefined unless this group serves the shard. */
  #stateOf(shard: number): 'open' | 'closing' | undefined {
    const own = this.#deps.placements.ownShard
    return own?.id === shard && own.state !== 'consumed' ? own.state : undefined
  }

  async #publish(request: RequestOf<Publish>, context: RequestContext): Promise<ResultOf<Publish>> {
    const { rules, topics, authorizer, writePath } = this.#deps
    const { shard, clientId, messages } = request
    const state = this.#stateOf(shard)
    if (state === undefined || !topics.has(MQTT_TOPIC)) throw notAShard(shard)
    const id = present(sendIdOf(request, context), 'the request has a send id')
    const publisher = { clientId, username: authorizer.scopeOf(context) }
    const after = afterProperty(request.after)
    const rejections: [number, MqttRejection][] = []
    const sends: PreparedSend[] = []
    for (const [part, message] of messages.entries()) {
      checkAction({ kind: 'publish', packetId: 0, message })
      if (!isSpreadable(message)) throw brokerError('BROKER_INVALID_PARAMETER', 'only the holder stores this message')
      const send = rules.preparePublish(message, publisher, after, context)
      // Messages in other groups will refer to its position, so it is acknowledged only once it is committed, in every durability mode.
      if (typeof send !== 'string') sends.push(Object.assign(send, { part, ackWhen: 'applied' } as const))
      else rejections.push([part, send])
    }
    let end = 0
    if (sends.length > 0) {
      this.#fence(rules.sessionKey(clientId, context), request.generation)
      if (state === 'closing') await this.#requireStored(shard, id, sends)
      const last = await this.#store(sends, id, context)
      // The queue's own end may still be lower, because records are acknowledged before they are applied.
      if (last !== undefined) end = last + 1
      else for (const { part } of sends) rejections.push([part, 'quotaExceeded'])
    }
    return { rejections, end, batchLimit: writePath.throttle.batchLimit(context, MQTT_TOPIC) }
  }

  /**
   * Rejects a delayed request of a connection that has been taken over. Its messages must not be stored after those of the new connection.
   */
  #fence(sessionKey: string, generation: Attempt): void {
    const key = createHash('sha256').update(sessionKey).digest('base64')
    const [latest, seenMs] = [this.#connections.get(key), this.#deps.clock.monotonicMs()]
    if (latest !== undefined && seenMs - latest.seenMs < FENCE_MS && compareAttempts(generation, latest.generation) < 0)
      throw takenOver()
    this.#connections.delete(key)
    evictOldest(this.#connections.set(key, { generation, seenMs }), CLIENTS_MAX)
  }

  /**
   * A closing shard accepts only retries of requests that it has stored. Those must succeed, or the gateway would store the messages again
   * in another shard.
   */
  async #requireStored(shard: number, { producerId, sequence }: SendId, sends: readonly PreparedSend[]): Promise<void> {
    await this.#sealed(shard)
    const { sessions } = this.#deps.sends
    if (sends.some(({ part }) => sessions.find(producerId, sequence + part) === undefined)) throw notAShard(shard)
  }

  /** Returns the queue offset of the last message, or undefined if the topic is full. */
  async #store(sends: readonly PreparedSend[], id: SendId, requester: RequestContext): Promise<number | undefined> {
    const write = this.#deps.writePath.writeAsync({ requester, sends, id })
    this.#writes.add(write)
    try {
      const { status, outcomes } = await write
      if (status === 'stored') return Math.max(...outcomes.map(({ queueOffset }) => queueOffset))
      throw brokerError('BROKER_OUTCOME_UNKNOWN', 'the messages are stored, but no slave confirmed them')
    } catch (error) {
      if (errorCode(error) === 'BROKER_TOPIC_FULL') return undefined
      throw error
    } finally {
      this.#writes.delete(write)
    }
  }

  /**
   * Resolves once the end of the queue is final. It waits for the running writes, and then for an empty entry, which follows any whose
   * outcome is unknown.
   */
  #sealed(shard: number): Promise<unknown> {
    const { leadership, proposals, flushBarrier } = this.#deps
    const key = `${shard} ${leadership.term}`
    if (this.#seal?.key !== key) {
      const done = Promise.allSettled(this.#writes).then(() =>
        flushBarrier.before(() => proposals.commandWithRecords(mqttCommands.change([]), [])),
      )
      this.#seal = { key, done }
      done.catch(() => (this.#seal = undefined))
    }
    return this.#seal.done
  }

  /** `known` are the consumer groups of the holder, which may not have read anything here yet. */
  async #slowestGroup(known: readonly string[]): Promise<string | undefined> {
    const { progress, queue } = this.#deps
    const groups = [...new Set([...known, ...progress.readersOf(MQTT_TOPIC)])]
    const spans = [{ queueId: 0, min: queue.start, max: queue.end }]
    return (await progress.slowest(MQTT_TOPIC, { basis: 'reported', spans, groups }))?.group
  }
}
