import type { Clock } from '../../lib/clock.ts'
import { nodeFileSystem } from '../../store/index.ts'
import { FaultyDisk } from './faulty-disk.ts'
import { WriteBackDisk } from './write-back-disk.ts'

/** The real disk with injectable faults. With `discardUnsynced`, unsynced writes stay in this process and die with it. */
export function machineDisk({
  clock,
  discardUnsynced,
}: {
  readonly clock: Clock
  readonly discardUnsynced: boolean
}): FaultyDisk {
  return new FaultyDisk(discardUnsynced ? new WriteBackDisk(nodeFileSystem) : nodeFileSystem, clock)
}
