/**
 * Ordered notices between two threads, through a ring in each direction. What one event loop turn sends is a batch, for
 * which the receiver is woken at most once.
 *
 *     4          4            headLength                        rest
 *     | length | headLength | [name, ...arguments], MessagePack | body |
 */
import type { Buffer } from 'node:buffer'
import { Packr, RESERVE_START_SPACE, Unpackr } from 'msgpackr'
import { assert, present } from '../../lib/assert.ts'
import { type Block, BufferPool } from '../../lib/buffer-pool.ts'
import { type Clock, oncePerTurn } from '../../lib/clock.ts'
import { FrameSplitter } from '../frame.ts'
import { RingReader, ringMemory, RingWriter } from './ring.ts'

/** A kind of notice. `Args` are plain data. Both threads run the same code, so they are not validated. */
export interface Notice<Args extends readonly unknown[]> {
  readonly name: string
  /** Only carries the type. */
  readonly args?: Args
}

export const notice = <Args extends readonly unknown[] = []>(name: string): Notice<Args> => ({ name })

/** `body` belongs to the receiver. If it is in a `block`, releasing that lets the channel reuse its memory. */
export type Receiver<Args> = (args: Args, body: Buffer, block: Block | undefined) => void

/** One side's view of the memory. It can be passed to a thread. */
export interface ChannelEnd {
  readonly input: SharedArrayBuffer
  readonly output: SharedArrayBuffer
}

export interface ChannelDeps {
  readonly end: ChannelEnd
  /** Makes the other thread call `wake`. */
  readonly wakeOther: () => void
  readonly clock: Pick<Clock, 'endOfTurn'>
}

/** Ended once the body has been copied. */
interface Loan {
  end(): void
}

const RING_BYTES = 4 * 1024 * 1024
const PREFIX_BYTES = 8
const NOTICE_BYTES_MAX = 2 ** 31
/** Output of this size is published before the end of the turn, so that the other thread can start on it. */
const PUBLISH_BYTES = 131_072
/** Reading this many takes a few milliseconds. Timers and sockets are served before it continues. */
const NOTICES_PER_READ = 1_024
const SPARE_BYTES = 8 * 1024 * 1024
const NO_BODY: readonly Buffer[] = []
/** The names of an object's fields cross once, and are then referred to by number. */
const codecOptions = () => ({ sequential: true, maxOwnStructures: 1_024 })

export function channelEnds(ringBytes = RING_BYTES): readonly [ChannelEnd, ChannelEnd] {
  const first = ringMemory(ringBytes)
  const second = ringMemory(ringBytes)
  return [
    { input: first, output: second },
    { input: second, output: first },
  ]
}

export class Channel {
  /** Counts the notices that have arrived. */
  received = 0
  readonly #deps: ChannelDeps
  readonly #reader: RingReader
  readonly #writer: RingWriter
  readonly #packr = new Packr(codecOptions())
  readonly #unpackr = new Unpackr(codecOptions())
  readonly #splitter: FrameSplitter
  readonly #receivers = new Map<string, Receiver<never>>()
  readonly #publishAtEndOfTurn: () => void
  /** What has not fitted into the ring. The senders bound it, by the requests that they allow in flight. */
  #backlog: (Buffer | Loan)[] = []
  #backlogBytes = 0
  #readUntil = 0
  #isPolling = false
  #isClosed = false

  constructor(deps: ChannelDeps) {
    this.#deps = deps
    this.#reader = new RingReader(deps.end.input)
    this.#writer = new RingWriter(deps.end.output)
    this.#publishAtEndOfTurn = oncePerTurn(deps.clock, () => this.publish())
    this.#splitter = new FrameSplitter({
      maxBytes: NOTICE_BYTES_MAX,
      blocks: new BufferPool(SPARE_BYTES),
      onFrame: (frame, block) => this.#receive(frame, block),
    })
  }

  /** The bytes that wait for room in the ring. */
  get backlogBytes(): number {
    return this.#backlogBytes
  }

  on<Args extends readonly unknown[]>({ name }: Notice<Args>, receiver: Receiver<Args>): void {
    assert(!this.#receivers.has(name), 'two receivers for the notice %', name)
    this.#receivers.set(name, receiver)
  }

  /** `body` must not change until `loan` has ended. After `close`, the notice is dropped. */
  send<Args extends readonly unknown[]>(
    { name }: Notice<Args>,
    args: NoInfer<Args>,
    body = NO_BODY,
    loan?: Loan,
  ): void {
    if (this.#isClosed) return
    const head = this.#packr.pack([name, args], RESERVE_START_SPACE | PREFIX_BYTES)
    let length = head.length - 4
    for (const part of body) length += part.length
    head.writeUInt32BE(length, 0)
    head.writeUInt32BE(head.length - PREFIX_BYTES, 4)
    this.#write(head)
    for (const part of body) this.#write(part)
    if (loan !== undefined) this.#write(loan)
    if (this.#writer.unpublishedBytes >= PUBLISH_BYTES) this.publish()
    else this.#publishAtEndOfTurn()
  }

  /** Passes on what has been sent, without waiting for the end of the turn. */
  publish(): void {
    if (!this.#isClosed && this.#writer.publish()) this.#deps.wakeOther()
  }

  /** The other thread has published notices, or has made room for ours. */
  wake(): void {
    if (this.#backlog.length > 0) {
      const backlog = this.#backlog
      this.#backlog = []
      this.#backlogBytes = 0
      for (const piece of backlog) this.#write(piece)
      this.publish()
    }
    if (!this.#isPolling) this.#poll()
  }

  /** Reads all that the other thread has published, once it has ended. */
  drain(): void {
    while (!this.#isClosed && !this.#reader.sleep()) this.#read()
  }

  close(): void {
    this.#isClosed = true
    this.#splitter.stop()
    this.#backlog = []
    this.#backlogBytes = 0
  }

  #write(piece: Buffer | Loan): void {
    const isInTurn = this.#backlog.length === 0
    if ('end' in piece) {
      if (isInTurn) piece.end()
      else this.#backlog.push(piece)
      return
    }
    const written = isInTurn ? this.#writer.write(piece) : 0
    if (written === piece.length) return
    this.#backlog.push(written === 0 ? piece : piece.subarray(written))
    this.#backlogBytes += piece.length - written
  }

  /** Looks again at the end of the turn, so that a busy thread need not be woken. */
  readonly #poll = (): void => {
    this.#isPolling = !this.#isClosed && !this.#reader.sleep()
    if (!this.#isPolling) return
    this.#deps.clock.endOfTurn(this.#poll)
    this.#read()
  }

  #read(): void {
    this.#readUntil = this.received + NOTICES_PER_READ
    const length = this.#splitter.pushWhile(this.#reader.peek(), this.#mayContinue)
    if (this.#reader.consume(length)) this.#deps.wakeOther()
  }

  readonly #mayContinue = (): boolean => this.received < this.#readUntil

  #receive(frame: Buffer, block: Block | undefined): boolean {
    const end = 4 + frame.readUInt32BE(0)
    const [name, args]: [string, never] = this.#unpackr.unpack(frame, { start: 4, end })
    this.received++
    present(this.#receivers.get(name), 'the receiver of a notice')(args, frame.subarray(end), block)
    return !this.#isClosed
  }
}
