/**
 * A log is untrusted if it may lack entries that its node acknowledged: the machine lost power while the group may have
 * used async flush, or its disk was corrupted or replaced. An election may be unclean only if every quorum
 * includes an untrusted log, and lose committed entries only if a disk is damaged too (docs/concepts/durability.md).
 */
import type { Cluster } from './cluster.ts'
import { isDamaged } from './machine.ts'

type Group = Pick<Cluster, 'machines' | 'modes' | 'lostPower' | 'copies'>

export function untrustedLogs({ machines, modes, lostPower }: Omit<Group, 'copies'>): ReadonlySet<string> {
  const damaged = machines.filter(isDamaged).map(({ id }) => id)
  return new Set([...damaged, ...(modes.wasAsync.flush ? lostPower : [])])
}

export function mayHaveLostCommitted(group: Group & Pick<Cluster, 'losesCommits'>): boolean {
  return mayBeUnclean(group) && (group.losesCommits || group.machines.some(isDamaged))
}

export function mayBeUnclean(group: Group): boolean {
  return untrustedLogs(group).size * 2 >= group.copies.minVoters
}
