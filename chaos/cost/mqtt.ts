/** The actions of the MQTT gateway. */
import mqttPacket, { type IConnectPacket, type IPublishPacket, type ISubscribePacket, type Packet } from 'mqtt-packet'
import { type Action, action, type Client, CLOSED, type Exchange, OK, Wire } from './client.ts'
import type { Gene } from './genes.ts'
import type { Generator } from './grammars.ts'
import { login } from './target.ts'

const Type = {
  connack: 2,
  publish: 3,
  puback: 4,
  pubrec: 5,
  pubrel: 6,
  pubcomp: 7,
  suback: 9,
  unsuback: 11,
  disconnect: 14,
}
const FIRST_ERROR = 0x80
let lastId = 0

/** mqtt-packet reports an invalid packet by an event without a listener, which throws. */
const encode = (packet: Packet): Buffer => mqttPacket.generate(packet, { protocolVersion: 5 })
const nextId = (): number => {
  lastId = (lastId % 65_000) + 1
  return lastId
}

/** The position after the variable byte integer at `at`, and its value. */
function varint(bytes: Buffer, at: number): [end: number, value: number] {
  let value = 0
  for (let shift = 0; ; shift += 7) {
    const byte = bytes[at++] ?? 0
    value += (byte & 0x7f) << shift
    if (byte < 0x80) return [at, value]
  }
}

const connectPacket = (clientId: string, more: Partial<IConnectPacket> = {}): Buffer =>
  encode({
    cmd: 'connect',
    protocolVersion: 5,
    clientId,
    clean: false,
    username: login.username,
    password: Buffer.from(login.password),
    properties: { sessionExpiryInterval: 60 },
    ...more,
  })

const reason = (code = 0): string | undefined => (code < FIRST_ERROR ? undefined : `reason ${code}`)

/** Acknowledges every message that it receives. */
class MqttWire extends Wire {
  #connected: Promise<string> | undefined
  readonly #clientId: string
  #refusal: string | undefined

  constructor({ target, topic }: Client) {
    super(target.addressOf('mqtt'))
    this.#clientId = topic
  }

  connect(packet?: Buffer): Promise<string> {
    if (this.#connected === undefined) this.write(packet ?? connectPacket(this.#clientId))
    return (this.#connected ??= this.expect('connack'))
  }

  /** Sends `packets`, and then an UNSUBSCRIBE whose response shows that they have been processed. */
  async exchange(packets: Buffer): Promise<string> {
    await this.connect()
    const messageId = nextId()
    this.write(packets, encode({ cmd: 'unsubscribe', messageId, unsubscriptions: [`${this.#clientId}/none`] }))
    return this.expect(String(messageId))
  }

  protected frameLength(start: Buffer): number {
    const [end, length] = varint(start, 1)
    return end + length
  }

  protected onFrame(head: Buffer): void {
    const type = head.readUInt8(0) >> 4
    const flags = head.readUInt8(0) & 15
    const [at] = varint(head, 1)
    const reply = (first: number, idAt: number): void =>
      this.write(Buffer.of(first, 2, head[idAt] ?? 0, head[idAt + 1] ?? 0))
    if (type === Type.connack) this.settle('connack', reason(head[at + 1]) ?? OK)
    if (type === Type.publish && (flags & 6) !== 0) {
      reply((flags & 4) === 0 ? 0x40 : 0x50, at + 2 + head.readUInt16BE(at))
    }
    if (type === Type.pubrec) reply(0x62, at)
    if (type === Type.pubrel) reply(0x70, at)
    if (type === Type.puback || type === Type.pubrec) this.#refusal ??= reason(head[at + 2])
    if (type === Type.suback) this.#refusal ??= reason(head.at(-1))
    if (type === Type.disconnect) this.settleAll(`${CLOSED} with reason ${head[at]}`)
    if (type !== Type.unsuback) return
    this.settle(String(head.readUInt16BE(at)), this.#refusal ?? OK)
    this.#refusal = undefined
  }
}

function exchange(client: Client, packets: readonly Packet[]): Exchange {
  const bytes = Buffer.concat(packets.map(encode))
  return { bytes: bytes.length, send: () => client.connection(MqttWire).exchange(bytes) }
}

const topicName = (g: Generator): Gene => g.text('mqttTopic', { prefix: '{topic}/' })
const filter = (g: Generator): Gene =>
  g.text('mqttFilter', { prefix: g.random.next() < 0.8 ? '{topic}/' : '$share/g{i}/{topic}/' })
const userProperties = (g: Generator): Gene => g.record(4_096, g.text('any'))
const message = (g: Generator) => ({
  topic: topicName(g),
  qos: g.choice(1, 0, 2),
  retain: g.choice(false, true),
  properties: g.object({
    'userProperties?': userProperties(g),
    'contentType?': '',
    'responseTopic?': topicName(g),
    'correlationData?': g.encoded('bytes', g.text('any')),
    'messageExpiryInterval?': 1,
    'payloadFormatIndicator?': true,
  }),
  payload: g.encoded('bytes', g.text('body', { max: 1_000_000 })),
})

export const mqttActions: readonly Action[] = [
  action<readonly IPublishPacket[]>(
    'mqtt PUBLISH',
    { role: 'store', weight: 4 },
    (g) => g.list(4_096, g.object(message(g))),
    (packets, client) =>
      exchange(
        client,
        packets.map((packet) => ({ ...packet, cmd: 'publish', messageId: nextId() })),
      ),
  ),
  action<ISubscribePacket>(
    'mqtt SUBSCRIBE',
    { weight: 16, bytesMax: 1_000_000 },
    (g) =>
      g.object({
        subscriptions: g.list(
          4_096,
          g.object({ topic: filter(g), qos: g.choice(1, 0, 2), rh: g.choice(0, 1), rap: false }),
        ),
        'properties?': g.object({ subscriptionIdentifier: 1, 'userProperties?': userProperties(g) }),
      }),
    (packet, client) => exchange(client, [{ ...packet, cmd: 'subscribe', messageId: nextId() }]),
  ),
  action<string[]>(
    'mqtt UNSUBSCRIBE',
    { weight: 3, bytesMax: 1_000_000 },
    (g) => g.list(4_096, filter(g)),
    (unsubscriptions, client) => exchange(client, [{ cmd: 'unsubscribe', messageId: nextId(), unsubscriptions }]),
  ),
  // It ends the previous connection, which publishes that one's will.
  action<Partial<IConnectPacket>>(
    'mqtt CONNECT',
    { weight: 6, bytesMax: 1_000_000 },
    (g) =>
      g.object({
        clean: false,
        properties: g.object({
          sessionExpiryInterval: 60,
          'receiveMaximum?': 0,
          'maximumPacketSize?': 1_024,
          'userProperties?': userProperties(g),
        }),
        'will?': g.object(message(g)),
      }),
    (more, client) => {
      const packet = connectPacket(client.topic, more)
      const send = (): Promise<string> => {
        client.connection(MqttWire).close()
        return client.connection(MqttWire).connect(packet)
      }
      return { bytes: packet.length, send }
    },
  ),
  action(
    'read mqtt',
    { role: 'read' },
    (g) => g.object({}),
    (_, client) =>
      exchange(client, [
        { cmd: 'subscribe', messageId: nextId(), subscriptions: [{ topic: `${client.topic}/#`, qos: 1 }] },
      ]),
  ),
]
