/** The whole cluster, as seen by a gateway that serves any topic. It runs in a broker node or in a stateless proxy. */
import type { BrokerApi } from '../../broker/foundation/api/broker-api.ts'
import type {
  ClientSession,
  Principal,
  ProtocolRequest,
  RequestContext,
  SignedCredentials,
} from '../../broker/foundation/api/context.ts'
import type { TopicRouteData } from '../../remoting/bodies/route.ts'
import type { PlacementName } from '../../domain/contracts/placements.ts'

export interface ClusterApi {
  /**
   * The route of a topic, from a cache that follows the name servers. The same object is returned until the route
   * changes. Resolves to undefined if the topic does not exist.
   * @throws `BROKER_BUSY` if the route is not cached, and no name server responds or lists a leader.
   */
  route(topic: string): Promise<TopicRouteData | undefined>
  /** Like `route`, for hot paths. Undefined if the route is not cached. */
  cachedRoute(topic: string): TopicRouteData | undefined
  /** The names of all broker groups. */
  brokerNames(): Promise<readonly string[]>

  /** Repeats `route` or `brokerNames` while no name server responds, for as long as `context.patience` lasts. */
  whenAvailable<Result>(context: RequestContext, lookUp: () => Promise<Result>): Promise<Result>
  /**
   * The API of a broker group. A call waits for a leader until `context.deadlineMs`, is retried where that is safe, and
   * fails with `BROKER_NOT_LEADER` if the group has no leader or does not exist. Sends of one session keep their order.
   * The group reaches the client through `context.session`, and forgets it when that closes.
   */
  broker(brokerName: string): BrokerApi

  /** Like `broker`, for the group that holds a placement. It follows a move. */
  holder(name: PlacementName): BrokerApi & { readonly brokerName: string | undefined }

  /** The groups of the cluster, from the cache of this node or, in a proxy, of some leader. */
  groupStates(): Promise<readonly { readonly name: string; readonly state: string }[]>

  /**
   * Verifies a client's credentials, which are undefined if it sent none. Call it for every request: results are
   * cached. The principal carries the credentials, and every group that it calls checks them again.
   * @throws `BROKER_UNAUTHENTICATED`, or an error of `broker` if no group can be asked.
   */
  authenticate(
    credentials: SignedCredentials | undefined,
    session: ClientSession,
    protocolRequest?: ProtocolRequest,
  ): Promise<Principal>
}
