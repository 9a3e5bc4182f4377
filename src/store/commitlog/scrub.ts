/**
 * Verifies sealed segments in the background at a limited rate, to find corruption while a peer can still repair it.
 */
import { type Clock, sleep } from '../../lib/clock.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import type { IndexPoint } from '../segment/sparse-index.ts'
import type { LogReader } from './log-reader.ts'
import type { Segment } from '../segment/segment.ts'
import type { SegmentList } from '../segment/segment-list.ts'

export interface ScrubOptions {
  /** 0 disables scrubbing. */
  readonly scrubBytesPerSecond: number
  /** Pause between passes. */
  readonly scrubPauseMs: number
}

export interface ScrubDeps {
  readonly segments: SegmentList
  readonly reader: LogReader
  readonly clock: Clock
  readonly options: ScrubOptions
  /** Called when a disk read fails. */
  readonly onFailed: (error: Error) => void
}

export class Scrub {
  readonly #deps: ScrubDeps
  readonly #stopped = new AbortController()
  #work: Promise<void> | undefined
  #rounds = 0

  constructor(deps: ScrubDeps) {
    this.#deps = deps
  }

  /** The number of completed passes. */
  get rounds(): number {
    return this.#rounds
  }

  start(): void {
    if (this.#deps.options.scrubBytesPerSecond <= 0 || this.#work !== undefined) return
    this.#work = this.#run().catch((error: unknown) => {
      if (!this.#stopped.signal.aborted) this.#deps.onFailed(toError(error))
    })
  }

  async stop(): Promise<void> {
    this.#stopped.abort()
    await this.#work
  }

  async #run(): Promise<void> {
    const { clock, options, segments } = this.#deps
    for (;;) {
      await sleep(clock, options.scrubPauseMs, this.#stopped.signal)
      for (const segment of segments.all.slice(0, -1)) await this.#scrubSegment(segment)
      this.#rounds++
    }
  }

  async #scrubSegment(segment: Segment): Promise<void> {
    const { clock, options, reader, segments } = this.#deps
    let at: IndexPoint | undefined = { offset: segment.start.offset, index: segment.start.index + 1 }
    while (at !== undefined && at.offset < segment.end.offset && segments.all.includes(segment)) {
      const next: IndexPoint | undefined = await this.#verify(reader, segment, at)
      const bytes: number = next === undefined ? 0 : next.offset - at.offset
      at = next
      await sleep(clock, (bytes * 1000) / options.scrubBytesPerSecond, this.#stopped.signal)
    }
  }

  async #verify(reader: LogReader, segment: Segment, at: IndexPoint): Promise<IndexPoint | undefined> {
    try {
      return await reader.verify(segment, at)
    } catch (error) {
      // The segment was deleted or no descriptor is available; retry in the next pass.
      const code = errorCode(error)
      if (code === 'ENOENT' || code === 'EMFILE' || code === 'ENFILE') return undefined
      throw error
    }
  }
}
