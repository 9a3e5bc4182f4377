/**
 * Reads and changes the Raft membership of a broker group through any reachable node; followers forward to the leader.
 */
import * as z from 'zod/mini'
import type { ResultOf } from '../../../domain/contracts/contract.ts'
import { type MemberRow, nodeContracts } from '../../../domain/contracts/nodes.ts'
import { withKeepAlive, sleep, type Clock } from '../../../lib/clock.ts'
import { errorCode, RaftmqError } from '../../../lib/errors.ts'
import { oneOf, string } from '../../../lib/value-types.ts'
import { RaftmqCode, ResponseCode } from '../../../remoting/codes.ts'
import type { RemotingCommand } from '../../../remoting/command.ts'
import { type Invoke, rejection, type Request, resultOf } from '../../core/broker-client.ts'
import { clientErrors } from '../../core/errors.ts'
import { type BrokerGroup } from '../../core/topic-route.ts'
import { parseOptions } from '../../core/validation.ts'
import { LEADER_ID } from '../../../domain/rocketmq-constants.ts'

/** One node of a broker group's Raft membership. */
export interface GroupMemberNode extends Omit<MemberRow, 'role' | 'isSynced' | 'matchIndex'> {
  /** Raft role. During a membership change, a node with the role `leaving` still votes. */
  readonly role: string
  /** False while the node performs its initial sync. */
  readonly isInitialSyncComplete: boolean
}

/** The Raft membership of a broker group. */
export interface GroupMembers extends Omit<ResultOf<typeof nodeContracts.listMembers>, 'members'> {
  /** Voters and learners. */
  readonly members: readonly GroupMemberNode[]
}

/** A membership change for {@link Admin.changeMembers}. */
export type GroupChange =
  /** Adds a learner with the given peer address (`host:port`). */
  | { readonly change: 'add'; readonly id: string; readonly peerAddress: string }
  /** Changes a member's peer address. */
  | { readonly change: 'move'; readonly id: string; readonly peerAddress: string }
  /** Promotes a learner to voter once it has caught up. */
  | { readonly change: 'promote'; readonly id: string }
  | { readonly change: 'remove'; readonly id: string }
  /** Replaces the voter `id` with the learner `by` once the learner has caught up. */
  | { readonly change: 'replace'; readonly id: string; readonly by: string }

const changeSchemas = {
  add: z.strictObject({ change: string, id: string, peerAddress: string }),
  move: z.strictObject({ change: string, id: string, peerAddress: string }),
  promote: z.strictObject({ change: string, id: string }),
  remove: z.strictObject({ change: string, id: string }),
  replace: z.strictObject({ change: string, id: string, by: string }),
} satisfies Record<GroupChange['change'], z.ZodMiniObject>

const kindSchema = z.object({ change: oneOf(Object.keys(changeSchemas)) })

/** @throws `CLIENT_OPTION` if the change is malformed. */
export function checkChange(change: GroupChange): void {
  parseOptions(kindSchema, change, 'changeMembers')
  parseOptions(changeSchemas[change.change], change, change.change)
}

export interface MemberAdminDeps {
  readonly groupOf: (broker: string) => Promise<BrokerGroup>
  readonly invoke: Invoke
  readonly clock: Clock
}

/**
 * Errors that occur during a leadership change or another membership change. Retrying is safe because changes are
 * idempotent.
 */
const transientCodes: ReadonlySet<string> = new Set([
  'CLIENT_NO_LEADER',
  'CLIENT_CONNECT',
  'CLIENT_CONNECTION_LOST',
  'CLIENT_TIMEOUT',
  'CLIENT_NO_NAMESRV',
  'RAFT_NOT_LEADER',
  'RAFT_TRANSFERRING',
  'RAFT_TRANSFER_FAILED',
  'RAFT_BAD_TARGET',
  'RAFT_BUSY',
  'RAFT_CHANGE_UNDERWAY',
])
const NOT_CAUGHT_UP = 'RAFT_NOT_CAUGHT_UP'
const TRANSIENT_TIMEOUT_MS = 10_000
const RETRY_MS = 200

/**
 * Returns the membership reported by the leader.
 * @throws `CLIENT_NO_LEADER` or a request error.
 */
export async function listMembers(deps: MemberAdminDeps, broker: string): Promise<GroupMembers> {
  const response = await withKeepAlive(deps.clock, () =>
    retryTransient(deps, () => invokeAnyNode(deps, broker, { code: RaftmqCode.GET_MEMBERS })),
  )
  const { members, ...group } = resultOf(nodeContracts.listMembers, response)
  return {
    ...group,
    members: members.map(({ isSynced, matchIndex: _matchIndex, ...member }) => ({
      ...member,
      isInitialSyncComplete: isSynced,
    })),
  }
}

/**
 * Resolves once the group has the requested membership. A new voter may take `timeoutMs` to catch up.
 * @throws A `RAFT_*` error or `BROKER_UNVERIFIABLE_NODE` if the change is rejected (docs/reference/errors.md),
 * `CLIENT_REJECTED` or a request error.
 */
export async function changeMembers(
  deps: MemberAdminDeps,
  broker: string,
  change: GroupChange,
  timeoutMs: number,
): Promise<void> {
  const request = { code: RaftmqCode.CHANGE_MEMBERS, header: { ...change } }
  const work = (): Promise<unknown> => retryTransient(deps, () => invokeAnyNode(deps, broker, request))
  await withKeepAlive(deps.clock, () => retryUntil(deps, timeoutMs, (code) => code === NOT_CAUGHT_UP, work))
}

function retryTransient<T>(deps: MemberAdminDeps, work: () => Promise<T>): Promise<T> {
  return retryUntil(deps, TRANSIENT_TIMEOUT_MS, (code) => transientCodes.has(code), work)
}

async function retryUntil<T>(
  { clock }: MemberAdminDeps,
  timeoutMs: number,
  isRetriable: (code: string) => boolean,
  work: () => Promise<T>,
): Promise<T> {
  const deadlineMs = clock.monotonicMs() + timeoutMs
  for (;;) {
    try {
      return await work()
    } catch (error) {
      if (!isRetriable(errorCode(error) ?? '') || clock.monotonicMs() >= deadlineMs) throw error
      await sleep(clock, RETRY_MS)
    }
  }
}

/** Returns the first successful response, trying the leader first. */
async function invokeAnyNode(
  { groupOf, invoke }: MemberAdminDeps,
  broker: string,
  request: Request,
): Promise<RemotingCommand> {
  const { addresses } = await groupOf(broker)
  const leaderFirst = [...addresses].sort(([a], [b]) => Number(b === LEADER_ID) - Number(a === LEADER_ID) || a - b)
  let failure: unknown = clientErrors.create('CLIENT_NO_LEADER', `no node of ${broker} is registered`)
  for (const [, address] of leaderFirst) {
    let response: RemotingCommand
    try {
      response = await invoke(address, request)
    } catch (error) {
      failure = error
      continue
    }
    if (response.code === ResponseCode.SUCCESS) return response
    failure = failureOf(broker, response)
    if (errorCode(failure) !== 'CLIENT_NO_LEADER') throw failure
  }
  throw failure
}

function failureOf(broker: string, response: RemotingCommand): Error {
  const code = response.fields.get('errorCode')
  const remark = response.remark ?? ''
  if (code !== undefined) {
    return new RaftmqError(code, `${remark} (${code})`, transientCodes.has(code) || code === NOT_CAUGHT_UP)
  }
  if (response.code !== ResponseCode.SERVICE_NOT_AVAILABLE) return rejection(response)
  return clientErrors.create('CLIENT_NO_LEADER', `${broker} has no leader: ${remark}`)
}
