/**
 * Checks that the store has the objects of the segments that are due for deletion. An upload may lie days back, and the store may have
 * been replaced, emptied or restored to an earlier state since.
 */
import type { LogStartTable } from '../../foundation/metadata/log-start-table.ts'
import { type Clock, sleep } from '../../../lib/clock.ts'
import type { ManifestTable } from './manifest.ts'
import { type ObjectRef, pageCount } from './objects.ts'
import { isDamagedObject, type Remote } from './remote.ts'
import { childrenOf } from './tree.ts'

export interface VerifierDeps {
  readonly manifest: Pick<ManifestTable, 'roots'>
  readonly remote: Pick<Remote, 'read' | 'pages' | 'confirm' | 'failed' | 'succeeded'>
  readonly logStart: Pick<LogStartTable, 'offset'>
  readonly clock: Clock
  /** Called when objects with messages before `end` are missing. */
  readonly onMissing: (end: number) => void
}

/** Retention also watches the disks, so it waits no longer than this for the store, and takes the result at its next check. */
const WAIT_MS = 2_000
/** Longer than the period of those checks. */
const RESULT_VALID_MS = 15_000
const PARALLEL_READS = 8

export class Verifier {
  readonly #deps: VerifierDeps
  #running: Promise<void> | undefined
  #result: { readonly offset: number; readonly atMs: number } | undefined

  constructor(deps: VerifierDeps) {
    this.#deps = deps
  }

  /** The CommitLog offset, up to `end`, before which the objects have just been seen in the store. A result is used only once. */
  async verifiedOffset(end: number): Promise<number> {
    const { manifest, logStart, clock } = this.#deps
    if (!manifest.roots.some(({ from, to }) => from < end && to > logStart.offset)) return end
    const isFresh = (): boolean => clock.monotonicMs() - (this.#result?.atMs ?? -Infinity) < RESULT_VALID_MS
    if (!isFresh()) {
      this.#running ??= this.#verify(end).finally(() => (this.#running = undefined))
      const waited = new AbortController()
      await Promise.race([this.#running, sleep(clock, WAIT_MS, waited.signal)])
      waited.abort()
    }
    const offset = isFresh() ? (this.#result?.offset ?? 0) : 0
    this.#result = undefined
    return Math.min(offset, end)
  }

  /**
   * The missing, truncated or corrupt objects that have messages between the log start and `end`. Of a pack, only the last page is read.
   * Rejects if the store fails or is not the group's.
   */
  async findMissing(end: number): Promise<ObjectRef[]> {
    const { manifest, remote, logStart } = this.#deps
    const missing: ObjectRef[] = []
    const read = async (ref: ObjectRef): Promise<ObjectRef[]> => {
      if (ref.level > 0) return childrenOf(remote.read, ref)
      await remote.pages(ref, pageCount(ref.length) - 1, pageCount(ref.length))
      return []
    }
    const visit = (ref: ObjectRef): Promise<ObjectRef[]> =>
      read(ref)
        .catch(() => read(ref))
        .catch((error: unknown) => {
          if (!isDamagedObject(error)) throw error
          missing.push(ref)
          return []
        })
    const isDue = ({ from, to }: ObjectRef): boolean => from < end && to > logStart.offset
    const unvisited = manifest.roots.filter(isDue)
    await remote.confirm()
    while (unvisited.length > 0)
      unvisited.push(...(await Promise.all(unvisited.splice(-PARALLEL_READS).map(visit))).flat().filter(isDue))
    await remote.confirm()
    return missing
  }

  async #verify(end: number): Promise<void> {
    const { remote, clock, onMissing } = this.#deps
    try {
      const missing = await this.findMissing(end)
      const offset = missing.reduce((lowest, { from }) => Math.min(lowest, from), end)
      if (missing.length > 0) onMissing(end)
      remote.succeeded('verification')
      this.#result = { offset, atMs: clock.monotonicMs() }
    } catch (error) {
      remote.failed('verification', error)
    }
  }
}
