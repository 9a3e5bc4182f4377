/** Reads and changes the durability mode (flush and replication) of broker groups. */
import * as z from 'zod/mini'
import { oneOf } from '../../lib/value-types.ts'
import { clientErrors } from '../core/errors.ts'
import { leaderOf } from '../core/topic-route.ts'
import { parseOptions, type Fields } from '../core/validation.ts'
import type { Admin } from './admin.ts'
import { readStatus } from './base/node-statuses.ts'

/** A change of durability mode. Omitted fields keep their current values. */
export interface GroupModeChange {
  /** `sync` acknowledges a send after fsync; `async` acknowledges it once it is written to the page cache. */
  readonly flush?: 'sync' | 'async' | undefined
  /** `sync` acknowledges a send once a majority has it; `async` once the leader has it. */
  readonly replication?: 'sync' | 'async' | undefined
}

const mode = z.optional(oneOf(['sync', 'async']))
const schema = z.strictObject({
  flush: mode,
  replication: mode,
} satisfies Fields<GroupModeChange>)

/** The durability mode of a broker group, as reported by its leader. */
export interface GroupModeState {
  /** The name of the broker group. */
  readonly brokerName: string
  /** `sync` acknowledges a send after fsync; `async` acknowledges it once it is written to the page cache. */
  readonly flush: string
  /** `sync` acknowledges a send once a majority has it; `async` once the leader has it. */
  readonly replication: string
  /** Whether sends currently wait for fsync, which can also happen in async flush mode. */
  readonly isFlushing: boolean
  /** Present while `raftmq compare` holds the group in a temporary mode: the mode to which it returns, in words. */
  readonly returnsTo?: string
}

/** Returns the durability mode of every broker group, or only of `broker`. Throws the errors of {@link Admin}. */
export async function groupModes(admin: Admin, broker?: string): Promise<GroupModeState[]> {
  const groups = (await admin.brokers()).filter(({ brokerName }) => broker === undefined || brokerName === broker)
  if (groups.length === 0) {
    throw clientErrors.create(
      'CLIENT_OPTION',
      `no broker group${broker === undefined ? '' : ` ${broker}`} is registered`,
    )
  }
  return Promise.all(
    groups.map(async (group) => {
      const leader = leaderOf(group)
      if (leader === undefined) throw clientErrors.create('CLIENT_NO_LEADER', `${group.brokerName} has no leader`)
      const { flush, replication, flushing: isFlushing, returnsTo } = (await readStatus(admin, leader)).mode
      return { brokerName: group.brokerName, flush, replication, isFlushing, ...(returnsTo !== '' && { returnsTo }) }
    }),
  )
}

/**
 * Changes a broker group's durability mode and resolves once it applies to the whole group. Throws the errors of {@link
 * Admin}.
 */
export async function setGroupMode(admin: Admin, broker: string, change: GroupModeChange): Promise<void> {
  const { flush, replication } = parseOptions(schema, change, 'setGroupMode')
  await admin.updateConfig(broker, {
    ...(flush && { flushDiskType: flush === 'sync' ? 'SYNC_FLUSH' : 'ASYNC_FLUSH' }),
    ...(replication && { raftReplication: replication }),
  })
}
