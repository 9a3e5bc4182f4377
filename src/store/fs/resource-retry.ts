/** Waiting out what passes: no room on the disk, no descriptor left. Every other error is the caller's. */
import { type Clock, sleep } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'

/** Errors that pass. */
export const LACK_OF_ROOM: ReadonlySet<string> = new Set(['ENOSPC', 'EDQUOT', 'EMFILE', 'ENFILE'])

const RETRY_MS = 500

/** Does `step`, again and again while there is no room for it. Rejects with any other error. */
export async function untilThereIsRoom(clock: Clock, step: () => Promise<void>): Promise<void> {
  for (;;) {
    try {
      return await step()
    } catch (error) {
      if (!LACK_OF_ROOM.has(errorCode(error) ?? '')) throw error
      await sleep(clock, RETRY_MS)
    }
  }
}

export interface ResourceRetryDeps {
  readonly clock: Clock
  /** How often a step is tried again. */
  readonly retryMs: number
  /** The disk is full (true) or has room again (false). */
  readonly onDiskFull: (full: boolean) => void
  /** Ends the waiting, with an error. */
  readonly signal: AbortSignal
}

export class ResourceRetry {
  readonly #deps: ResourceRetryDeps
  #isLacking = false

  constructor(deps: ResourceRetryDeps) {
    this.#deps = deps
  }

  /** Whether a step waits for room now. */
  get isLacking(): boolean {
    return this.#isLacking
  }

  /** Does `step`, again and again while there is no room for it. Throws any other error. Undefined: it is done already. */
  waitedOut(step: () => Promise<void> | undefined): Promise<void> | undefined {
    const work = step()
    if (work !== undefined) return this.#waitedOut(work, step)
    this.#tell(false)
    return undefined
  }

  async #waitedOut(first: Promise<void>, step: () => Promise<void> | undefined): Promise<void> {
    const { clock, retryMs, signal } = this.#deps
    for (let work: Promise<void> | undefined = first; ; work = step()) {
      try {
        await work
        this.#tell(false)
        return
      } catch (error) {
        if (!LACK_OF_ROOM.has(errorCode(error) ?? '')) throw error
        this.#tell(true)
        await sleep(clock, retryMs, signal)
      }
    }
  }

  #tell(isLacking: boolean): void {
    if (isLacking === this.#isLacking) return
    this.#isLacking = isLacking
    this.#deps.onDiskFull(isLacking)
  }
}
