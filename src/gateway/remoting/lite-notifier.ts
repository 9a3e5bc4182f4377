/**
 * Sends NOTIFY_UNSUBSCRIBE_LITE for the subscriptions that the response to a pop lists as lost. It runs where the
 * client is connected, which need not be the node that executed the pop.
 *
 * RocketMQ's proxy ignores requests on the connections on which it pops (ClusterServiceManager), so the connection that
 * last changed the client's subscriptions is notified too.
 */
import { errorCode } from '../../lib/errors.ts'
import { evictFairly } from '../../lib/evict-oldest.ts'
import { LiteSubscriptionCtlRequestBody } from '../../remoting/bodies/lite.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import type { Call, Origin, Reply } from '../../remoting/route.ts'
import { usernameOf } from './bindings/binding.ts'

/**
 * The most clients whose connection is remembered. Clients repeat their subscriptions every 30 s, so one that was
 * evicted is notified after its next repetition.
 */
const CLIENTS_MAX = 20_000
/** Limits the stored owner, because without authentication a request can name a user of any length. */
const OWNER_LENGTH_MAX = 255
/** Bounds the work of decoding a body a second time. It has room for the default quota of 2,000 keys. */
const BODY_BYTES_MAX = 256 * 1024

/** `JSON.stringify` copies the strings, so the key does not keep the request's memory alive. */
const keyOf = (group: string | undefined, clientId: string | undefined): string => JSON.stringify([group, clientId])

export class LiteNotifier {
  readonly #connections = new Map<string, { readonly origin: WeakRef<Origin>; readonly owner: string }>()

  /**
   * Call it with the response to a LITE_SUBSCRIPTION_CTL. Only a success shows that the request was authorized and
   * valid.
   */
  subscribed({ body, connection, fields, oneway }: Call, { code }: Reply): void {
    if (oneway || code !== ResponseCode.SUCCESS || body.length > BODY_BYTES_MAX) return
    const change = changeIn(body)
    if (change === undefined) return
    const key = keyOf(change.group, change.clientId)
    const owner = structuredClone(usernameOf({ fields }).slice(0, OWNER_LENGTH_MAX)) || connection.remoteHost
    this.#connections.delete(key)
    if (change.action !== 'COMPLETE_REMOVE') this.#connections.set(key, { origin: new WeakRef(connection), owner })
    evictFairly(this.#connections, CLIENTS_MAX)
  }

  /** Call it with the response to a POP_LITE_MESSAGE. */
  popped({ connection, fields }: Call, { header }: Reply): void {
    const lost = header?.['raftmqUnsubscribed']
    if (typeof lost !== 'string') return
    const client = { consumerGroup: fields.get('consumerGroup'), clientId: fields.get('clientId') }
    const subscribing = this.#connections.get(keyOf(client.consumerGroup, client.clientId))?.origin.deref()
    for (const target of new Set([connection, subscribing ?? connection])) {
      for (const liteTopic of lost.split(',')) {
        target.invokeOneway({ code: RequestCode.NOTIFY_UNSUBSCRIBE_LITE, header: { liteTopic, ...client } })
      }
    }
  }
}

/**
 * Undefined if the body is malformed. That can happen even after a success, because another node may have decoded the
 * request.
 */
function changeIn(body: Buffer) {
  try {
    return LiteSubscriptionCtlRequestBody.decode(body).subscriptionSet[0]
  } catch (error) {
    if (errorCode(error) === undefined) throw error
    return undefined
  }
}
