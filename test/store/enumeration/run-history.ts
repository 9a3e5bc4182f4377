/** Runs a history, and stops at every step at which a power loss could find something new. */
import { toError } from '../../../src/lib/errors.ts'
import { Machine } from '../../server/machine.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { withClockRunning } from '../commitlog/log-support.ts'
import { Follower } from './follower.ts'
import type { History } from './histories.ts'
import { type Call, type Fault, SteppedDisk } from './stepped-disk.ts'

export interface Run {
  readonly fault?: Fault
  /** Called before the history's own steps. */
  readonly onPreparing?: (node: Follower) => void
  /** Called after `step` calls, if the disk or the node's promises may have changed. */
  readonly onStep?: (node: Follower, step: number) => void
}

export interface Outcome {
  readonly calls: readonly Call[]
  /** Why the node has stopped, if it has. */
  readonly failure: Error | undefined
  readonly node: Follower
}

/** A history takes a few seconds, and a call that has found no space is repeated after half of one. */
const HANG_MS = 30_000

export async function runHistory(
  history: Pick<History, 'prepare' | 'run'>,
  { fault, onPreparing, onStep }: Run,
): Promise<Outcome> {
  const clock = new ManualClock()
  const disk = new SteppedDisk(clock)
  const machine = new Machine(clock, disk)
  const node = new Follower(machine)
  const { promise: stopped, resolve: stop } = Promise.withResolvers<Error>()
  machine.fatal = stop
  machine.beforeRead = (directory) => disk.enter('pread', directory)
  machine.beforeWrite = (directory) => disk.enter('writev', directory)
  const { promise: hung, reject: giveUp } = Promise.withResolvers<never>()
  clock.after(HANG_MS, () => giveUp(new Error('the node neither goes on nor stops')))
  const whileChanging = (action: () => void): (() => void) => {
    let seen = { changeCount: -1, promises: node.promises }
    return () => {
      if (seen.changeCount !== disk.changeCount || seen.promises !== node.promises) action()
      seen = { changeCount: disk.changeCount, promises: node.promises }
    }
  }
  const work = async (): Promise<undefined> => {
    disk.enumerate(
      undefined,
      whileChanging(() => onPreparing?.(node)),
    )
    await history.prepare?.(node)
    disk.enumerate(
      fault,
      whileChanging(() => onStep?.(node, disk.calls.length)),
    )
    await history.run(node)
    onStep?.(node, disk.calls.length)
    await node.rest()
  }
  const failure = await withClockRunning(clock, Promise.race([stopped, hung, work().catch(toError)]))
  onStep?.(node, disk.calls.length)
  disk.kill()
  const calls = [...disk.calls]
  disk.enumerate(undefined, () => undefined)
  return { calls, failure, node }
}
