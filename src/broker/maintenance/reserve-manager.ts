/**
 * Manages the space reserve on the log's disk (`SpaceReserve`). Deleting segments requires a few writes first, so on a
 * full disk the reserve is released if that lets a segment be deleted. With a single segment, half of it is released to
 * keep consumers working.
 */
import { errorCode, toError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { type CommitLog, type DataFolder, LACK_OF_ROOM, type SpaceReserve } from '../../store/index.ts'
import type { LogStartMover } from './log-start-mover.ts'

export interface ReserveManagerDeps {
  readonly state: {
    readonly log: Pick<CommitLog, 'segments' | 'isDiskFull'>
    readonly folder: Pick<DataFolder, 'space'>
    readonly reserve: Pick<SpaceReserve, 'isGiven' | 'grow' | 'give' | 'giveHalf' | 'lend'>
  }
  readonly mover: Pick<LogStartMover, 'isCramped' | 'askLeader' | 'move' | 'whenIdle'>
  /** Whether any segment would be deleted if there were space to do so. */
  readonly wouldGo: () => Promise<boolean>
  readonly logger: Log
  readonly fatal: (error: Error) => void
}

export class ReserveManager {
  readonly #deps: ReserveManagerDeps
  /** The check in progress. */
  #looking: Promise<void> | undefined

  constructor(deps: ReserveManagerDeps) {
    this.#deps = deps
  }

  /** Called every second. Checks do not overlap. */
  look(): void {
    this.#looking ??= this.#look().finally(() => (this.#looking = undefined))
  }

  /** Resolves when no check is in progress. */
  async whenIdle(): Promise<void> {
    await this.#looking
  }

  /** Never rejects. */
  async #look(): Promise<void> {
    const { state, mover, wouldGo, logger, fatal } = this.#deps
    const { log, reserve } = state
    try {
      if (!log.isDiskFull && !mover.isCramped) {
        await reserve.grow(log.segments().length === 1)
      } else {
        await mover.askLeader()
        if (!(await this.#isOfUse())) return
        if (!(await wouldGo())) {
          // With several segments keep the whole reserve: they may become deletable, and deleting needs space.
          if (log.segments().length === 1 && (await reserve.giveHalf()))
            logger.warn({}, 'disk full: released reserved space for consumer offsets and POP; sends are rejected')
          return
        }
        await reserve.lend(async () => {
          if (await reserve.give()) logger.warn({}, 'disk full: using reserved space to delete old segments')
          mover.move()
          await mover.whenIdle()
        })
      }
    } catch (error) {
      // Out of file descriptors, or no space even to unlink a file. The next check retries.
      if (!LACK_OF_ROOM.has(errorCode(error) ?? '')) fatal(toError(error))
    }
  }

  /** Whether the log's disk is the one that is out of space. The other data may be on a different disk. */
  async #isOfUse(): Promise<boolean> {
    const { log, folder } = this.#deps.state
    if (log.isDiskFull) return true
    const space = await folder.space()
    return space.log.freeBytes <= space.data.freeBytes
  }
}
