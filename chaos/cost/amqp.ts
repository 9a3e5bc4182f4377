/** The actions of the AMQP gateway, as a JMS client uses it. */
import {
  Composite,
  composite,
  decode,
  described,
  encode,
  symbol,
  symbolMap,
  symbols,
  types,
  type Value,
} from '../../src/gateway/amqp/codec.ts'
import { isObject } from '../../src/lib/guards.ts'
import { amqpFrame, amqpOpening } from '../abuse/floods.ts'
import { type Action, action, type Client, type Exchange, FAILED, OK, Wire } from './client.ts'
import { type Gene, memoized } from './genes.ts'
import type { Generator } from './grammars.ts'
import { login } from './target.ts'

const none = undefined
const PAYLOAD_BYTES = 60_000
const WINDOW = 2 ** 30
const SELECTOR_FILTER = 0x468c_0000_0004
/** The descriptor of a body section, for a body that is a described value itself. */
const AMQP_VALUE = Buffer.of(0, 0x53, 0x77)
type Settlement = 'accepted' | 'released' | 'rejected' | 'modified' | 'none'

function outcomeOf(error: Composite | undefined): string {
  const condition = error?.text(0) ?? ''
  return `${/internal-error|forced/.test(condition) ? FAILED : ''}${condition} ${error?.text(1)?.slice(0, 200)}`
}

class AmqpWire extends Wire {
  settlement: Settlement = 'accepted'
  readonly #meter: Client['meter']
  /** The link 0 belongs to the opening. */
  #lastHandle = 0
  #nextDelivery = 0
  #transactionId: Buffer | undefined

  constructor({ target, topic, meter }: Client) {
    super(target.addressOf('amqp'))
    this.#meter = meter
    this.write(amqpOpening({ credentials: login, topic }))
  }

  /** Resolves with the handle once the link can be used, or with the reason why it cannot. */
  async attach(name: string, terminus: { source: Value } | { target: Value }): Promise<number | string> {
    const handle = ++this.#lastHandle
    const [source, target] = 'source' in terminus ? [terminus.source, composite('target')] : [none, terminus.target]
    this.write(
      amqpFrame(composite('attach', `${name}|${handle}`, handle, source !== none, 0, 0, source, target, none, none, 0)),
    )
    const outcome = await this.expect(`${source === none ? 'flow' : 'attach'} ${handle}`)
    return outcome === OK ? handle : outcome
  }

  /** Resolves with the outcome of the last message. */
  transfer(handle: number, messages: readonly Buffer[], isTransacted = false): Promise<string> {
    const state = isTransacted ? composite('transactional-state', this.#transactionId) : none
    const frames = this.#meter.exclude(() => {
      const parts = messages.flatMap((message) => {
        const id = this.#nextDelivery++
        return Array.from({ length: Math.ceil(message.length / PAYLOAD_BYTES) }, (_, at) => {
          const start = at * PAYLOAD_BYTES
          const end = (at + 1) * PAYLOAD_BYTES
          const transfer = composite(
            'transfer',
            handle,
            id,
            Buffer.from(`${id}`),
            0,
            false,
            end < message.length,
            none,
            state,
          )
          return amqpFrame(transfer, message.subarray(start, end))
        })
      })
      return Buffer.concat(parts)
    })
    this.write(frames)
    return Promise.race([this.expect(`delivery ${this.#nextDelivery - 1}`), this.expect(`detach ${handle}`)])
  }

  discharge(): Value {
    return composite('discharge', this.#transactionId, false)
  }

  protected frameLength(start: Buffer): number {
    return start.toString('latin1', 0, 4) === 'AMQP' ? 8 : start.readUInt32BE(0)
  }

  protected onFrame(head: Buffer): void {
    this.#meter.exclude(() => {
      try {
        const [value] = decode(head.subarray(8), 1)
        if (value !== undefined) this.#onPerformative(new Composite(value))
      } catch {
        // The frame is longer than its head.
      }
    })
  }

  #onPerformative(frame: Composite): void {
    const { name } = frame
    if (name === 'attach' && frame.value(5) !== none) this.settle(`attach ${frame.uint(1)}`, OK)
    if (name === 'flow') this.settle(`flow ${frame.uint(4)}`, OK)
    if (name === 'close' || name === 'end') {
      this.settleAll(`${FAILED} ${outcomeOf(frame.composite(0))}`)
      this.close()
    }
    if (name === 'detach') {
      for (const event of ['attach', 'flow', 'detach', 'transfer']) {
        this.settle(`${event} ${frame.uint(0)}`, outcomeOf(frame.composite(2)))
      }
    }
    if (name === 'transfer' && frame.uint(1) !== none) {
      this.settle(`transfer ${frame.uint(0)}`, OK)
      const { settlement } = this
      const state = settlement === 'none' ? none : composite(settlement, ...(settlement === 'modified' ? [true] : []))
      if (state !== none) this.write(amqpFrame(composite('disposition', true, frame.uint(1), none, true, state)))
    }
    if (name !== 'disposition') return
    const first = frame.requiredUint(1)
    const state = frame.composite(4)
    if (state?.name === 'declared') this.#transactionId = state.bytes(0)
    for (let id = first; id <= (frame.uint(2) ?? first); id++) {
      this.settle(`delivery ${id}`, state?.name === 'rejected' ? outcomeOf(state.composite(0)) : OK)
    }
  }
}

function valueOf(value: unknown): Value {
  if (Array.isArray(value)) return types.List32(value.map(valueOf))
  if (isObject(value)) return types.Map32(Object.entries(value).flat().map(valueOf))
  if (typeof value === 'number') return value === (value | 0) ? types.wrap_int(value) : types.wrap_double(value)
  return types.wrap(typeof value === 'boolean' || Buffer.isBuffer(value) ? value : String(value))
}

interface Message {
  readonly messageId?: string
  readonly subject?: string
  readonly JMSXGroupID?: string
  readonly ttlMs?: number
  readonly annotations?: Readonly<Record<string, unknown>>
  readonly properties?: Readonly<Record<string, unknown>>
  readonly body: unknown
}

const encodeMessage = memoized(
  ({ messageId, subject, JMSXGroupID, ttlMs, annotations = {}, properties = {}, body }: Message) =>
    encode(
      composite('header', true, none, ttlMs),
      described(
        'message-annotations',
        symbolMap(Object.entries(annotations).map(([name, value]) => [name, valueOf(value)])),
      ),
      composite('properties', messageId, none, none, subject, none, none, none, none, none, none, JMSXGroupID),
      described('application-properties', valueOf(properties)),
      described(Buffer.isBuffer(body) ? 'data' : 'amqp-value', valueOf(body)),
    ),
)

function anyValue(g: Generator, depth: number): Gene {
  const kind = g.random.integer(0, depth > 0 ? 4 : 2)
  if (kind < 3) return [g.text('any'), g.number('value'), g.choice(true)][kind] ?? g.choice('')
  return kind === 3 ? g.list(49_000, anyValue(g, depth - 1)) : g.record(24_000, anyValue(g, depth - 1))
}

const messages = (g: Generator, max: number): Gene =>
  g.list(
    max,
    g.object({
      'messageId?': g.field('id'),
      'subject?': g.field('tag'),
      'JMSXGroupID?': '',
      'ttlMs?': 1,
      'annotations?': g.record(1_000, anyValue(g, 1), g.choice('k{i}', 'x-opt-delivery-delay')),
      'properties?': g.record(2_000, anyValue(g, 1)),
      body: g.random.next() < 0.5 ? g.body() : anyValue(g, 3),
    }),
  )

interface Send {
  readonly topic: string
  readonly messages: readonly Message[]
}

function send({ topic, messages: list }: Send, client: Client, isTransacted: boolean): Exchange {
  const encoded = list.map(encodeMessage)
  return {
    bytes: encoded.reduce((sum, { length }) => sum + length + 30, 0),
    async send() {
      const wire = client.connection(AmqpWire)
      const link = await wire.attach('sender', { target: composite('target', topic) })
      if (typeof link === 'string') return link
      if (!isTransacted) return wire.transfer(link, encoded)
      const coordinator = await wire.attach('coordinator', { target: composite('coordinator') })
      if (typeof coordinator === 'string') return coordinator
      const control = (value: Value): Promise<string> =>
        wire.transfer(coordinator, [Buffer.concat([AMQP_VALUE, encode(value)])])
      await control(composite('declare'))
      // In portions, to stay within the link's credit.
      for (let at = 0; at < encoded.length; at += 100) await wire.transfer(link, encoded.slice(at, at + 100), true)
      return control(wire.discharge())
    },
  }
}

interface Receive {
  readonly topic: string
  readonly kind: 'queue' | 'topic' | 'durable' | 'shared' | 'browser'
  readonly selector?: string
  readonly credit: number
  readonly settlement: Settlement
}

function receive({ topic, kind, selector, credit, settlement }: Receive, client: Client): Exchange {
  const filter = types.described(types.wrap_ulong(SELECTOR_FILTER), types.wrap(selector))
  const source = composite(
    'source',
    topic,
    kind === 'durable' ? 2 : 0,
    none,
    none,
    none,
    none,
    kind === 'browser' ? symbol('copy') : none,
    selector === none ? none : symbolMap([['jms-selector', filter]]),
    none,
    none,
    kind === 'shared'
      ? symbols('topic', 'shared')
      : symbols(kind === 'queue' || kind === 'browser' ? 'queue' : 'topic'),
  )
  return {
    bytes: encode(source).length,
    async send() {
      const wire = client.connection(AmqpWire)
      const link = await wire.attach(client.topic, { source })
      if (typeof link === 'string') return link
      wire.settlement = settlement
      wire.write(amqpFrame(composite('flow', none, WINDOW, 0, WINDOW, link, 0, Math.abs(credit) >>> 0)))
      return wire.expect(`transfer ${link}`)
    },
  }
}

export const amqpActions: readonly Action[] = [
  action<Send>(
    'amqp send',
    { role: 'store', weight: 3 },
    (g) => g.object({ topic: '', messages: messages(g, 200) }),
    (value, client) => send(value, client, false),
  ),
  action<Send>(
    'amqp transaction',
    { role: 'store' },
    (g) => g.object({ topic: '', messages: messages(g, 10_000) }),
    (value, client) => send(value, client, true),
  ),
  action<Receive>(
    'amqp receive',
    { weight: 20, bytesMax: 60_000 },
    (g) =>
      g.object({
        topic: '',
        kind: g.choice('queue', 'browser', 'topic', 'durable', 'shared'),
        selector: g.sql(),
        credit: 1_000,
        settlement: g.choice('accepted', 'released', 'rejected', 'modified', 'none'),
      }),
    receive,
  ),
  action(
    'read amqp',
    { role: 'read' },
    (g) => g.object({}),
    (_, client) => receive({ topic: client.topic, kind: 'queue', credit: 1_000, settlement: 'accepted' }, client),
  ),
]
