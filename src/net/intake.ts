/**
 * The read side of a connection. It decides when input is parsed and accounts for the memory and CPU time used.
 * Deferred input is pushed back into the paused socket, so that end-of-stream is still seen after the last frame.
 */
import { Buffer } from 'node:buffer'
import type { Clock, Timer } from '../lib/clock.ts'
import type { Input } from './arrivals.ts'
import type { BufferBudget, BufferHolder } from './buffer-budget.ts'
import type { FrameSplitter } from './frame.ts'
import type { InputWait } from './input-wait.ts'
import type { Reader, ReadScheduler } from './read-scheduler.ts'
import type { StreamSocket } from './sockets.ts'

/** The memory and CPU budgets shared by a class of connections. */
export interface Pool {
  readonly budget: BufferBudget
  readonly scheduler: ReadScheduler
}

type Parser = Pick<FrameSplitter, 'pushWhile' | 'assemblyBytes' | 'pendingFrameBytes' | 'missingBytes' | 'stop'>

export interface IntakeDeps {
  readonly socket: StreamSocket
  readonly owner: string
  /** Creates the consumer of the input, which calls `onFrame` before it handles each frame. */
  readonly parser: (onFrame: () => void) => Parser
  /** Set for a `MeteredSocket`, whose parser passes bytes on without framing them and which is paused often. */
  readonly isStream?: boolean
  /** Undefined for outbound connections, which are few and bounded by per-connection limits. */
  readonly pool: Pool | undefined
  /** Set for accepted connections. */
  readonly inputWait?: InputWait
  readonly clock: Clock
  /** Bytes that the connection holds besides its input. */
  readonly otherBytes: () => number
  readonly evict: () => void
}

/** What a paused socket still reads ahead: its high-water mark and one more chunk. */
const READ_AHEAD_BYTES = 131_072
/** Longer frames need admission by the budget. */
const LARGE_FRAME_BYTES = 262_144
const ADMISSION_WAIT_MS = 500
const ADMISSION_RETRY_MS = 10

const always = (): boolean => true

export class Intake implements BufferHolder, Input, Reader {
  owner: string
  parsedBytes = 0
  flowChanges = 0
  readonly isStream: boolean
  readonly #deps: IntakeDeps
  readonly #splitter: Parser
  /** The tasks queued by `run`. They run before further input is parsed, and even after a close. */
  readonly #tasks: (() => void)[] = []
  #pool: Pool | undefined
  /** Reading pauses for backpressure, another thread, the scheduler, or a large frame awaiting admission. */
  #isBlocked = false
  #isHeld = false
  #isQueued = false
  #admissionRetry: Timer | undefined
  #isAdmitted = false
  #wasOverdue = false
  #hasCompletedFrame = false
  #isPaused = false
  #isClosed = false
  #isRunning = false
  #yieldAtMs = 0

  constructor(deps: IntakeDeps) {
    this.#deps = deps
    this.#pool = deps.pool
    this.owner = deps.owner
    this.isStream = deps.isStream === true
    this.#splitter = deps.parser(() => this.#frame())
  }

  get bufferedBytes(): number {
    if (this.#isClosed) return this.isStream ? this.#deps.otherBytes() : 0
    const readAhead = this.#isBlocked && !this.isStream ? READ_AHEAD_BYTES : 0
    const unread = this.#isPaused ? Math.max(this.#deps.socket.readableLength, readAhead) : 0
    return this.#splitter.assemblyBytes + unread + this.#deps.otherBytes()
  }

  get isPaused(): boolean {
    return this.#isPaused
  }

  get waitingBytes(): number {
    return this.#deps.socket.readableLength
  }

  get pendingFrameBytes(): number {
    return this.#splitter.pendingFrameBytes
  }

  get isMemoryTight(): boolean {
    return this.#pool?.budget.isTight === true
  }

  get isOverMemoryShare(): boolean {
    return this.#pool?.budget.isOverShare(this) === true
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  get hasTime(): boolean {
    return this.#isRunning && this.#deps.clock.monotonicMs() < this.#yieldAtMs
  }

  /** Processes a chunk from the socket. Throws the errors of the parser. */
  push(chunk: Buffer): void {
    const pool = this.#pool
    if (pool === undefined) return void this.#splitter.pushWhile(chunk, always)
    const { clock, socket } = this.#deps
    // A failed socket still emits buffered chunks but ignores `unshift`, so earlier input may be missing.
    if (socket.destroyed || socket.errored !== null) return
    const { allowanceMs } = pool.scheduler
    const startMs = clock.monotonicMs()
    this.#yieldAtMs = startMs + allowanceMs
    this.#hasCompletedFrame = false
    let taken = 0
    this.#isRunning = true
    try {
      if ((allowanceMs > 0 || this.#isOnlyCopied(chunk)) && !this.#isPaused) {
        taken = this.#splitter.pushWhile(chunk, this.#mayContinue)
      }
    } finally {
      this.#charge(startMs)
    }
    if (this.#isClosed) return
    this.parsedBytes += taken
    this.#deps.inputWait?.consumed(taken)
    if (!this.#isAdmitted && this.pendingFrameBytes > LARGE_FRAME_BYTES && this.#admissionRetry === undefined) {
      this.#seekAdmission(startMs + ADMISSION_WAIT_MS)
    }
    if (taken < chunk.length) {
      if (!this.#isPaused) this.#enqueue()
      // Node resumes a stream by itself when a `readable` listener is removed, and `unshift` would then recurse.
      socket.pause()
      // A copy: the socket reuses the chunk's memory.
      socket.unshift(Buffer.from(chunk.subarray(taken)))
    }
    // Reset the age of a peer that has caught up. A peer with a backlog in either direction keeps its age, so the
    // budget considers it stale even if it is active.
    const hasBacklog = socket.readableLength > 0 || socket.writableLength > 0
    if (this.#hasCompletedFrame && !hasBacklog && !this.#isAdmitted) this.#pool?.budget.release(this)
    this.#pool?.budget.update(this)
  }

  /** Applies the connection's backpressure. Called whenever its buffered bytes change. */
  block(isBlocked: boolean): void {
    this.#isBlocked = isBlocked
    this.#applyFlow()
    this.#pool?.budget.update(this)
  }

  /** Stops reading until another thread has time for more. Unlike backpressure, that makes the input overdue. */
  hold(isHeld: boolean): void {
    if (isHeld === this.#isHeld || this.#isClosed) return
    this.#isHeld = isHeld
    if (!isHeld) return this.#enqueue()
    this.#deps.inputWait?.paused()
    this.#applyFlow()
  }

  account(): void {
    this.#pool?.budget.update(this)
  }

  /** Runs `task` in the owner's time slice. It is queued if the slice is used up, or if this connection is using it. */
  run(task: () => void): void {
    this.#tasks.push(task)
    if (this.#isQueued) return
    if (this.#isRunning) this.#enqueue()
    else this.#runTasks()
  }

  moveTo(pool: Pool, owner: string): void {
    this.#pool?.budget.release(this)
    this.#pool?.scheduler.remove(this)
    this.#pool = pool
    this.owner = owner
    if (this.#isQueued) pool.scheduler.enqueue(this)
  }

  close(): void {
    this.#isClosed = true
    this.#pool?.budget.release(this)
    this.#admissionRetry?.cancel()
    this.#splitter.stop()
    if (this.#tasks.length > 0) return
    this.#isQueued = false
    this.#pool?.scheduler.remove(this)
  }

  evict(): void {
    this.#deps.evict()
  }

  wake(): void {
    this.#isQueued = false
    if (this.#tasks.length > 0) this.#runTasks()
    this.#applyFlow()
    // Read synchronously: a resumed stream would flow only in the next tick, outside the scheduler's time slice.
    const { socket } = this.#deps
    while (!this.#isPaused && !this.#isClosed && socket.readableLength > 0) if (socket.read() === null) break
    if (!this.#isQueued && !this.#isHeld) this.#deps.inputWait?.resumed()
  }

  stillQueued(): void {
    this.account()
  }

  #runTasks(): void {
    const allowanceMs = this.#pool?.scheduler.allowanceMs ?? Infinity
    if (allowanceMs > 0) {
      const startMs = this.#deps.clock.monotonicMs()
      this.#yieldAtMs = startMs + allowanceMs
      this.#isRunning = true
      try {
        do this.#tasks.shift()?.()
        while (this.#tasks.length > 0 && !this.#isQueued && this.hasTime)
      } finally {
        this.#charge(startMs)
      }
    }
    if (this.#tasks.length > 0) this.#enqueue()
  }

  #charge(startMs: number): void {
    this.#isRunning = false
    const nowMs = this.#deps.clock.monotonicMs()
    this.#pool?.scheduler.charge(this, nowMs - startMs, nowMs)
  }

  readonly #mayContinue = (): boolean => !this.#isPaused && this.#deps.clock.monotonicMs() < this.#yieldAtMs

  /**
   * Whether `chunk` is from the middle of a large frame that was admitted without being overdue. Such a chunk is only
   * copied, and bypasses the scheduler because the budget already bounds it.
   */
  #isOnlyCopied(chunk: Buffer): boolean {
    return this.#isAdmitted && !this.#wasOverdue && chunk.length < this.#splitter.missingBytes
  }

  #frame(): void {
    if (this.#isAdmitted) this.#pool?.budget.release(this)
    this.#isAdmitted = false
    this.#hasCompletedFrame = true
  }

  #seekAdmission(untilMs: number): void {
    const { clock } = this.#deps
    this.#wasOverdue = clock.monotonicMs() >= untilMs
    this.#isAdmitted = this.#pool?.budget.admit(this, this.#wasOverdue) !== false
    this.#admissionRetry = this.#isAdmitted
      ? undefined
      : clock.after(ADMISSION_RETRY_MS, () => this.#seekAdmission(untilMs))
    this.block(this.#isBlocked)
  }

  #enqueue(): void {
    this.#isQueued = true
    this.#deps.inputWait?.paused()
    this.#pool?.scheduler.enqueue(this)
    this.#applyFlow()
  }

  #applyFlow(): void {
    const isPaused = this.#isBlocked || this.#isHeld || this.#isQueued || this.#admissionRetry !== undefined
    if (isPaused === this.#isPaused) return
    this.#isPaused = isPaused
    this.flowChanges++
    if (isPaused) this.#deps.socket.pause()
    else this.#deps.socket.resume()
  }
}
