/** A link on which the client sends: it grants credit, reassembles messages and settles them (AMQP 1.0 §2.6). */
import { type Composite, composite, errorValue, type Value } from './codec.ts'
import { AmqpError } from './errors.ts'
import type { Ending, Link, Port, Incoming, Sink } from './link.ts'
import { Sections } from './messages.ts'

interface Partial {
  readonly id: number
  readonly format: number
  readonly parts: Buffer[]
  transactionId: Buffer | undefined
  isSettled: boolean
  bytes: number
  heldBytes: number
}

const CREDIT = 256
/** Memory for a frame of a partial message besides its payload. */
const PART_OVERHEAD = 256

export class IncomingLink implements Link {
  readonly #port: Port
  readonly #sink: Sink
  #deliveryCount: number
  #credit = 0
  #inFlight = 0
  #partial: Partial | undefined
  #isClosed = false

  constructor(port: Port, sink: Sink, initialDeliveryCount: number) {
    this.#port = port
    this.#sink = sink
    this.#deliveryCount = initialDeliveryCount
  }

  get description(): string {
    return this.#sink.description
  }

  start(): void {
    if (this.#isClosed || this.#credit + this.#inFlight > CREDIT / 2) return
    this.#credit = CREDIT - this.#inFlight
    this.#port.flow(this.#deliveryCount, this.#credit, false)
  }

  onFlow(flow: Composite): void {
    // A sender may give up credit by advancing its count.
    const skipped = ((flow.uint(5) ?? this.#deliveryCount) - this.#deliveryCount) | 0
    if (skipped > 0) {
      this.#deliveryCount = (this.#deliveryCount + skipped) >>> 0
      this.#credit = Math.max(0, this.#credit - skipped)
    }
    if (flow.flag(9)) this.#port.flow(this.#deliveryCount, this.#credit, false)
    this.start()
  }

  onTransfer(transfer: Composite, payload: Buffer): Promise<void> | void {
    const { peer } = this.#port
    if (transfer.flag(8)) return this.#port.fail(new AmqpError('not-implemented', 'deliveries cannot be resumed'))
    if (this.#partial === undefined) {
      if (this.#credit === 0) {
        return this.#port.fail(new AmqpError('link:transfer-limit-exceeded', 'the link has no credit'))
      }
      const id = transfer.requiredUint(1)
      const format = transfer.uint(3) ?? 0
      this.#partial = { id, format, parts: [], transactionId: undefined, isSettled: false, bytes: 0, heldBytes: 0 }
      this.#deliveryCount = (this.#deliveryCount + 1) >>> 0
      this.#credit--
      this.#inFlight++
    }
    const partial = this.#partial
    const state = transfer.composite(7)
    if (state?.name === 'transactional-state') partial.transactionId = Buffer.from(state.bytes(0) ?? [])
    partial.isSettled ||= transfer.flag(4)
    // The rest of an oversized message is discarded, so that the link stays usable.
    partial.bytes += payload.length
    if (partial.bytes <= peer.maxMessageBytes) {
      partial.parts.push(Buffer.from(payload))
      partial.heldBytes += payload.length + PART_OVERHEAD
      peer.hold(payload.length + PART_OVERHEAD)
    }
    const isAborted = transfer.flag(9)
    if (transfer.flag(5) && !isAborted) return undefined
    this.#dropPartial()
    if (!isAborted) return this.#receive(partial)
    this.#inFlight--
    return this.start()
  }

  async close(ending: Ending): Promise<void> {
    this.#isClosed = true
    this.#dropPartial()
    await this.#sink.close?.(ending)
  }

  #receive({ id, format, parts, bytes, transactionId, isSettled }: Partial): Promise<void> | void {
    const { peer } = this.#port
    const finish = (outcome: Value | void): void => {
      const state = outcome ?? composite('accepted')
      if (!isSettled) {
        this.#port.settle(id, transactionId ? composite('transactional-state', transactionId, state) : state)
      }
      this.#inFlight--
      this.start()
    }
    const reject = (cause: unknown): void => {
      const error = peer.report(cause)
      if (error === undefined) return
      peer.counters.rejected++
      if (transactionId !== undefined) peer.transactions.spoil(transactionId, error)
      // A settled message has no outcome that could carry the error.
      if (isSettled) this.#port.fail(error)
      finish(composite('rejected', errorValue(error)))
    }
    const complete: Incoming['complete'] = (work) =>
      work === undefined ? finish() : peer.track(work.then(finish, reject), bytes)
    try {
      if (bytes > peer.maxMessageBytes) {
        throw new AmqpError(
          'link:message-size-exceeded',
          `the message has ${bytes} bytes, above the limit of ${peer.maxMessageBytes}; see maxMessageSize`,
        )
      }
      if (format !== 0) throw new AmqpError('not-implemented', `message format ${format} is not supported`)
      const sections = new Sections(parts.length === 1 && parts[0] !== undefined ? parts[0] : Buffer.concat(parts))
      const receiving = this.#sink.receive({ sections, bytes, transactionId, complete })
      return receiving instanceof Promise ? receiving.catch(reject) : undefined
    } catch (error) {
      return reject(error)
    }
  }

  #dropPartial(): void {
    this.#port.peer.hold(-(this.#partial?.heldBytes ?? 0))
    this.#partial = undefined
  }
}
