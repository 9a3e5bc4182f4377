/**
 * Whether a disk has become too slow to lead on: the 99th percentile of its syncs has been above a limit for a time, or one
 * sync has not come back for as long. Pure: times are handed in, in monotonic milliseconds.
 */
export interface SlowDiskOptions {
  /** A sync that takes longer is slow. */
  readonly limitMs: number
  /** How long it has to go on. */
  readonly forMs: number
}

interface Sample {
  readonly endMs: number
  readonly tookMs: number
}

/** Share of syncs that may be slow: the 99th percentile is below the limit then. */
const SLOW_SHARE = 0.01
const SAMPLES_MAX = 4096

export class SlowDisk {
  readonly #options: SlowDiskOptions
  /** Of the last `forMs`, oldest first, behind `#from` that are older. */
  #samples: Sample[] = []
  #from = 0
  #slow = 0
  /** When the sync that is under way began. */
  #beganMs: number | undefined
  /** Since when it has been slow, at every look. */
  #slowSinceMs: number | undefined
  /** When the last slow sync ended. */
  #lastSlowMs = 0

  constructor(options: SlowDiskOptions) {
    this.#options = options
  }

  began(nowMs: number): void {
    this.#beganMs ??= nowMs
  }

  ended(nowMs: number): void {
    const { limitMs } = this.#options
    if (this.#beganMs === undefined) return
    const tookMs = nowMs - this.#beganMs
    this.#beganMs = undefined
    this.#samples.push({ endMs: nowMs, tookMs })
    if (tookMs > limitMs) {
      this.#slow++
      this.#lastSlowMs = nowMs
    }
    if (this.#count > SAMPLES_MAX) this.#dropFirst()
    this.#look(nowMs)
  }

  /** The process stood still for most of the time from `fromMs` to `toMs`: how long syncs took then says nothing of the disk. */
  stoodStill(fromMs: number, toMs: number): void {
    if (this.#beganMs !== undefined) this.#beganMs = toMs
    this.#samples = this.#samples.slice(this.#from).filter(({ endMs }) => endMs <= fromMs)
    this.#from = 0
    const slow = this.#samples.filter(({ tookMs }) => tookMs > this.#options.limitMs)
    this.#slow = slow.length
    this.#lastSlowMs = slow.at(-1)?.endMs ?? 0
  }

  /** Slow now, for however short a time: nothing to hand leadership to. */
  isSlow(nowMs: number): boolean {
    this.#look(nowMs)
    return this.#slowSinceMs !== undefined
  }

  /**
   * Looked at every now and then: also a disk that does not answer at all is slow. What counts is the time from the first
   * slow sync to the last: one alone stands among the samples for `forMs`, however fast the disk has been since.
   */
  isTooSlow(nowMs: number): boolean {
    this.#look(nowMs)
    if (this.#slowSinceMs === undefined) return false
    const lastMs = this.#hangsSinceMs(nowMs) === undefined ? this.#lastSlowMs : nowMs
    return lastMs - this.#slowSinceMs >= this.#options.forMs
  }

  #look(nowMs: number): void {
    const { forMs } = this.#options
    while ((this.#samples[this.#from]?.endMs ?? Infinity) < nowMs - forMs) this.#dropFirst()
    const hangsSinceMs = this.#hangsSinceMs(nowMs)
    const isSlow = this.#slow > this.#count * SLOW_SHARE
    if (hangsSinceMs === undefined && !isSlow) this.#slowSinceMs = undefined
    else this.#slowSinceMs ??= hangsSinceMs ?? this.#firstSlowMs(nowMs)
  }

  /** When the sync began that is under way and slow already. */
  #hangsSinceMs(nowMs: number): number | undefined {
    return this.#beganMs !== undefined && nowMs - this.#beganMs > this.#options.limitMs ? this.#beganMs : undefined
  }

  #firstSlowMs(nowMs: number): number {
    const first = this.#samples.find(({ tookMs }, at) => at >= this.#from && tookMs > this.#options.limitMs)
    return first === undefined ? nowMs : first.endMs - first.tookMs
  }

  get #count(): number {
    return this.#samples.length - this.#from
  }

  /** Every sync of the log comes by here, with thousands before it: they move once for many. */
  #dropFirst(): void {
    if ((this.#samples[this.#from]?.tookMs ?? 0) > this.#options.limitMs) this.#slow--
    this.#from++
    if (this.#from <= SAMPLES_MAX) return
    this.#samples = this.#samples.slice(this.#from)
    this.#from = 0
  }
}
