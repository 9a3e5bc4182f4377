/** Opens the link that an `attach` frame asks for. */
import { jmsOperations } from '../../broker/extensions/jms/operations.ts'
import {
  type Address,
  parseAddress,
  type Reader,
  readerOf,
  recoveredReader,
  sourceOf,
  subscriptionName,
  temporaryAddress,
} from './addresses.ts'
import { type Composite, composite, integerOf, symbols, type Value } from './codec.ts'
import { AmqpError, quoted } from './errors.ts'
import { IncomingLink } from './incoming-link.ts'
import type { Link, Peer, Port } from './link.ts'
import { OutgoingLink } from './outgoing-link.ts'
import { producer } from './producer.ts'
import { XA_REFUSED } from './transactions.ts'
import { HOLDER } from './broker-client.ts'

export interface Attached {
  readonly link: Link
  /** This side's terminus. */
  readonly terminus: Value
  /** Replaces the sender settle mode that the client asked for. */
  readonly settleMode?: number | undefined
  /** The temporary topic to delete with the link. */
  readonly temporary?: Temporary | undefined
}

interface Temporary {
  readonly address: Address
  delete(): Promise<void>
}

const LOCAL_TRANSACTIONS = ['amqp:local-transactions', 'amqp:multi-txns-per-ssn', 'amqp:multi-ssns-per-txn']
const DISTRIBUTED_TRANSACTIONS = ['amqp:distributed-transactions', 'amqp:promotable-transactions']
const UNSETTLED = 0
const SETTLED = 1

/** For a client that sends. */
export async function attachIncoming(port: Port, attach: Composite): Promise<Attached> {
  const { peer } = port
  const target = attach.composite(6)
  const count = attach.uint(9) ?? 0
  if (target?.name === 'coordinator') {
    if (target.symbols(0).some((capability) => DISTRIBUTED_TRANSACTIONS.includes(capability))) {
      throw new AmqpError('not-implemented', XA_REFUSED)
    }
    const link = new IncomingLink(port, peer.transactions.coordinator(port.channel), count)
    return { link, terminus: composite('coordinator', symbols(...LOCAL_TRANSACTIONS)) }
  }
  if (target !== undefined && target.name !== 'target') {
    throw new AmqpError('invalid-field', `the target is invalid: expected a target or coordinator, got ${target.name}`)
  }
  const name = target?.text(0)
  const isDynamic = target?.flag(4) === true
  const capabilities = target?.symbols(6) ?? []
  const temporary = isDynamic ? await createTemporary(peer, temporaryAddress(capabilities)) : undefined
  const address = temporary?.address ?? (name === undefined ? undefined : parseAddress(name, capabilities))
  if (address !== undefined && !isDynamic) await peer.client.place(address.topic)
  const terminus = composite('target', address?.name, undefined, undefined, undefined, isDynamic)
  return { link: new IncomingLink(port, producer(peer, address), count), terminus, temporary }
}

/** For a client that receives. Without a source, it names a durable subscription to resume or delete. */
export async function attachOutgoing(port: Port, attach: Composite): Promise<Attached> {
  const { peer } = port
  const { containerId, origin, arrival } = peer
  const linkName = attach.text(0) ?? ''
  const source = attach.composite(5)
  if (source !== undefined && source.name !== 'source') {
    throw new AmqpError('invalid-field', `the source is invalid: expected a source, got ${source.name}`)
  }
  const isDynamic = source?.flag(4) === true
  const capabilities = source?.symbols(10) ?? attach.symbols(12)
  const dynamic = isDynamic ? temporaryAddress(capabilities) : undefined
  const reader =
    source === undefined
      ? await findDurable(peer, linkName, capabilities)
      : readerOf(source, dynamic ?? parseAddress(source.text(0), capabilities), { linkName, containerId, origin })
  const isPresettled = reader.isBrowser || attach.uint(3) === SETTLED
  const link = new OutgoingLink(port, reader, isPresettled, integerOf(attach.value(10)) ?? 0)
  const temporary = dynamic && (await createTemporary(peer, dynamic))
  try {
    await link.open(arrival)
  } catch (error) {
    await link.close('detached')
    await temporary?.delete()
    throw error
  }
  const settleMode = isPresettled && attach.uint(3) === UNSETTLED ? SETTLED : undefined
  return { link, terminus: sourceOf(reader, isDynamic), settleMode, temporary }
}

async function findDurable(peer: Peer, linkName: string, capabilities: readonly string[]): Promise<Reader> {
  const { client, containerId } = peer
  const name = subscriptionName(linkName, containerId, capabilities)
  for (const broker of await client.brokerNames()) {
    const definition = await client.request(broker, jmsOperations.findSubscription, { name })
    if (definition !== undefined) return recoveredReader(definition)
  }
  throw new AmqpError('not-found', `there is no durable subscription ${quoted(linkName)}`)
}

async function createTemporary({ client }: Peer, address: Address): Promise<Temporary> {
  const request = { lease: client.lease, topic: address.topic }
  await client.openLease(HOLDER)
  await client.request(HOLDER, jmsOperations.createTemporary, request)
  return { address, delete: () => client.request(HOLDER, jmsOperations.deleteTemporary, request) }
}
