/**
 * Checks that the store has the objects of the segments that are due for deletion. An upload may lie days back, and the
 * store may have been replaced, emptied, damaged or restored to an earlier state since.
 *
 * A scan reads the objects completely, in the order of the log. It can take long, so each answer covers what has been
 * read so far, after a quick check that those objects are still there.
 */
import { sleep } from '../../../lib/clock.ts'
import { type ObjectRef, pageCount } from './objects.ts'
import { isDamagedObject, type TierBase } from './remote.ts'
import { childrenOf } from './tree.ts'

export interface VerifierDeps extends TierBase {
  /** Called when objects with messages before `end` are missing or corrupt. */
  readonly onMissing: (end: number) => void
}

/**
 * The longest wait for a verification. Retention must keep watching the disks, so it stops waiting and takes the result
 * at its next check.
 */
const WAIT_MS = 2_000
/** How long a result may be used. It is longer than the interval between the checks of retention. */
const RESULT_VALID_MS = 15_000
/** Long enough to read the objects of one segment over the slowest link that can upload them. */
const READ_VALID_MS = 3_600_000
const PARALLEL_READS = 8

export class Verifier {
  readonly #deps: VerifierDeps
  /**
   * The objects that were read completely, by key. `atMs` is the time of the read, and `from` is where the object's
   * messages began in the log then.
   */
  readonly #reads = new Map<string, { readonly atMs: number; readonly from: number }>()
  #scanning: Promise<void> | undefined
  #running: Promise<void> | undefined
  #result: { readonly offset: number; readonly atMs: number } | undefined

  constructor(deps: VerifierDeps) {
    this.#deps = deps
  }

  /**
   * The CommitLog offset, up to `end`, before which the objects are verified in the store. A result is used only once.
   */
  async verifiedOffset(end: number): Promise<number> {
    const { manifest, logStart, clock } = this.#deps
    if (!manifest.roots.some(({ from, to }) => from < end && to > logStart.offset)) return end
    const isFresh = (): boolean => clock.monotonicMs() - (this.#result?.atMs ?? -Infinity) < RESULT_VALID_MS
    if (!isFresh()) {
      this.#running ??= this.#verify(end).finally(() => {
        this.#running = undefined
      })
      await this.#waitFor(this.#running, WAIT_MS)
    }
    const offset = isFresh() ? (this.#result?.offset ?? 0) : 0
    this.#result = undefined
    return Math.min(offset, end)
  }

  /**
   * The missing, truncated or corrupt objects that have messages between the log start and `end`. Only those that have
   * failed a read are read completely. Rejects if the store fails or is not the group's.
   */
  findMissing(end: number): Promise<ObjectRef[]> {
    return this.#walk(end, (ref) => this.#check(ref))
  }

  async #check(ref: ObjectRef): Promise<boolean> {
    const { remote } = this.#deps
    if (remote.isSuspect(ref)) await this.#readCompletely(ref)
    else if (ref.level === 0) await remote.pages(ref, pageCount(ref.length) - 1, pageCount(ref.length))
    return true
  }

  async #readCompletely(ref: ObjectRef): Promise<void> {
    const { remote, logStart, clock } = this.#deps
    this.#reads.delete(ref.key)
    await remote.verify(ref)
    for (const [key, { atMs }] of this.#reads) {
      if (clock.monotonicMs() - atMs < READ_VALID_MS) break
      this.#reads.delete(key)
    }
    this.#reads.set(ref.key, { atMs: clock.monotonicMs(), from: Math.max(ref.from, logStart.offset) })
  }

  /**
   * Whether the object was read recently, and since the log start last moved into it. An object that spans several
   * segments is therefore read again before each deletion.
   */
  #wasRead(ref: ObjectRef): boolean {
    const { logStart, clock } = this.#deps
    const read = this.#reads.get(ref.key)
    return read?.from === Math.max(ref.from, logStart.offset) && clock.monotonicMs() - read.atMs < READ_VALID_MS
  }

  /**
   * Visits the due objects, oldest first, and resolves with the damaged ones. `check` resolves with whether to visit
   * the children.
   */
  async #walk(end: number, check: (ref: ObjectRef) => Promise<boolean>): Promise<ObjectRef[]> {
    const { manifest, remote, logStart } = this.#deps
    const missing: ObjectRef[] = []
    const read = async (ref: ObjectRef): Promise<ObjectRef[]> =>
      (await check(ref)) && ref.level > 0 ? childrenOf(remote.read, ref) : []
    const visit = (ref: ObjectRef): Promise<ObjectRef[]> =>
      read(ref).catch((error: unknown) => {
        if (!isDamagedObject(error)) throw error
        missing.push(ref)
        return []
      })
    const isDue = ({ from, to }: ObjectRef): boolean => from < end && to > logStart.offset
    const unvisited = manifest.roots.filter(isDue)
    await remote.confirm()
    while (unvisited.length > 0) {
      const oldest = unvisited.sort((a, b) => a.from - b.from).splice(0, PARALLEL_READS)
      unvisited.push(...(await Promise.all(oldest.map(visit))).flat().filter(isDue))
    }
    await remote.confirm()
    return missing
  }

  /** Never rejects. The damage that it finds makes the objects suspect. */
  async #scan(end: number): Promise<void> {
    const { remote, leadership } = this.#deps
    await this.#walk(end, async (ref) => {
      if (leadership.isReady && !this.#wasRead(ref)) await this.#readCompletely(ref)
      return leadership.isReady
    }).catch((error: unknown) => remote.failed('verification', error))
  }

  async #verify(end: number): Promise<void> {
    const { remote, clock, onMissing } = this.#deps
    this.#scanning ??= this.#scan(end).finally(() => {
      this.#scanning = undefined
    })
    await this.#waitFor(this.#scanning, WAIT_MS / 2)
    try {
      let unread = end
      const missing = await this.#walk(end, async (ref) => {
        if (this.#wasRead(ref) || remote.isSuspect(ref)) return this.#check(ref)
        unread = Math.min(unread, ref.from)
        return false
      })
      const offset = missing.reduce((lowest, { from }) => Math.min(lowest, from), unread)
      if (missing.length > 0) onMissing(end)
      if (unread === end) remote.succeeded('verification')
      this.#result = { offset, atMs: clock.monotonicMs() }
    } catch (error) {
      remote.failed('verification', error)
    }
  }

  async #waitFor(work: Promise<void>, limitMs: number): Promise<void> {
    const waited = new AbortController()
    await Promise.race([work, sleep(this.#deps.clock, limitMs, waited.signal)])
    waited.abort()
  }
}
