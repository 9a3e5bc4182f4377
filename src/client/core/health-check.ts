/** Finds out whether a client can reach its name servers, topics and brokers. */
import { errorMessage } from '../../lib/errors.ts'
import { clusterInfoRequest, succeeded, type Invoke, type Request } from './broker-client.ts'
import { clientErrors, isClientError, noRoute, type ClientError } from './errors.ts'
import type { RouteCache } from './route-cache.ts'
import { leaderOf, parseBrokerGroups } from './topic-route.ts'

export interface HealthCheckDeps {
  readonly routes: Pick<RouteCache, 'refresh' | 'get' | 'leader' | 'representativeTopics'>
  invokeNamesrv(request: Request): ReturnType<Invoke>
  /** Brokers authenticate it and, for a consumer, authorize its group and topics. */
  heartbeat(address: string): Promise<void>
  /** The topics that must exist. */
  readonly topics: readonly string[]
}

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
    const failures = await Promise.all([...groups].map((name) => groupProblem(deps, name, routes.leader(name))))
    problems.push(...failures.filter((failure) => failure !== undefined))
    for (const [n, topic] of topics.entries()) if (found[n] === undefined) problems.push(missing(deps, topic))
  } catch (error) {
    problems.push(toProblem(error))
  }
  return problems
}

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
