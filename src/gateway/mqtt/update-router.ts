/**
 * Sends the updates of one connection. Its plain publishes go to its shard, and all else to the holder of its session. Each publish
 * names the ends of the other shards that the client has written to, so that subscribers get its messages in order.
 */
import type { RequestContext } from '../../broker/foundation/api/context.ts'
import { mqttOperations } from '../../broker/extensions/mqtt/operations.ts'
import { advanced, positionOf, type Positions, shardOf } from '../../broker/extensions/mqtt/positions.ts'
import { isSpreadable, type MqttAction, type MqttSessionState } from '../../broker/extensions/mqtt/shapes.ts'
import { errorCode } from '../../lib/errors.ts'
import type { UpdateResult } from './broker-link.ts'
import type { Shard, Shards } from './shards.ts'

export interface UpdateRouterDeps {
  readonly gateway: string
  readonly token: number
  readonly clientId: string
  readonly context: RequestContext
  readonly shards: Shards
}

type Publish = Extract<MqttAction, { kind: 'publish' }>

const isPublish = (action: MqttAction): action is Publish => action.kind === 'publish'

/** Whether the publishes of its request may be stored elsewhere and in parallel. */
const allowsShard = (action: MqttAction): boolean =>
  isPublish(action) ? isSpreadable(action.message) : action.kind !== 'subscribe' && action.kind !== 'unsubscribe'

export class UpdateRouter {
  readonly #deps: UpdateRouterDeps
  readonly #generation: MqttSessionState['generation']
  /** An earlier connection of the client may have written to any shard. */
  #after: Positions
  #sequence = 0
  #published = 0

  constructor(deps: UpdateRouterDeps, { generation, end, shards }: MqttSessionState) {
    this.#deps = deps
    this.#generation = generation
    this.#after = [end, ...(shards?.list.map((shard) => positionOf(shard.id, shard.end)) ?? [])]
  }

  /** One call at a time. */
  send(actions: readonly MqttAction[]): Promise<UpdateResult> {
    const shard = this.#deps.shards.of(this.#deps.clientId)
    const isSpread = shard.id > 0 && actions.some(isPublish) && actions.every(allowsShard)
    return isSpread ? this.#split(shard, actions) : this.#update(actions)
  }

  async #split(shard: Shard, actions: readonly MqttAction[]): Promise<UpdateResult> {
    const [publishes, others] = [actions.filter(isPublish), actions.filter((action) => !isPublish(action))]
    const [stored] = await Promise.all([
      this.#publish(shard, publishes),
      others.length === 0 ? undefined : this.#update(others),
    ])
    const result = stored ?? (await this.#update(publishes))
    if (result.rejections.length === 0) return result
    const places = actions.flatMap((action, at) => (isPublish(action) ? at : []))
    return { ...result, rejections: result.rejections.map(([at, reason]) => [places[at] ?? 0, reason]) }
  }

  async #update(actions: readonly MqttAction[]): Promise<UpdateResult> {
    const { gateway, token, context, shards } = this.#deps
    const publishes = actions.some(isPublish)
    const after = publishes && shards.all.size > 1 ? this.#afterIn(shards.holder) : undefined
    const request = { gateway, token, sequence: ++this.#sequence, actions, after }
    const result = await shards.holder.link.call(mqttOperations.mqttUpdate, request, context)
    if (publishes) this.#after = advanced(this.#after, result.end)
    shards.learn(result.shards)
    return result
  }

  /** Undefined if the shard takes no more messages. */
  async #publish(shard: Shard, publishes: readonly Publish[]): Promise<UpdateResult | undefined> {
    const { gateway, token, clientId, context, shards } = this.#deps
    const request = {
      shard: shard.id,
      clientId,
      generation: this.#generation,
      sendId: `${gateway}-${token}:${this.#published}:${this.#published}`,
      after: this.#afterIn(shard),
      messages: publishes.map(({ message }) => message),
    }
    this.#published += publishes.length
    try {
      const { rejections, batchLimit, end } = await shard.link.call(mqttOperations.mqttPublish, request, context)
      this.#after = advanced(this.#after, positionOf(shard.id, end))
      return { rejections, batchLimit, starts: [], end: 0 }
    } catch (error) {
      if (errorCode(error) === 'BROKER_QUEUE_MOVED' || !shards.all.has(shard.id)) return undefined
      throw error
    }
  }

  #afterIn({ id }: Shard): Positions {
    const { all } = this.#deps.shards
    return this.#after.filter((position) => shardOf(position) !== id && all.has(shardOf(position)))
  }
}
