/** Triggers cleanup on leaders (RocketMQ CleanExpiredCQ, CleanUnusedTopic, DeleteExpiredCommitLog). */
import { oneOf } from '../../../lib/value-types.ts'
import { RequestCode } from '../../../remoting/codes.ts'
import { checkArgument } from '../../core/validation.ts'
import { checkSelector, type AdminConnection, type BrokerSelector } from '../base/connection.ts'
import { changeGroups } from '../base/change-groups.ts'

const codes = {
  /** Expired CommitLog segments, regardless of the configured deletion hour. */
  log: RequestCode.DELETE_EXPIRED_COMMITLOG,
  /** ConsumeQueue entries that point to deleted segments. Only stock RocketMQ brokers accumulate these. */
  queues: RequestCode.CLEAN_EXPIRED_CONSUMEQUEUE,
  /** Queues of deleted topics. Only stock RocketMQ brokers accumulate these. */
  topics: RequestCode.CLEAN_UNUSED_TOPIC,
} as const

/** The data to clean up: expired CommitLog segments, expired ConsumeQueue entries or the queues of deleted topics. */
export type CleanupTarget = keyof typeof codes

export const cleanupTargets = ['log', 'queues', 'topics'] as const satisfies readonly CleanupTarget[]

/**
 * Runs a cleanup on the selected broker groups and returns their names.
 * @throws `CLIENT_OPTION` if the target is invalid or no broker group matches.
 */
export async function clean(
  connection: AdminConnection,
  target: CleanupTarget,
  selector: BrokerSelector = {},
): Promise<string[]> {
  checkArgument('target', oneOf(cleanupTargets), target)
  checkSelector('clean', selector)
  const changed = await changeGroups(connection, selector, (group) => connection.leader(group, { code: codes[target] }))
  return changed.map(({ broker }) => broker)
}
