/** Live statistics of a recorded load: acknowledgements over time, the longest gap, and annotations. */
import { type Clock, sleep } from '../../lib/clock.ts'
import { type Gap, GapMeter } from './gap.ts'
import type { HistoryWriter } from './history.ts'

export interface Note {
  /** Relative to the creation of the record. */
  readonly atMs: number
  readonly text: string
}

const POLL_INTERVAL_MS = 10
const SLOT_MS = 100

export class LoadRecord {
  /** Acknowledgements per 100 ms since the record was created. */
  readonly timeline: number[] = []
  readonly notes: Note[] = []
  readonly #clock: Clock
  readonly #history: HistoryWriter
  readonly #gap = new GapMeter()
  readonly #startMs: number
  #acknowledged = 0

  constructor(clock: Clock, history: HistoryWriter) {
    this.#clock = clock
    this.#history = history
    this.#startMs = clock.monotonicMs()
  }

  get acknowledged(): number {
    return this.#acknowledged
  }

  /** Records an acknowledgement. Times must be monotonic. */
  recordAck(atMs: number): void {
    this.#acknowledged += 1
    this.#gap.mark(atMs)
    const slot = Math.max(0, Math.floor((atMs - this.#startMs) / SLOT_MS))
    while (this.timeline.length <= slot) this.timeline.push(0)
    this.timeline[slot] = (this.timeline[slot] ?? 0) + 1
  }

  /** Adds a timestamped annotation to the history. */
  note(text: string): void {
    const atMs = this.#clock.monotonicMs()
    this.#history.append({ type: 'note', atMs, text })
    this.#history.flush()
    this.notes.push({ atMs: atMs - this.#startMs, text })
  }

  resetGap(): void {
    this.#gap.reset(this.#clock.monotonicMs())
  }

  /** The longest acknowledgement gap since the last `resetGap`. */
  get gap(): Gap {
    return this.#gap.longest(this.#clock.monotonicMs())
  }

  /** Resolves after `count` more acknowledgements. Rejects on timeout or abort. */
  waitForAcks(count: number, timeoutMs: number, signal?: AbortSignal): Promise<void> {
    const current = (): number => this.#acknowledged
    return waitForCount({ clock: this.#clock, count, timeoutMs, label: 'acknowledged', current, signal })
  }
}

/** Resolves when the counter has increased by `count`. Rejects on timeout or abort. */
export async function waitForCount(deps: {
  readonly clock: Clock
  readonly count: number
  readonly timeoutMs: number
  /** What is being counted, for the error message, e.g. "acknowledged". */
  readonly label: string
  readonly current: () => number
  readonly signal?: AbortSignal | undefined
}): Promise<void> {
  const { clock, count, timeoutMs, label, current, signal } = deps
  const goal = current() + count
  const endMs = clock.monotonicMs() + timeoutMs
  while (current() < goal) {
    if (clock.monotonicMs() > endMs) {
      throw new Error(`${goal - current()} of ${count} messages were not ${label} in ${timeoutMs} ms`)
    }
    await sleep(clock, POLL_INTERVAL_MS, signal)
  }
}
