/**
 * Passes a send on to the home of its key. Producers choose a group by their routes, which change and may be outdated.
 */
import { errorCode, errorMessage, toError } from '../../../lib/errors.ts'
import { WorkShares } from '../../../lib/fair-shares.ts'
import { decodeSendParts } from '../../../message/send-parts.ts'
import { callAsync, promised } from '../../foundation/api/broker-api.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import { intercept, type Interceptor, invoke, onlyWhile } from '../../foundation/api/operation.ts'
import type { SendRequest, SendResult } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { whileSeveral } from '../../foundation/common/scopes.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import { produceOperations } from '../../messaging/produce/operations.ts'
import { sendEach } from '../../messaging/produce/send-many.ts'
import type { WritePath } from '../../messaging/produce/write-path.ts'
import { type Home, type KeyHomes, keysOf } from './key-homes.ts'

export interface KeyRoutingDeps extends Foundation {
  readonly liteKeyHomes: KeyHomes
  readonly writePath: WritePath
}

/** Bounds the sends that wait for another group. */
const WAITING_MAX = { count: 8_192, bytes: 64 * 1024 * 1024 }

export function keyRouting(deps: KeyRoutingDeps): Interceptor[] {
  const { liteKeyHomes: homes, otherGroups, identity } = deps
  const { validator, unknownOutcomes } = deps.writePath
  const waiting = new WorkShares(WAITING_MAX)

  return onlyWhile(whileSeveral(deps.brokerGroups), [
    intercept(produceOperations.send, (next) => (request, context, done) => {
      const topic = homes.scope(request.topic) ? validator.existingTopic(request) : undefined
      if (topic === undefined) return next(request, context, done)
      const [name, second] = keysOf(validator.prepare(request, identity.storeHost, topic))
      if (name === undefined) return next(request, context, done)
      if (second !== undefined && homes.isShared(request.topic)) {
        const reason = `topic ${request.topic} is in several broker groups, so all messages of a batch must have the same lite topic`
        throw brokerError('BROKER_MESSAGE_ILLEGAL', reason)
      }
      return route(name, request, context, () => promised((settle) => invoke(next, request, context, settle)))
    }),
    intercept(produceOperations.sendMany, (next) => (request, context, done) => {
      const hasKeys =
        request.parts.length > 0 && decodeSendParts(request.parts).some(({ topic }) => homes.isRouted(topic))
      return hasKeys ? sendEach(deps, request, context) : next(request, context, done)
    }),
  ])

  async function route(
    name: string,
    request: SendRequest,
    context: RequestContext,
    store: () => Promise<SendResult>,
  ): Promise<SendResult> {
    const { topic, properties = '', body } = request
    const leave = homes.needsSearch(topic, name) ? waiting.take(ownerOf(context), body.length) : () => {}
    if (leave === undefined) {
      throw unknownOutcomes.errorFor(
        topic,
        properties,
        busy('too many sends are waiting for other broker groups', 'forwarding'),
      )
    }
    const { search, release } = homes.claim(topic, name)
    try {
      const home = search && (await search)
      return await (home === undefined ? store() : passOn(name, home, request, context))
    } catch (error) {
      throw unknownOutcomes.errorFor(topic, properties, toError(error), ownerOf(context))
    } finally {
      release()
      leave()
    }
  }

  async function passOn(
    name: string,
    { brokerName, queues }: Home,
    request: SendRequest,
    context: RequestContext,
  ): Promise<SendResult> {
    if (context.principal.isPassedOn === true) throw busy(`${name} belongs to ${brokerName}; retry`)
    const copy = {
      ...request,
      queueId: Math.max(0, request.queueId) % Math.max(1, queues),
      body: Buffer.from(request.body),
    }
    try {
      return await callAsync(otherGroups.onBehalf(brokerName), produceOperations.send, context, copy)
    } catch (error) {
      // Report both codes as busy, or the producer would conclude that this group is draining or has lost its leader.
      if (errorCode(error) === 'BROKER_DRAINING') {
        throw busy(`${name} has unconsumed messages in the draining group ${brokerName}; retry when they are consumed`)
      }
      if (errorCode(error) === 'BROKER_NOT_LEADER') {
        throw busy(`${name} belongs to ${brokerName}: ${errorMessage(error)}`)
      }
      throw error
    }
  }
}
