/**
 * Ordered notices between two threads, through a ring in each direction. What one event loop turn sends is a batch, for
 * which the receiver is woken at most once.
 *
 *     4          4      4            headLength                     rest
 *     | length | kind | headLength | arguments (`value-codec.ts`) | body |
 *
 * A side numbers the kinds of notices as it first sends them. Kind 0 announces the name of the next number.
 */
import { Buffer } from 'node:buffer'
import { assert, present } from '../../lib/assert.ts'
import { type Block, BufferPool } from '../../lib/buffer-pool.ts'
import { type Clock, oncePerTurn } from '../../lib/clock.ts'
import { BLOCK_BYTES_MIN, FrameSplitter } from '../frame.ts'
import { RingReader, ringMemory, RingWriter } from './ring.ts'
import { ValueReader, ValueWriter } from './value-codec.ts'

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
const LENGTH_BYTES = 4
const PREFIX_BYTES = 12
const ANNOUNCEMENT = 0
const NOTICE_BYTES_MAX = 2 ** 31
/** Output of this size is published before the end of the turn, so that the other thread can start on it. */
const PUBLISH_BYTES = 131_072
/** Reading this many takes a few milliseconds. Timers and sockets are served before it continues. */
const NOTICES_PER_READ = 1_024
const SPARE_BYTES = 8 * 1024 * 1024
const NO_BODY: readonly Buffer[] = []
const EMPTY = Buffer.alloc(0)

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
  /** The heads of the notices since the last body. */
  readonly #heads = new ValueWriter()
  readonly #values = new ValueReader()
  readonly #blocks = new BufferPool(SPARE_BYTES)
  /** For a notice that arrives in pieces. */
  readonly #splitter: FrameSplitter
  readonly #receivers = new Map<string, Receiver<never>>()
  readonly #sentKinds = new Map<string, number>()
  readonly #receivedKinds: Receiver<never>[] = [
    ([name]: [string]) => void this.#receivedKinds.push(present(this.#receivers.get(name), 'the receiver of a notice')),
  ]
  readonly #publishAtEndOfTurn: () => void
  /** What has not fitted into the ring. The senders bound it, by the requests that they allow in flight. */
  #backlog: (Buffer | Loan)[] = []
  #backlogBytes = 0
  #isPolling = false
  #isClosed = false

  constructor(deps: ChannelDeps) {
    this.#deps = deps
    this.#reader = new RingReader(deps.end.input)
    this.#writer = new RingWriter(deps.end.output)
    this.#publishAtEndOfTurn = oncePerTurn(deps.clock, () => this.publish())
    this.#splitter = new FrameSplitter({
      maxBytes: NOTICE_BYTES_MAX,
      blocks: this.#blocks,
      onFrame: (frame, block) => {
        this.#receive(frame, 0, frame.subarray(bodyStartOf(frame, 0)), block)
        return !this.#isClosed
      },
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
    let bodyBytes = 0
    for (const part of body) bodyBytes += part.length
    this.#writeHead(this.#sentKinds.get(name) ?? this.#announce(name), args, bodyBytes)
    if (bodyBytes > 0) this.#flushHeads()
    for (const part of body) if (part.length > 0) this.#write(part)
    if (loan !== undefined) this.#write(loan)
    if (this.#writer.unpublishedBytes + this.#heads.length >= PUBLISH_BYTES) this.publish()
    else this.#publishAtEndOfTurn()
  }

  /** Passes on what has been sent, without waiting for the end of the turn. */
  publish(): void {
    if (this.#isClosed) return
    this.#flushHeads()
    if (this.#writer.publish()) this.#deps.wakeOther()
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

  #announce(name: string): number {
    this.#writeHead(ANNOUNCEMENT, [name], 0)
    this.#sentKinds.set(name, this.#sentKinds.size + 1)
    return this.#sentKinds.size
  }

  #writeHead(kind: number, args: readonly unknown[], bodyBytes: number): void {
    const heads = this.#heads
    const start = heads.write(kind, args, PREFIX_BYTES)
    heads.setWord(start, heads.length - start - LENGTH_BYTES + bodyBytes)
    heads.setWord(start + 4, kind)
    heads.setWord(start + 8, heads.length - start - PREFIX_BYTES)
  }

  #flushHeads(): void {
    const { bytes, length } = this.#heads
    if (length === 0) return
    const written = this.#backlog.length === 0 ? this.#writer.write(bytes, length) : 0
    if (written < length) this.#putOff(Buffer.from(bytes.subarray(written, length)))
    this.#heads.clear()
  }

  #putOff(piece: Buffer): void {
    this.#backlog.push(piece)
    this.#backlogBytes += piece.length
  }

  #write(piece: Buffer | Loan): void {
    const isInTurn = this.#backlog.length === 0
    if ('end' in piece) {
      if (isInTurn) piece.end()
      else this.#backlog.push(piece)
      return
    }
    const written = isInTurn ? this.#writer.write(piece) : 0
    if (written < piece.length) this.#putOff(written === 0 ? piece : piece.subarray(written))
  }

  /** Looks again at the end of the turn, so that a busy thread need not be woken. */
  readonly #poll = (): void => {
    this.#isPolling = !this.#isClosed && !this.#reader.sleep()
    if (!this.#isPolling) return
    this.#deps.clock.endOfTurn(this.#poll)
    this.#read()
  }

  #read(): void {
    const input = this.#reader.peek()
    const until = this.received + NOTICES_PER_READ
    let at = 0
    while (at < input.length && this.received < until && !this.#isClosed) at = this.#readNotice(input, at)
    if (this.#reader.consume(at)) this.#deps.wakeOther()
  }

  /** Returns the next position in `input`. Of a notice that is there whole, only the body is copied. */
  #readNotice(input: Buffer, at: number): number {
    const start = at + LENGTH_BYTES
    const end = this.#splitter.isBetweenFrames && start <= input.length ? start + input.readUInt32BE(at) : Infinity
    if (end > input.length) return at + this.#splitter.pushWhile(input.subarray(at), never)
    const bodyStart = bodyStartOf(input, start)
    const length = end - bodyStart
    const block = length < BLOCK_BYTES_MIN ? undefined : this.#blocks.acquire(length)
    const body = block?.bytes.subarray(0, length) ?? (length === 0 ? EMPTY : Buffer.allocUnsafe(length))
    if (length > 0) input.copy(body, 0, bodyStart, end)
    this.#receive(input, start, body, block)
    return end
  }

  #receive(bytes: Buffer, start: number, body: Buffer, block: Block | undefined): void {
    const kind = bytes.readUInt32BE(start)
    const args = this.#values.read(bytes, start + PREFIX_BYTES - LENGTH_BYTES)
    if (kind !== ANNOUNCEMENT) this.received++
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- `send` has checked them against the same notice
    present(this.#receivedKinds[kind], 'the kind of a notice')(args as never, body, block)
  }
}

const never = (): boolean => false

/** `start` follows the length of the notice. */
const bodyStartOf = (bytes: Buffer, start: number): number =>
  start + PREFIX_BYTES - LENGTH_BYTES + bytes.readUInt32BE(start + 4)
