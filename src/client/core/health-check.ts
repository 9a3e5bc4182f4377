/** Finds out whether a client can reach its name servers, topics and brokers. */
import { clusterContracts } from '../../domain/contracts/cluster.ts'
import { errorMessage } from '../../lib/errors.ts'
import { call, clusterInfoRequest, type Invoke, type Request, succeeded } from './broker-client.ts'
import { clientErrors, isClientError, noRoute, type ClientError } from './errors.ts'
import { expectedGroupsIn } from './expected-groups.ts'
import type { RouteCache } from './route-cache.ts'
import { leaderOf, parseBrokerGroups } from './topic-route.ts'

export interface HealthCheckDeps {
  readonly routes: Pick<RouteCache, 'refresh' | 'get' | 'leader' | 'representativeTopics' | 'topics'>
  readonly invoke: Invoke
  invokeNamesrv(request: Request): ReturnType<Invoke>
  /** Brokers authenticate it and, for a consumer, authorize its group and topics. */
  heartbeat(address: string): Promise<void>
  /** The topics that must exist. */
  readonly topics: readonly string[]
}

/**
 * The timeout for asking a broker which groups should be serving. It is short, because a broker that does not respond
 * is reported by its failed heartbeat anyway.
 */
const EXPECTED_TIMEOUT_MS = 3_000

/** Returns the problems that the client has now. Never rejects. */
export async function findProblems(deps: HealthCheckDeps): Promise<ClientError[]> {
  const { routes, topics } = deps
  const problems: ClientError[] = []
  try {
    const names = topics.length > 0 ? topics : [...routes.representativeTopics(undefined)]
    const found = await Promise.all(names.map(async (topic) => routes.refresh(topic)))
    const groups = new Set(found.flatMap((route) => [...(route?.brokers.keys() ?? [])]))
    // A failure of the whole cluster comes first, because it also makes topics disappear from the name servers.
    if (groups.size === 0) problems.push(...(await anyGroupProblems(deps)))
    const [failures, absent] = await Promise.all([
      Promise.all([...groups].map((name) => groupProblem(deps, name, routes.leader(name)))),
      missingGroupProblems(deps, groups),
    ])
    problems.push(...failures.filter((failure) => failure !== undefined), ...absent)
    for (const [n, topic] of topics.entries()) if (found[n] === undefined) problems.push(missing(deps, topic))
  } catch (error) {
    problems.push(toProblem(error))
  }
  return problems
}

/**
 * A group that is down drops out of the routes, just like one that was removed or no longer has the topic. Only the
 * other groups of its cluster know the difference. `routed` are the groups in the client's routes.
 */
async function missingGroupProblems(deps: HealthCheckDeps, routed: ReadonlySet<string>): Promise<ClientError[]> {
  if (deps.routes.topics().length === 0) return []
  const registered = parseBrokerGroups(succeeded(await deps.invokeNamesrv(clusterInfoRequest)).body)
  const leaders = registered
    .filter(({ brokerName }) => routed.size === 0 || routed.has(brokerName))
    .flatMap((group) =>
      leaderOf(group) === undefined ? [] : (deps.routes.leader(group.brokerName) ?? leaderOf(group) ?? []),
    )
  const expected = (topic?: string): Promise<string[]> =>
    expectedGroupsIn(leaders.map((leader) => askExpectedGroups(deps, leader, topic)))
  const absent = (await expected()).filter((name) => !registered.some(({ brokerName }) => brokerName === name))
  const problems: ClientError[] = []
  for (const name of absent) {
    for await (const topic of topicsThatNeed(deps, name)) {
      if (!(await expected(topic)).includes(name)) continue
      problems.push(
        clientErrors.create('CLIENT_NO_LEADER', `${name}, which has topic ${topic}, is down; see raftmq status`),
      )
      break
    }
  }
  return problems
}

/** A consumer needs every group of its topics. A producer needs one only if its sends cannot go elsewhere. */
async function* topicsThatNeed({ routes, topics }: HealthCheckDeps, name: string): AsyncGenerator<string, undefined> {
  if (topics.length > 0) {
    yield* topics
    return
  }
  const isWritten = (topic: string): boolean =>
    routes.get(topic)?.writeQueues.some(({ brokerName }) => brokerName === name) === true
  for (const topic of routes.topics().filter(isWritten)) {
    // Refresh the route and check again. The group's queues remain in it if the topic has no other queues, or if their
    // positions are fixed.
    await routes.refresh(topic)
    if (isWritten(topic)) yield topic
  }
}

const askExpectedGroups = ({ invoke }: HealthCheckDeps, address: string, topic: string | undefined) =>
  call(invoke, address, clusterContracts.listExpectedGroups, { topic }, { timeoutMs: EXPECTED_TIMEOUT_MS })

/** Without a route, the client may later use any group, so it is enough that one accepts it. */
async function anyGroupProblems(deps: HealthCheckDeps): Promise<ClientError[]> {
  const { body } = succeeded(await deps.invokeNamesrv(clusterInfoRequest))
  let first: ClientError | undefined
  for (const group of parseBrokerGroups(body).filter((one) => leaderOf(one) !== undefined)) {
    const problem = await groupProblem(deps, group.brokerName, leaderOf(group))
    if (problem === undefined) return []
    first ??= problem
  }
  return [first ?? clientErrors.create('CLIENT_NO_LEADER', 'no broker group has a leader')]
}

async function groupProblem(
  deps: HealthCheckDeps,
  brokerName: string,
  leader: string | undefined,
): Promise<ClientError | undefined> {
  if (leader === undefined) return clientErrors.create('CLIENT_NO_LEADER', `${brokerName} has no leader`)
  try {
    await deps.heartbeat(leader)
    return undefined
  } catch (error) {
    const { code, message, cause } = toProblem(error)
    return clientErrors.create(code, `${brokerName}: ${message}`, cause)
  }
}

function missing({ routes }: HealthCheckDeps, topic: string): ClientError {
  if (routes.get(topic) === undefined) return noRoute(topic)
  return clientErrors.create('CLIENT_NO_ROUTE', `topic ${topic} was deleted, or all of its broker groups are down`)
}

function toProblem(error: unknown): ClientError {
  return isClientError(error) ? error : clientErrors.create('CLIENT_PROTOCOL', errorMessage(error), error)
}
