/** Applies a change to the broker groups of a cluster, including those that the name servers no longer list. */
import { clusterContracts } from '../../../domain/contracts/cluster.ts'
import { ResponseCode } from '../../../remoting/codes.ts'
import { clientErrors, noRoute, responseCodeOf } from '../../core/errors.ts'
import { expectedGroupsIn } from '../../core/expected-groups.ts'
import { type BrokerGroup, leaderOf } from '../../core/topic-route.ts'
import { applyToEach, type Target } from './apply-to-each.ts'
import { askAnyNode } from './cluster.ts'
import type { AdminConnection, BrokerSelector } from './connection.ts'

type Change<Result> = (group: BrokerGroup) => Promise<Result>
type Changed<Result> = { readonly broker: string; readonly result: Result }

/**
 * Changes every selected group. One that is missing counts as a failure.
 * @throws Like `applyToEach`; `CLIENT_OPTION` if no group matches.
 */
export async function changeGroups<Result>(
  connection: AdminConnection,
  selector: BrokerSelector,
  change: Change<Result>,
): Promise<Changed<Result>[]> {
  const groups = await connection.brokersOf(selector)
  const expected = selector.broker === undefined ? await expectedGroups(connection, groups) : []
  return applyToEach(targetsOf(groups, expected, change))
}

/**
 * Changes every group that has the topic. One that is missing counts as a failure.
 * @throws Like `applyToEach`; `CLIENT_NO_ROUTE` if no group has the topic.
 */
export async function changeGroupsOfTopic<Result>(
  connection: AdminConnection,
  topic: string,
  change: Change<Result>,
): Promise<Changed<Result>[]> {
  const groups = [...((await connection.route(topic))?.brokers.values() ?? [])]
  const registered = await connection.brokers()
  // Groups that are registered with a leader never count as missing. One that has just deleted the topic is still
  // reported to have it.
  const missing = absent(await expectedGroups(connection, registered, topic), registered.filter(hasLeader))
  if (groups.length + missing.length === 0) throw noRoute(topic)
  return applyToEach(targetsOf(groups, missing, change))
}

/**
 * The groups that should be serving, but that the name server does not list. With `topic`, only those that may have it.
 */
export async function missingGroups(
  connection: AdminConnection,
  { cluster, topic }: { readonly cluster?: string | undefined; readonly topic?: string | undefined } = {},
): Promise<string[]> {
  const registered = (await connection.brokers()).filter((group) => group.cluster === (cluster ?? group.cluster))
  return absent(await expectedGroups(connection, registered, topic), registered)
}

/** A broker group whose part is missing from a listing. */
export interface Unavailable {
  readonly broker: string
  readonly error: unknown
}

/**
 * Reads from every selected group, and names those that are missing or have failed.
 * @throws `CLIENT_REJECTED` if one denies the request.
 */
export async function readGroups<Result>(connection: AdminConnection, selector: BrokerSelector, read: Change<Result>) {
  const groups = await connection.brokersOf(selector)
  const missing = selector.broker === undefined ? await missingGroups(connection, selector) : []
  const error = new Error('it is missing from the name server')
  const unavailable = missing.map((broker): Unavailable => ({ broker, error }))
  const results = groups.map((group) =>
    read(group).then(
      (result) => [{ broker: group.brokerName, ...result }],
      (error: unknown) => {
        if (responseCodeOf(error) === ResponseCode.NO_PERMISSION) throw error
        unavailable.push({ broker: group.brokerName, error })
        return []
      },
    ),
  )
  return { results: (await Promise.all(results)).flatMap((result) => result), unavailable }
}

/** Stands for a missing group in `applyToEach`. */
export const missingTarget = (name: string): Target<never> => [
  name,
  () =>
    Promise.reject(
      clientErrors.create('CLIENT_NO_LEADER', `${name} is missing from the name server; see raftmq status`),
    ),
]

const hasLeader = (group: BrokerGroup): boolean => leaderOf(group) !== undefined

const absent = (names: readonly string[], groups: readonly BrokerGroup[]): string[] =>
  names.filter((name) => !groups.some(({ brokerName }) => brokerName === name))

function expectedGroups(connection: AdminConnection, groups: readonly BrokerGroup[], topic?: string) {
  return expectedGroupsIn(
    groups.map((group) => askAnyNode(connection, group, clusterContracts.listExpectedGroups, { topic })),
  )
}

function targetsOf<Result>(
  groups: readonly BrokerGroup[],
  expected: readonly string[],
  change: Change<Result>,
): Target<Changed<Result>>[] {
  type Each = Target<Changed<Result>>
  return [
    ...groups.map(
      (group): Each => [group.brokerName, async () => ({ broker: group.brokerName, result: await change(group) })],
    ),
    ...absent(expected, groups).map(missingTarget),
  ]
}
