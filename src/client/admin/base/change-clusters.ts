/** Applies a change once to each cluster of RaftMQ groups, and to every other broker group on its own. */
import type { Contract } from '../../../domain/contracts/contract.ts'
import type { DefinitionResult } from '../../../domain/contracts/definitions.ts'
import { errorCode } from '../../../lib/errors.ts'
import { ResponseCode } from '../../../remoting/codes.ts'
import type { RemotingCommand } from '../../../remoting/command.ts'
import type { InvokeOptions, Request } from '../../core/broker-client.ts'
import { clientErrors, responseCodeOf, shouldReroute } from '../../core/errors.ts'
import { compareText } from '../../core/message-queue.ts'
import { type BrokerGroup, leaderOf } from '../../core/topic-route.ts'
import { applyToEach, type Target } from './apply-to-each.ts'
import type { AdminConnection, ClusterChange } from './connection.ts'

/** `members` need no request of their own. `refused` names the groups that have refused, with their reasons. */
type Reach = DefinitionResult

/** The metadata group waits for the others, and for longer if one of them has just stopped responding. */
const TIMEOUT_MS = 10_000

export const isUnsupported = (error: unknown): boolean =>
  responseCodeOf(error) === ResponseCode.REQUEST_CODE_NOT_SUPPORTED

/**
 * Without a registered group, nothing is known about the cluster, so an answer must not look like an empty one.
 * @throws `CLIENT_NO_LEADER`
 */
export function atLeastOne(groups: readonly BrokerGroup[]): readonly BrokerGroup[] {
  if (groups.length === 0) throw clientErrors.create('CLIENT_NO_LEADER', 'no broker group is registered')
  return groups
}

/** The groups that have a leader, or all groups if none has one. Any of them can speak for its cluster. */
export function withLeaders(groups: readonly BrokerGroup[]): readonly BrokerGroup[] {
  const led = groups.filter((group) => leaderOf(group) !== undefined)
  return led.length === 0 ? atLeastOne(groups) : led
}

/** The groups to ask for a table that every group has: `withLeaders`, or all of them if stale answers are accepted. */
export function readableGroups(connection: AdminConnection, groups: readonly BrokerGroup[]): readonly BrokerGroup[] {
  return connection.onStale === undefined ? withLeaders(groups) : atLeastOne(groups)
}

async function changeClusters(
  connection: AdminConnection,
  groups: readonly BrokerGroup[],
  through: (group: BrokerGroup) => Promise<Reach>,
): Promise<ClusterChange> {
  const reaches: Reach[] = []
  const failures = new Map<string, unknown>()
  const isReached = (name: string): boolean => reaches.some(({ members }) => members.includes(name))
  const refusingClusters = new Set<string>()
  for (const group of atLeastOne(groups)) {
    if (isReached(group.brokerName) || refusingClusters.has(group.cluster)) continue
    try {
      reaches.push(await through(group))
    } catch (error) {
      failures.set(group.brokerName, error)
      if (!shouldReroute(error) && errorCode(error) !== 'CLIENT_NO_LEADER') refusingClusters.add(group.cluster)
    }
  }
  for (const name of failures.keys()) if (isReached(name)) failures.delete(name)
  for (const [name, reason] of reaches.flatMap(({ refused }) => refused)) {
    failures.set(name, clientErrors.create('CLIENT_REJECTED', reason))
  }
  const change = {
    applied: reaches.flatMap(({ applied }) => applied).sort(compareText),
    pending: reaches.flatMap(({ pending }) => pending).sort(compareText),
  }
  if (change.pending.length > 0) connection.onPending(change)
  const failed = [...failures].map(([name, error]): Target<never> => [name, () => Promise.reject(error)])
  await applyToEach(failed, change.applied)
  return change
}

const alone = ({ brokerName }: BrokerGroup): Reach => ({
  members: [brokerName],
  applied: [brokerName],
  pending: [],
  refused: [],
})

/**
 * Sends a request that changes users, ACLs or quotas. A RaftMQ group applies it to its whole cluster.
 * @throws Like `applyToEach`.
 */
export function sendToClusters(
  connection: AdminConnection,
  groups: readonly BrokerGroup[],
  request: Request,
  onResponse?: (response: RemotingCommand, applied: readonly string[]) => void,
): Promise<ClusterChange> {
  return changeClusters(connection, groups, async (group) => {
    const response = await connection.leader(group, request)
    const [applied = [], pending = []] = ['raftmqApplied', 'raftmqPending'].map((name) =>
      response.fields.get(name)?.split(',').filter(Boolean),
    )
    const reach =
      applied.length === 0 ? alone(group) : { members: [...applied, ...pending], applied, pending, refused: [] }
    onResponse?.(response, reach.applied)
    return reach
  })
}

export interface Definition<Input> {
  readonly contract: Contract<Input, DefinitionResult>
  readonly request: NoInfer<Input>
  readonly options?: InvokeOptions
  /** Makes the same change in a stock broker group. */
  readonly inStockGroup: (group: BrokerGroup) => Promise<unknown>
}

/**
 * Changes the definition of a topic or consumer group.
 * @throws Like `applyToEach`.
 */
export function define<Input extends object>(
  connection: AdminConnection,
  groups: readonly BrokerGroup[],
  { contract, request, options, inStockGroup }: Definition<Input>,
): Promise<ClusterChange> {
  const timeoutMs = Math.max(connection.options.requestTimeoutMs, TIMEOUT_MS)
  return changeClusters(connection, groups, async (group) => {
    try {
      return await connection.call(group, contract, request, options ?? { timeoutMs })
    } catch (error) {
      if (!isUnsupported(error)) throw error
      await inStockGroup(group)
      return alone(group)
    }
  })
}
