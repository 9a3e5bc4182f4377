/**
 * A bounded cache of verified pages in front of the object store. At most 16 requests to the store run at a time. One
 * owner may have only 8 running or next in line, so a consumer that replays old messages cannot starve the others.
 */
import { Semaphore } from '../../../lib/semaphore.ts'
import { busy } from '../../foundation/common/errors.ts'
import { type ObjectRef, PAGE_BYTES, pageCount } from './objects.ts'
import type { TierBase } from './remote.ts'

/** Consecutive pages that are fetched, and evicted, together. */
interface Run {
  readonly key: string
  readonly first: number
  readonly end: number
  readonly bytes: Promise<Buffer>
}

const REQUESTS_MAX = 16
const REQUESTS_PER_OWNER = REQUESTS_MAX / 2
const WAITING_PER_OWNER = 256
const WAITING_MAX = 4_096
const PAGES_PER_RUN = 16
/** The memory of a cached run besides its bytes. */
const RUN_BYTES = 1_024

export class PageCache {
  readonly #deps: TierBase
  /** By the key of the object, then by page. It includes the runs that are being fetched. */
  readonly #pages = new Map<string, Map<number, Run>>()
  /** The fetched runs and their sizes, least recently used first. */
  readonly #runs = new Map<Run, number>()
  readonly #requests = new Semaphore(REQUESTS_MAX)
  readonly #owners = new Map<string, Semaphore>()
  /** The requests in progress, oldest first. */
  readonly #started = new Set<{ readonly atMs: number }>()
  #bytes = 0
  #fetches = 0

  constructor(deps: TierBase) {
    this.#deps = deps
  }

  get bytes(): number {
    return this.#bytes
  }

  /** For how long the store has not answered the oldest request in progress. */
  get stalledMs(): number {
    const [oldest] = this.#started
    return oldest === undefined ? 0 : this.#deps.clock.monotonicMs() - oldest.atMs
  }

  /** The result is read-only. Rejects like `Remote.pages`, or with `BROKER_BUSY`. */
  async read(ref: ObjectRef, position: number, length: number, owner: string): Promise<Buffer> {
    const runs = this.#runsOf(ref, position, length, owner)
    const parts: Buffer[] = []
    for (const { first, bytes } of runs) {
      const start = position - first * PAGE_BYTES
      parts.push((await bytes).subarray(Math.max(0, start), start + length))
    }
    return parts.length === 1 && parts[0] !== undefined ? parts[0] : Buffer.concat(parts)
  }

  has(ref: ObjectRef, position: number): boolean {
    return this.#pages.get(ref.key)?.has(Math.floor(position / PAGE_BYTES)) === true
  }

  /** Starts to fetch a range, unless its owner already has to wait for the store. */
  prefetch(ref: ObjectRef, position: number, length: number, owner: string): void {
    if ((this.#owners.get(owner)?.waiting ?? 0) < REQUESTS_MAX) this.#runsOf(ref, position, length, owner)
  }

  #runsOf(ref: ObjectRef, position: number, length: number, owner: string): Run[] {
    const runs: Run[] = []
    const end = length === 0 ? 0 : pageCount(position + length)
    for (let page = Math.floor(position / PAGE_BYTES); page < end;) {
      const run = this.#pages.get(ref.key)?.get(page) ?? this.#fetch(ref, page, end, owner)
      const size = this.#runs.get(run)
      if (size !== undefined && this.#runs.delete(run)) this.#runs.set(run, size)
      runs.push(run)
      page = run.end
    }
    return runs
  }

  /** Fetches the missing pages from `first` on, up to `limit`. */
  #fetch(ref: ObjectRef, first: number, limit: number, owner: string): Run {
    const pages = this.#pages.getOrInsertComputed(ref.key, () => new Map<number, Run>())
    let end = first + 1
    while (end < Math.min(limit, first + PAGES_PER_RUN) && !pages.has(end)) end++
    const run: Run = { key: ref.key, first, end, bytes: this.#request(ref, first, end, owner) }
    for (let page = first; page < end; page++) pages.set(page, run)
    run.bytes.then(
      ({ length }) => this.#admit(run, length + RUN_BYTES),
      () => this.#forget(run),
    )
    return run
  }

  async #request(ref: ObjectRef, first: number, end: number, owner: string): Promise<Buffer> {
    const own = this.#owners.get(owner) ?? new Semaphore(REQUESTS_PER_OWNER)
    // An owner without pending requests is always admitted, so that the others cannot lock it out by filling the queue.
    if (own.waiting >= WAITING_PER_OWNER || (this.#fetches >= WAITING_MAX && !own.isIdle)) {
      throw busy('too many reads are waiting for tiered storage; retry later', 'pendingRequests')
    }
    this.#owners.set(owner, own)
    this.#fetches++
    const send = (): Promise<Buffer> => {
      const request = { atMs: this.#deps.clock.monotonicMs() }
      this.#started.add(request)
      return this.#deps.remote.pages(ref, first, end).finally(() => this.#started.delete(request))
    }
    try {
      return await own.run(() => this.#requests.run(send))
    } finally {
      this.#fetches--
      if (own.isIdle && this.#owners.get(owner) === own) this.#owners.delete(owner)
    }
  }

  #admit(run: Run, size: number): void {
    this.#runs.set(run, size)
    this.#bytes += size
    for (const [oldest, oldestSize] of this.#runs) {
      if (this.#bytes <= this.#deps.options.tierCacheBytes) return
      this.#runs.delete(oldest)
      this.#bytes -= oldestSize
      this.#forget(oldest)
    }
  }

  #forget({ key, first, end }: Run): void {
    const pages = this.#pages.get(key)
    for (let page = first; page < end; page++) pages?.delete(page)
    if (pages?.size === 0) this.#pages.delete(key)
  }
}
