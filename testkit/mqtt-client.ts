/**
 * A packet-level MQTT client for tests and benchmarks. It sends only what it is told to, and acknowledges nothing by
 * itself.
 */
import { connect, type Socket } from 'node:net'
import mqttPacket, {
  type IConnackPacket,
  type IConnectPacket,
  type IPublishPacket,
  type ISubscribePacket,
  type ISubscription,
  type Packet,
  type QoS,
} from 'mqtt-packet'

export type ConnectOptions = Partial<Omit<IConnectPacket, 'cmd'>>
type PacketOf<Cmd> = Extract<Packet, { cmd: Cmd }>

export class RawMqttClient {
  readonly socket: Socket
  readonly version: 3 | 4 | 5
  /** Resolves when the connection has closed. */
  readonly closed: Promise<void>
  /** If set, it gets the packets instead of `next`. */
  onPacket: ((packet: Packet) => void) | undefined
  readonly #packets: Packet[] = []
  #wake = (): void => {}
  #lastPacketId = 0

  /** `address` is `host:port`. */
  constructor(address: string, version: 3 | 4 | 5 = 5) {
    const [host, port] = address.split(':')
    this.version = version
    this.socket = connect({ host, port: Number(port), noDelay: true })
    const parser = mqttPacket.parser({ protocolVersion: version })
    parser.on('packet', (packet) => {
      if (this.onPacket !== undefined) return this.onPacket(packet)
      this.#packets.push(packet)
      this.#wake()
    })
    this.socket.on('data', (chunk: Buffer) => parser.parse(chunk)).on('error', () => undefined)
    this.closed = new Promise((resolve) => this.socket.once('close', () => resolve()))
    void this.closed.then(() => this.#wake())
  }

  send(packet: Packet | Buffer): this {
    this.socket.write(Buffer.isBuffer(packet) ? packet : mqttPacket.generate(packet, { protocolVersion: this.version }))
    return this
  }

  /** The first unread packet of this type. Rejects if the connection closes without one. */
  async next<Cmd extends Packet['cmd']>(cmd: Cmd): Promise<PacketOf<Cmd>> {
    for (;;) {
      const found = this.#packets.find((packet): packet is PacketOf<Cmd> => packet.cmd === cmd)
      if (found !== undefined) {
        this.#packets.splice(this.#packets.indexOf(found), 1)
        return found
      }
      if (this.socket.closed) {
        throw new Error(`closed while waiting for ${cmd}; unread: ${JSON.stringify(this.#packets).slice(0, 500)}`)
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
    }
  }

  /** The packets that `next` has not returned. */
  get unread(): readonly Packet[] {
    return this.#packets
  }

  connect(options: ConnectOptions = {}): Promise<IConnackPacket> {
    const { version: protocolVersion } = this
    const protocolId = protocolVersion === 3 ? 'MQIsdp' : 'MQTT'
    return this.send({
      cmd: 'connect',
      protocolId,
      protocolVersion,
      clientId: '',
      clean: true,
      keepalive: 0,
      ...options,
    }).next('connack')
  }

  /** Resolves with the granted QoS or the reason code. */
  async subscribe(
    topic: string,
    options: Partial<ISubscription> = {},
    properties?: ISubscribePacket['properties'],
  ): Promise<unknown> {
    const subscriptions = [{ topic, qos: 2 as const, ...options }]
    this.send({ cmd: 'subscribe', messageId: this.packetId(), subscriptions, ...(properties && { properties }) })
    return (await this.next('suback')).granted[0]
  }

  /** Also shows that the server has processed all earlier packets. */
  async unsubscribe(topic: string): Promise<unknown> {
    return (
      await this.send({ cmd: 'unsubscribe', messageId: this.packetId(), unsubscriptions: [topic] }).next('unsuback')
    ).granted?.[0]
  }

  /** Completes the whole exchange, and resolves with the reason code of PUBACK or PUBREC. */
  async publish(
    topic: string,
    payload: string | Buffer,
    qos: QoS = 1,
    rest: Partial<IPublishPacket> = {},
  ): Promise<number> {
    const messageId = this.packetId()
    this.send({ cmd: 'publish', topic, payload, qos, messageId, retain: false, dup: false, ...rest })
    if (qos === 0) return 0
    const { reasonCode = 0 } = await this.next(qos === 1 ? 'puback' : 'pubrec')
    if (qos === 2 && reasonCode < 0x80) await this.send({ cmd: 'pubrel', messageId }).next('pubcomp')
    return reasonCode
  }

  /** The next message, after completing its exchange. */
  async receive(): Promise<IPublishPacket> {
    const packet = await this.next('publish')
    const { qos, messageId = 0 } = packet
    if (qos === 2) await this.send({ cmd: 'pubrec', messageId }).next('pubrel')
    if (qos > 0) this.send({ cmd: qos === 1 ? 'puback' : 'pubcomp', messageId })
    return packet
  }

  /** The payloads that arrive before the message `last`. */
  async receiveUntil(last: string): Promise<string[]> {
    const payloads: string[] = []
    for (;;) {
      const text = String((await this.receive()).payload)
      if (text === last) return payloads
      payloads.push(text)
    }
  }

  async disconnect(): Promise<void> {
    this.send({ cmd: 'disconnect' }).socket.end()
    await this.closed
  }

  packetId(): number {
    this.#lastPacketId = (this.#lastPacketId % 65_535) + 1
    return this.#lastPacketId
  }
}
