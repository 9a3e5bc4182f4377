/**
 * Which logs may lack what their nodes acknowledged: those whose machines lost power where the group may have been in async
 * flush, and that of a disk that rotted or was replaced. Only where no quorum is without them may an election have lost
 * what was committed (docs/concepts/durability.md).
 */
import type { Cluster } from './cluster.ts'
import type { Machine } from './machine.ts'

type Group = Pick<Cluster, 'machines' | 'modes' | 'lostPower' | 'copies'>

export function doubtfulLogs({ machines, modes, lostPower }: Omit<Group, 'copies'>): ReadonlySet<string> {
  const damaged = machines.filter(isDamaged).map(({ id }) => id)
  return new Set([...damaged, ...(modes.wasAsync.flush ? lostPower : [])])
}

export function mayHaveForgotten(group: Group): boolean {
  return doubtfulLogs(group).size * 2 >= group.copies.votersMin
}

export function isDamaged({ disk }: Pick<Machine, 'disk'>): boolean {
  return disk.isRotten || disk.isReplacement
}
