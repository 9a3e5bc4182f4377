/**
 * Reading messages through a consume queue (RocketMQ DefaultMessageStore.getMessage): units first, then the records they
 * name. Runs in one go while everything is in memory; waits only for the disk, and looks again at the queue afterwards.
 */
import type { Loan } from '../../lib/buffer-pool.ts'
import { frameOffset } from '../../message/entry-frame.ts'
import { isLost } from '../../message/lost-entry.ts'
import {
  recordFault,
  recordQueueId,
  recordQueueOffset,
  recordSize,
  recordTopicLength,
  recordTopicStart,
} from '../../message/record.ts'
import type { ConsumeQueue, UnitRun } from './consume-queue.ts'
import { isRot } from '../common/errors.ts'
import type { FrameSource } from './log-source.ts'
import { unlessLost } from '../commitlog/lost-frames.ts'
import { UNIT_BYTES, isUnitSound, unitOffset, unitSalt, unitSize, unitTagsCode } from '../pages/consume-queue-unit.ts'

export interface PullRequest {
  readonly topic: string
  readonly queueId: number
  readonly queueOffset: number
  readonly maxCount: number
  /** At least one message is given, however large. */
  readonly maxBytes: number
  /** Only messages whose tags hash to one of these; the client looks at the tags themselves. */
  readonly tagsCodes?: ReadonlySet<number> | undefined
  /** Only messages whose record this accepts. */
  readonly accept?: ((record: Buffer) => boolean) | undefined
  /** The slices stay as they are until it ends; without one, for good. */
  readonly loan?: Loan
}

/** RocketMQ GetMessageStatus, in the same order of meaning. */
export type PullStatus =
  | 'found'
  | 'noMatched'
  | 'removing'
  | 'offsetFoundNull'
  | 'overflowOne'
  | 'overflowBadly'
  | 'tooSmall'
  | 'noMessageInQueue'
  | 'noSuchQueue'

export interface PullResult {
  readonly status: PullStatus
  /** Whole records in the order of the queue; neighbours in the log share a slice. Views: not to be written to. */
  readonly slices: readonly Buffer[]
  readonly count: number
  readonly bytes: number
  /** Where to go on from. */
  readonly nextQueueOffset: number
  readonly minQueueOffset: number
  /** One above the highest. */
  readonly maxQueueOffset: number
}

/** Where units come from that the queue has not in memory. */
export interface UnitReader {
  /** Sets `run` to units from `queueOffset` on, in one page; a promise when that needs the disk; false when it cannot. */
  find(queue: ConsumeQueue, queueOffset: number, run: UnitRun): boolean | Promise<boolean>
  /** Makes the page that holds `queueOffset` again from the log: it was found damaged. */
  repair(queue: ConsumeQueue, queueOffset: number): Promise<void>
}

/** Units looked at for one pull, at least: RocketMQ's maxFilterMessageSize, 16,000 bytes of 20-byte units. */
const SCAN_UNITS = 800
/** After this many repairs in one pull the queue is given up as unreadable here. */
const REPAIRS_MAX = 2

export class QueuePull {
  readonly #queue: ConsumeQueue
  readonly #request: PullRequest
  readonly #topic: Buffer
  readonly #log: FrameSource
  readonly #units: UnitReader
  readonly #run: UnitRun = { bytes: EMPTY, at: 0, end: 0 }
  readonly #slices: Buffer[] = []
  readonly #scanEnd: number
  #status: PullStatus = 'noMatched'
  #next: number
  #count = 0
  #bytes = 0
  #repairs = 0
  #isDone = false
  /** The frame used last: records of one entry lie in one. */
  #frame: Buffer = EMPTY
  #frameOffset = 0
  /** Of that frame, what was taken and is no slice yet: it may still grow. A view for each record was a tenth of a pull's time. */
  #takenFrom = 0
  #takenUntil = 0

  constructor(deps: {
    queue: ConsumeQueue
    topic: Buffer
    log: FrameSource
    units: UnitReader
    request: PullRequest
  }) {
    this.#queue = deps.queue
    this.#topic = deps.topic
    this.#log = deps.log
    this.#units = deps.units
    this.#request = deps.request
    this.#next = deps.request.queueOffset
    this.#scanEnd = deps.request.queueOffset + Math.max(SCAN_UNITS, deps.request.maxCount)
  }

  run(): PullResult | Promise<PullResult> {
    const wait = this.#advance()
    return wait === undefined ? this.#result() : this.#resume(wait)
  }

  async #resume(first: Promise<unknown>): Promise<PullResult> {
    let wait: Promise<unknown> | undefined = first
    while (wait !== undefined) {
      await wait
      if (this.#queue.isRemoved) return emptyResult('noSuchQueue', 0, 0, 0)
      if (this.#next < this.#queue.min) {
        // Retention went over the place while the disk was waited for.
        if (this.#count > 0) break
        return emptyResult('tooSmall', this.#queue.min, this.#queue.min, this.#queue.next)
      }
      wait = this.#advance()
    }
    return this.#result()
  }

  /** Takes units until the pull is full or the queue ends; a promise when the disk must be waited for. */
  #advance(): Promise<unknown> | undefined {
    const run = this.#run
    const queue = this.#queue
    while (!this.#isDone && this.#next < queue.next && this.#next < this.#scanEnd) {
      if (!queue.findInMemory(this.#next, run)) {
        const found = this.#units.find(queue, this.#next, run)
        if (found instanceof Promise) return found
        if (!found) return this.#repair()
      }
      const wait = this.#takeRun()
      if (wait !== undefined) return wait
    }
    return undefined
  }

  /** Takes the units of one run, or as many as the pull has room for; a promise when the disk must be waited for. */
  #takeRun(): Promise<unknown> | undefined {
    const { bytes, at: from, end } = this.#run
    const { tagsCodes, accept, maxBytes, maxCount } = this.#request
    const { number: queueNumber, minUnitOffset } = this.#queue
    for (let at = from; at < end; at += UNIT_BYTES) {
      if (this.#next >= this.#scanEnd || this.#next >= this.#queue.next) return undefined
      if (!isUnitSound(bytes, at, unitSalt(queueNumber, this.#next))) return this.#repair()
      const size = unitSize(bytes, at)
      if (this.#count > 0 && (this.#count >= maxCount || this.#bytes + size > maxBytes)) {
        this.#isDone = true
        return undefined
      }
      if (tagsCodes !== undefined && !tagsCodes.has(unitTagsCode(bytes, at))) {
        this.#next++
        continue
      }
      const offset = unitOffset(bytes, at, minUnitOffset)
      if (!this.#hasFrame(offset)) return this.#readFrame(offset)
      const start = offset - this.#frameOffset
      if (!this.#isNamed(start, size)) return this.#repair()
      this.#next++
      if (accept === undefined || accept(this.#frame.subarray(start, start + size))) this.#take(start, size)
    }
    return undefined
  }

  /** The record at `start` of the frame. */
  #take(start: number, size: number): void {
    if (start !== this.#takenUntil) this.#beginSlice(start)
    this.#takenUntil += size
    this.#count++
    this.#bytes += size
    this.#status = 'found'
  }

  /** What was taken so far becomes a slice. */
  #beginSlice(start: number): void {
    if (this.#takenUntil > this.#takenFrom) this.#slices.push(this.#frame.subarray(this.#takenFrom, this.#takenUntil))
    this.#takenFrom = start
    this.#takenUntil = start
  }

  /** Whether the frame that holds `offset` is the one used last, or is in memory and becomes that. */
  #hasFrame(offset: number): boolean {
    const at = offset - this.#frameOffset
    if (at >= 0 && at < this.#frame.length) return true
    const frame = this.#log.frameInMemory(offset, this.#request.loan)
    // Why there is none is told by who reads the disk.
    if (frame === undefined || isLost(frame)) return false
    this.#useFrame(frame)
    return true
  }

  async #readFrame(offset: number): Promise<void> {
    const found = this.#log.frameAt(offset, this.#request.loan).then((frame) => unlessLost(frame, offset))
    const frame = await found.catch((error: unknown) => this.#failed(error))
    if (this.#isDone) return
    if (frame !== undefined) return this.#useFrame(frame)
    // The record left the log; the queue's minimum follows. RocketMQ: MESSAGE_WAS_REMOVING, and on with the next.
    if (this.#count === 0) this.#status = 'removing'
    this.#next++
  }

  /** What has rotted takes nothing from what lies before it. */
  #failed(error: unknown): undefined {
    if (!isRot(error) || this.#next === this.#request.queueOffset) throw error
    this.#isDone = true
  }

  #useFrame(frame: Buffer): void {
    this.#beginSlice(0)
    this.#frame = frame
    this.#frameOffset = frameOffset(frame, 0)
  }

  /** Whether the bytes at `start` of the frame are the record that the unit names: this queue, this place. */
  #isNamed(start: number, size: number): boolean {
    const frame = this.#frame
    const end = start + size
    if (end > frame.length || recordFault(frame, start, end) !== undefined) return false
    if (recordSize(frame, start) !== size || recordQueueId(frame, start) !== this.#queue.queueId) return false
    if (recordQueueOffset(frame, start) !== this.#next) return false
    const topicStart = recordTopicStart(frame, start)
    const topicLength = recordTopicLength(frame, start)
    if (topicLength !== this.#topic.length) return false
    for (let i = 0; i < topicLength; i++) if (frame[topicStart + i] !== this.#topic[i]) return false
    return true
  }

  #repair(): Promise<unknown> | undefined {
    if (++this.#repairs > REPAIRS_MAX) {
      if (this.#count === 0) this.#status = 'offsetFoundNull'
      this.#isDone = true
      return undefined
    }
    return this.#units.repair(this.#queue, this.#next)
  }

  #result(): PullResult {
    this.#beginSlice(0)
    return {
      status: this.#status,
      slices: this.#slices,
      count: this.#count,
      bytes: this.#bytes,
      nextQueueOffset: this.#next,
      minQueueOffset: this.#queue.min,
      maxQueueOffset: this.#queue.next,
    }
  }
}

/** A result without messages. */
export function emptyResult(status: PullStatus, next: number, min: number, max: number): PullResult {
  return { status, slices: [], count: 0, bytes: 0, nextQueueOffset: next, minQueueOffset: min, maxQueueOffset: max }
}

const EMPTY = Buffer.alloc(0)
