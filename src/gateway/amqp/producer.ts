/** Stores the messages of a producer link, or adds them to their transaction. */
import type { SendRequest } from '../../broker/foundation/api/shapes.ts'
import { JmsProperty, priorityOf } from '../../message/jms-properties.ts'
import { encodeProperties, PropertyName } from '../../message/properties.ts'
import { javaHashCode } from '../../message/tags-code.ts'
import { SystemTopic, isTemporaryTopic } from '../../message/topic-name.ts'
import { type Address, parseAddress } from './addresses.ts'
import type { SendRoute } from './broker-client.ts'
import { integerOf } from './codec.ts'
import { AmqpError } from './errors.ts'
import type { Peer, Incoming, Sink } from './link.ts'
import { type Sections, toStored } from './messages.ts'

/** By the value of `x-opt-jms-dest`. */
const DESTINATION_TYPES = ['queue', 'topic', 'temporary-queue', 'temporary-topic']

/** Without a `target`, each message names its own (the anonymous relay). */
export function producer(peer: Peer, target: Address | undefined): Sink {
  const { client } = peer
  return {
    description: `sends to ${target?.name ?? 'any address'}`,
    receive(message) {
      const address = target ?? addressOf(message.sections)
      const sendRoute = client.cachedSendRoute(address.topic)
      if (sendRoute !== undefined) return store(message, address, sendRoute)
      return client.place(address.topic).then((placed) => store(message, address, placed))
    },
  }

  function store(message: Incoming, { topic, domain }: Address, sendRoute: SendRoute): void {
    const { sections, transactionId } = message
    const userId = sections.composite('properties')?.bytes(1)?.toString() ?? ''
    if (userId !== '' && peer.username !== '' && userId !== peer.username) {
      throw new AmqpError(
        'unauthorized-access',
        'the user-id of the message is not that of the connection; omit it, or set it to the user name',
      )
    }
    const { body, properties, bornMs } = toStored(sections, peer.clock.nowMs())
    if (domain !== undefined) properties.set(JmsProperty.domain, domain)
    if (domain !== 'queue') properties.set(JmsProperty.origin, peer.origin)
    if (sendRoute.hasPriorities) properties.set(PropertyName.PRIORITY, String(priorityOf(properties)))
    const groupId = properties.get(JmsProperty.groupId)
    const request: SendRequest = {
      topic,
      queueId: (groupId === undefined ? client.seed : javaHashCode(groupId) >>> 0) % (sendRoute.writeQueueNums || 1),
      body,
      bornMs,
      properties: encodeProperties(properties).toString(),
      // Recreates a topic that has been deleted.
      defaultTopic: isTemporaryTopic(topic) ? undefined : SystemTopic.autoCreate,
      defaultTopicQueueNums: 1,
    }
    peer.counters.received++
    if (transactionId === undefined) return message.complete(client.send(sendRoute, request))
    peer.transactions.send(transactionId, { request, sendRoute }, message.bytes)
    message.complete(undefined)
  }
}

function addressOf(sections: Sections): Address {
  const type = DESTINATION_TYPES[integerOf(sections.map('message-annotations').get('x-opt-jms-dest')) ?? -1]
  return parseAddress(sections.composite('properties')?.text(2), type === undefined ? [] : [type])
}
