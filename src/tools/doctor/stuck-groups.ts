/** The findings of `raftmq doctor` about consumer groups that do not advance. */
import { explainStuck } from '../../client/admin/messages/stuck-queues.ts'
import { commandWord } from '../../lib/command-word.ts'
import type { StuckQueue, StuckQueues } from '../../message/status.ts'
import type { Finding } from './finding.ts'

export interface ObservedStuckQueues {
  readonly broker: string
  /** The report, or why there is none. */
  readonly report: StuckQueues | string
}

const GROUPS_MAX = 10

/** One finding for each group, about the queue that has waited longest. */
export function* stuckGroups({
  stuck = [],
  nowMs,
}: {
  readonly stuck?: readonly ObservedStuckQueues[]
  readonly nowMs: number
}): Iterable<Finding> {
  const byGroup = new Map<string, StuckQueue[]>()
  let isPartial = false
  for (const { broker, report } of stuck) {
    if (typeof report === 'string' || report.isCutShort) {
      const reason = typeof report === 'string' ? report : 'it has too many queues with a lag'
      const problem = `${broker} did not examine all consumer groups: ${reason}`
      yield { severity: 'skipped', problem, fix: 'Examine one group: raftmq group show GROUP' }
    }
    if (typeof report === 'string') continue
    isPartial ||= report.omitted > 0
    for (const queue of report.queues) byGroup.set(queue.group, [...(byGroup.get(queue.group) ?? []), queue])
  }
  const groups = [...byGroup.values()]
  for (const [first, ...others] of groups.slice(0, GROUPS_MAX)) {
    if (first === undefined) continue
    const { problem, fix } = explainStuck(first, nowMs)
    const more =
      others.length === 0 ? '' : `; "raftmq group show ${commandWord(first.group)}" lists its other stuck queues`
    yield { severity: 'warning', problem: problem + more, fix }
  }
  if (groups.length > GROUPS_MAX || isPartial) {
    yield {
      severity: 'warning',
      problem: 'more queues are stuck',
      fix: 'List the groups with a lag: raftmq group lag --min-lag 1',
    }
  }
}
