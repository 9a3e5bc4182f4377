/** Interprets the addresses and termini of links (AMQP JMS Mapping 1.0). */
import { randomBytes } from 'node:crypto'
import type { SubscriptionDefinition } from '../../broker/extensions/jms/shapes.ts'
import { topicOfDestination } from '../../broker/extensions/jms/names.ts'
import { isTemporaryTopic, TEMPORARY_PREFIX } from '../../message/topic-name.ts'
import { type Composite, composite, entriesOf, symbol, symbolMap, symbols, types, type Value } from './codec.ts'
import { AmqpError, quoted } from './errors.ts'

export interface Address {
  readonly name: string
  readonly topic: string
  /**
   * Undefined if the client named neither. A consumer then reads the address as a queue, and a message that is sent to
   * it reaches both queue consumers and subscribers.
   */
  readonly domain: 'queue' | 'topic' | undefined
}

const NAME_LENGTH_MAX = 1_024
const SELECTOR_FILTER: readonly unknown[] = [0x468c_0000_0004, 'apache.org:selector-filter:string']
const NO_LOCAL_FILTER: readonly unknown[] = [0x468c_0000_0003, 'apache.org:no-local-filter:list']

export const randomId = (): string => randomBytes(16).toString('hex')

export function parseAddress(name: string | undefined, capabilities: readonly string[]): Address {
  const [, prefix, bare = ''] = /^(?:(queue|topic):\/\/)?(.*)$/s.exec(name ?? '') ?? []
  if (name === undefined || bare.trim() === '' || name.length > NAME_LENGTH_MAX) {
    throw new AmqpError('invalid-field', `an address must have 1 to ${NAME_LENGTH_MAX} characters`)
  }
  if (/(?:^|[./])[*>#](?:$|[./])/.test(bare)) {
    throw new AmqpError('not-implemented', `wildcard addresses are not supported, got ${quoted(name)}`)
  }
  const topic = topicOfDestination(bare)
  if (isTemporaryTopic(topic)) {
    return { name, topic, domain: topic.startsWith(`${TEMPORARY_PREFIX}T`) ? 'topic' : 'queue' }
  }
  if (capabilities.some((capability) => capability.startsWith('temporary-'))) {
    throw new AmqpError('not-found', `the temporary destination ${quoted(name)} does not exist`)
  }
  const domain = (['queue', 'topic'] as const).find((one) => (prefix ? prefix === one : capabilities.includes(one)))
  return { name, topic, domain }
}

export function temporaryAddress(capabilities: readonly string[]): Address {
  const isTopic = capabilities.includes('temporary-topic') || capabilities.includes('topic')
  return parseAddress(`${TEMPORARY_PREFIX}${isTopic ? 'T' : 'Q'}_${randomId()}`, [])
}

/** Qpid JMS appends `|` and a suffix to the name of a shared subscription. A `global` one has no client id. */
export function subscriptionName(linkName: string, containerId: string, capabilities: readonly string[]): string {
  const [name = ''] = linkName.split('|')
  return JSON.stringify(capabilities.includes('global') ? [name] : [containerId, name])
}

export interface Reader {
  readonly definition: SubscriptionDefinition
  readonly isBrowser: boolean
  /** The filters in effect, to confirm to the client. */
  readonly filters?: Value | undefined
}

/** What the source of a receiving link asks for. */
export function readerOf(
  source: Composite,
  address: Address,
  client: { readonly linkName: string; readonly containerId: string; readonly origin: string },
): Reader {
  const capabilities = source.symbols(10)
  const filters = entriesOf(source.value(7))
  const selectors: string[] = []
  let excludedOrigin = ''
  for (const [name, { descriptor, value }] of filters) {
    if (SELECTOR_FILTER.includes(descriptor?.value) && typeof value === 'string') selectors.push(value.trim())
    else if (NO_LOCAL_FILTER.includes(descriptor?.value)) excludedOrigin = client.origin
    else throw new AmqpError('not-implemented', `the filter ${quoted(name)} is not supported; use a JMS selector`)
  }
  if (selectors.length > 1) {
    throw new AmqpError('not-implemented', `a link may have only one selector, got ${selectors.length}`)
  }
  const isDurable = (source.uint(1) ?? 0) > 0
  const isCopy = source.text(6) === 'copy'
  const isShared = capabilities.includes('shared')
  const common = { topic: address.topic, address: address.name, selector: selectors[0] ?? '', isShared }
  const confirmed = filters.size === 0 ? undefined : symbolMap(filters)
  if ((address.domain ?? (isShared || (isCopy && isDurable) ? 'topic' : 'queue')) === 'queue') {
    // JMS defines noLocal only for topics.
    const definition = { ...common, kind: 'queue', name: '', isShared: true, excludedOrigin: '' } as const
    return { definition, isBrowser: isCopy, filters: confirmed }
  }
  if (isDurable && isTemporaryTopic(address.topic)) {
    throw new AmqpError('not-allowed', 'a temporary topic cannot have a durable subscription')
  }
  const name = isDurable || isShared ? subscriptionName(client.linkName, client.containerId, capabilities) : randomId()
  const definition = { ...common, kind: isDurable ? 'durable' : 'volatile', name, excludedOrigin } as const
  return { definition, isBrowser: false, filters: confirmed }
}

/** A durable subscription that a client attaches to by name alone. */
export function recoveredReader(definition: SubscriptionDefinition): Reader {
  const filter = types.described(types.wrap_ulong(Number(SELECTOR_FILTER[0])), types.wrap(definition.selector))
  const filters = definition.selector === '' ? undefined : symbolMap([['jms-selector', filter]])
  return { definition, isBrowser: false, filters }
}

export function sourceOf({ definition: { address, kind }, isBrowser, filters }: Reader, isDynamic: boolean): Value {
  const isDurable = kind === 'durable'
  return composite(
    'source',
    address,
    isDurable ? 2 : 0,
    symbol(isDurable ? 'never' : 'link-detach'),
    undefined,
    isDynamic,
    undefined,
    symbol(kind === 'queue' && !isBrowser ? 'move' : 'copy'),
    filters,
    composite('modified', true),
    symbols('amqp:accepted:list', 'amqp:rejected:list', 'amqp:released:list', 'amqp:modified:list'),
    symbols(kind === 'queue' ? 'queue' : 'topic'),
  )
}
