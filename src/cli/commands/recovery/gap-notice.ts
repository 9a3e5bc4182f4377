/** What a command says when it leaves a gap in queue offsets (docs/concepts/positions.md). */
import type { AdminConnection } from '../../../client/admin/base/connection.ts'
import { GroupOffsets } from '../../../client/admin/consumer-groups/group-offsets.ts'

const LISTED_MAX = 50

/** Without `groups`, they are unknown. */
export function gapNotice(queues: string, groups?: readonly string[]): string {
  const notice = `${queues} continue after a gap in their offsets, so that no consumer skips a new message`
  if (groups === undefined) return `${notice}; every consumer group that has offsets in them has to cross it`
  const more = groups.length > LISTED_MAX ? `, and ${groups.length - LISTED_MAX} more` : ''
  return `${notice}; consumer groups that have to cross it: ${groups.slice(0, LISTED_MAX).join(', ') || 'none'}${more}`
}

/**
 * The groups that have offsets in the topics with a gap. Undefined if the leader does not tell, because the command
 * has done its work by then, and must not fail.
 */
export async function groupsBeforeGap(
  connection: AdminConnection,
  broker: string,
  hasGap = (_topic: string): boolean => true,
): Promise<string[] | undefined> {
  const table = await new GroupOffsets(connection).table(broker).catch(() => undefined)
  const rows = table && Array.from(table.keys(), (key) => key.split('@'))
  return rows && [...new Set(rows.flatMap(([topic = '', group = '']) => (hasGap(topic) ? group : [])))].sort()
}
