/**
 * Sees to the room that is kept back on the log's disk (`SpaceReserve`). Before old segments can go something has to be
 * written: on a full disk the reserve is given away for that, if it lets any go. With a single segment, half of it keeps consumers going.
 */
import { errorCode, toError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { CommitLog } from '../../store/commitlog/commit-log.ts'
import type { DataFolder } from '../../store/directory/data-directory.ts'
import { LACK_OF_ROOM } from '../../store/fs/resource-retry.ts'
import type { SpaceReserve } from '../../store/fs/space-reserve.ts'
import type { LogStartMover } from './log-start-mover.ts'

export interface ReserveManagerDeps {
  readonly state: {
    readonly log: Pick<CommitLog, 'segments' | 'isDiskFull'>
    readonly folder: Pick<DataFolder, 'space'>
    readonly reserve: Pick<SpaceReserve, 'isGiven' | 'grow' | 'give' | 'giveHalf' | 'lend'>
  }
  readonly mover: Pick<LogStartMover, 'isCramped' | 'askLeader' | 'move' | 'whenIdle'>
  /** Whether any segment would go if there were room. */
  readonly wouldGo: () => Promise<boolean>
  readonly logger: Log
  readonly fatal: (error: Error) => void
}

export class ReserveManager {
  readonly #deps: ReserveManagerDeps
  /** The look that is under way. */
  #looking: Promise<void> | undefined

  constructor(deps: ReserveManagerDeps) {
    this.#deps = deps
  }

  /** Every second. One look at a time. */
  look(): void {
    this.#looking ??= this.#look().finally(() => (this.#looking = undefined))
  }

  /** Resolves when no look is under way. */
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
          // With more segments all of it is kept: they may become free to go, and that takes room.
          if (log.segments().length === 1 && (await reserve.giveHalf()))
            logger.warn({}, 'disk full: reserved space is released for consumer offsets and POP; sends are refused')
          return
        }
        await reserve.lend(async () => {
          if (await reserve.give())
            logger.warn({}, 'the disk is full: room that was kept back is used to let go of old segments')
          mover.move()
          await mover.whenIdle()
        })
      }
    } catch (error) {
      // No descriptor to spare, or no room to take a name out of a folder: it is looked at again in a second.
      if (!LACK_OF_ROOM.has(errorCode(error) ?? '')) fatal(toError(error))
    }
  }

  /** Whether room on the log's disk is what is missing: all else may lie on another one. */
  async #isOfUse(): Promise<boolean> {
    const { log, folder } = this.#deps.state
    if (log.isDiskFull) return true
    const space = await folder.space()
    return space.log.freeBytes <= space.data.freeBytes
  }
}
