import type { Reading } from '../../../net/status/group-view.ts'

/** Describes an upgrade that is not finalized, from the statuses of one group's nodes. Undefined if there is none. */
export function pendingUpgrade(group: string, nodes: readonly Reading[]) {
  const highest = (key: 'featureLevel' | 'supportedFeatureLevel'): number =>
    Math.max(0, ...nodes.map(({ status }) => status?.[key] ?? 0))
  const level = highest('featureLevel')
  const supported = highest('supportedFeatureLevel')
  if (supported <= level) return undefined
  return {
    problem: `${group} is at feature level ${level}, and its upgrade to level ${supported} is not finalized`,
    remedy: `Nodes can still be rolled back. Once all of them run the new build, run "raftmq upgrade finalize --broker ${group}".`,
  }
}
