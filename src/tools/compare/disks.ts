/**
 * Keeps the load of a comparison from filling the disks of a running group, or from pushing out unconsumed messages.
 */
import { formatBytes } from '../../lib/format-bytes.ts'
import type { NodeStatus } from '../../net/status/node-status.ts'
import { comparedGroupErrors } from './group.ts'

export interface DiskPolicy {
  /** `diskSpaceCleanForciblyRatio` */
  readonly forciblyPercent: number
  /** `cleanFileForciblyEnable`: which unexpired messages the group deletes above that usage. */
  readonly deletes: string | undefined
}

/** More than the load writes between two checks. It is in bytes, because a few percent of a large disk are plenty. */
const RESERVE_BYTES = 5e9
/** The reserve of a small disk. */
const RESERVE_FRACTION = 0.05

export const diskPolicyOf = (config: ReadonlyMap<string, string>): DiskPolicy => ({
  forciblyPercent: Number(config.get('diskSpaceCleanForciblyRatio')),
  deletes: config.get('cleanFileForciblyEnable'),
})

const deletesUnconsumed = ({ deletes }: DiskPolicy): boolean => deletes !== 'consumed' && deletes !== 'false'

/** For the operator's consent. */
export function diskText(policy: DiskPolicy): string {
  const full = `${policy.forciblyPercent}% full`
  if (deletesUnconsumed(policy)) return `It stops before a disk is ${full}.`
  const early = ` Once a disk is ${full}, the group deletes consumed messages before they expire.`
  return `It stops before a disk is full.${policy.deletes === 'consumed' ? early : ''}`
}

/** @throws `COMPARE_REFUSED` */
export function checkDisks(nodes: readonly NodeStatus[], broker: string, policy: DiskPolicy): void {
  const limitRatio = deletesUnconsumed(policy) ? policy.forciblyPercent / 100 : 1
  for (const node of nodes) {
    const usedRatio = node.commitLogDiskRatio ?? Number.NaN
    const totalBytes = totalBytesOf(node)
    const reserveBytes = Math.min(RESERVE_BYTES, RESERVE_FRACTION * totalBytes)
    if ((limitRatio - usedRatio) * totalBytes > reserveBytes) continue
    const limit =
      limitRatio === 1 ? 'it is full' : `${policy.forciblyPercent}%, above which the group deletes unconsumed messages`
    throw comparedGroupErrors.create(
      'COMPARE_REFUSED',
      `the disk of ${broker} ${node.nodeId} is ${Math.floor(usedRatio * 100)}% full, and a comparison ` +
        `stops ${formatBytes(reserveBytes)} before ${limit}; add space`,
    )
  }
}

/** Nodes report it only as RocketMQ's text, such as `Total : 251.9 GiB, Free : 41.0 GiB.` */
function totalBytesOf(node: NodeStatus): number {
  const [, amount, prefix = ''] = /^Total : ([\d.]+) (?:([KMGTPE])i)?B/.exec(node.commitLogDirCapacity) ?? []
  return Number(amount) * 1_024 ** (prefix === '' ? 0 : 'KMGTPE'.indexOf(prefix) + 1)
}
