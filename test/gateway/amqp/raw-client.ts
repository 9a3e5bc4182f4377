/** Sends and receives single AMQP frames, for transactions, which rhea lacks, and for malformed input. */
import { connect, type Socket } from 'node:net'
import {
  Composite,
  composite,
  decode,
  described,
  encode,
  type Field,
  type Name,
  type Value,
} from '../../../src/gateway/amqp/codec.ts'
import { Sections } from '../../../src/gateway/amqp/messages.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'

export const HEADER = Buffer.from('AMQP\0\x01\0\0', 'latin1')

export function frame(body: Value | Buffer, payload: Buffer = Buffer.alloc(0)): Buffer {
  const bytes = Buffer.concat([Buffer.of(0, 0, 0, 0, 2, 0, 0, 0), Buffer.isBuffer(body) ? body : encode(body), payload])
  bytes.writeUInt32BE(bytes.length)
  return bytes
}

export const PREAMBLE = Buffer.concat([
  HEADER,
  frame(composite('open', 'raw')),
  frame(composite('begin', undefined, 0, 2 ** 30, 2 ** 30)),
])
export const attach = (handle: number, isReceiver: boolean, terminus: Value | undefined): Value =>
  composite(
    'attach',
    `link-${handle}`,
    handle,
    isReceiver,
    undefined,
    undefined,
    ...(isReceiver ? [terminus, undefined] : [undefined, terminus]),
    undefined,
    undefined,
    0,
  )
export const credit = (handle: number, count: number): Value =>
  composite('flow', 0, 2 ** 30, 0, 2 ** 30, handle, 0, count)
export const body = (field: Field): Buffer => encode(described('amqp-value', field))

interface Frame {
  readonly fields: Composite
  readonly payload: Buffer
}

export class RawClient {
  readonly socket: Socket
  isClosed = false
  readonly #frames: Frame[] = []
  #input = Buffer.alloc(0)
  #handles = 0
  #deliveries = 0

  constructor(port: number, preamble: Buffer = PREAMBLE) {
    this.socket = connect({ port, host: '127.0.0.1', noDelay: true })
    this.socket
      .on('error', () => {})
      .on('close', () => {
        this.isClosed = true
      })
    this.socket.on('data', (chunk: Buffer) => this.#read(chunk)).write(preamble)
    opened(this)
  }

  write(performative: Value | Buffer, payload?: Buffer): void {
    this.socket.write(frame(performative, payload))
  }

  /** Removes the first frame of this kind. Throws if the connection closes first. */
  next(name: Name): Promise<Frame> {
    return until(
      `a ${name} frame arrives`,
      () => {
        const at = this.#frames.findIndex(({ fields }) => fields.name === name)
        if (at < 0 && this.isClosed) throw new Error(`closed before a ${name} frame`)
        return at >= 0 && this.#frames.splice(at, 1)[0]
      },
      60_000,
    )
  }

  async closeCondition(): Promise<string | undefined> {
    return (await this.next('close')).fields.composite(0)?.text(0)
  }

  async attach(isReceiver: boolean, terminus: Value): Promise<number> {
    const handle = this.#handles++
    this.write(attach(handle, isReceiver, terminus))
    await this.next('attach')
    if (isReceiver) this.write(credit(handle, 1_000))
    return handle
  }

  /** Resolves with the delivery's state. */
  async transfer(handle: number, payload: Buffer, transaction?: Buffer): Promise<Composite | undefined> {
    const state = transaction && composite('transactional-state', transaction)
    this.write(
      composite('transfer', handle, this.#deliveries++, Buffer.of(0), 0, false, false, undefined, state),
      payload,
    )
    return (await this.next('disposition')).fields.composite(4)
  }

  async declare(coordinator: number): Promise<Buffer> {
    const state = await this.transfer(coordinator, control('declare'))
    return state?.bytes(0) ?? Buffer.alloc(0)
  }

  /** Resolves with `accepted`, or the condition of the rejection. */
  async commit(coordinator: number, transaction: Buffer): Promise<string | undefined> {
    return outcomeOf(await this.transfer(coordinator, control('discharge', transaction, false)))
  }

  /** Receives a message and accepts it in a transaction. Resolves with its body. */
  async acceptNext(transaction: Buffer): Promise<unknown> {
    const { fields, payload } = await this.next('transfer')
    const state = composite('transactional-state', transaction, composite('accepted'))
    this.write(composite('disposition', true, fields.uint(1), undefined, true, state))
    return new Sections(payload).body[0]?.value
  }

  close(): void {
    this.socket.destroy()
  }

  #read(chunk: Buffer): void {
    this.#input = Buffer.concat([this.#input, chunk])
    while (this.#input.length >= 8) {
      const isHeader = this.#input.toString('latin1', 0, 4) === 'AMQP'
      const size = isHeader ? 8 : this.#input.readUInt32BE(0)
      if (this.#input.length < size) return
      const bytes = this.#input.subarray(8, size)
      this.#input = this.#input.subarray(size)
      for (const value of decode(bytes, 1)) {
        this.#frames.push({ fields: new Composite(value), payload: bytes.subarray(value.end) })
      }
    }
  }
}

export const outcomeOf = (state: Composite | undefined): string | undefined =>
  state?.name === 'rejected' ? state.composite(0)?.text(0) : state?.name

/** An `amqp-value` section around a described list. */
export const control = (name: Name, ...fields: readonly Field[]): Buffer =>
  Buffer.concat([Buffer.of(0, 0x53, 0x77), encode(composite(name, ...fields))])
