/**
 * The remoting gateway of a proxy (RocketMQ RemotingProtocolServer). Clients use the proxy as their name server. Its
 * routes name the proxy as the leader of every group, so each request says which group it is for (`bname`).
 */
import type { Principal } from '../../broker/foundation/api/context.ts'
import type { Callback, Operation } from '../../broker/foundation/api/operation.ts'
import { brokerError } from '../../broker/foundation/common/errors.ts'
import { consumeOperations } from '../../broker/messaging/consume/operations.ts'
import { produceOperations } from '../../broker/messaging/produce/operations.ts'
import { sessionOperations } from '../../broker/foundation/sessions/operations.ts'
import { repeatsAfterGoAway, Version } from '../../domain/client-versions.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import { isObject } from '../../lib/guards.ts'
import type { Log } from '../../lib/log.ts'
import { STATIC_BROKER_NAME } from '../../message/topic-name.ts'
import { BatchAckMessageRequestBody } from '../../remoting/bodies/queue.ts'
import { TopicRouteData } from '../../remoting/bodies/route.ts'
import { RequestCode, ResponseCode } from '../../remoting/codes.ts'
import { GetRouteInfoRequestHeader } from '../../remoting/headers/namesrv.ts'
import { type Call, type Route, Router, route } from '../../remoting/route.ts'
import { AccessField, Signatures } from '../../remoting/signature.ts'
import { NO_HOME, staticRouteOf, withQueuesInOneGroup } from '../../remoting/static-routes.ts'
import type { ClientTap } from '../routing/client-tap.ts'
import type { ClusterApi } from '../routing/cluster-api.ts'
import { Session } from '../routing/session.ts'
import {
  type CallBroker,
  namespaceOf,
  protocolRequestOf,
  refuseExcessConnection,
  usernameOf,
  withBody,
} from './bindings/binding.ts'
import { consumeBindings } from './bindings/consume.ts'
import { liteConsumeBindings } from './bindings/lite.ts'
import { popBindings } from './bindings/pop.ts'
import { produceBindings } from './bindings/produce.ts'
import { errorReplies, errorReply } from './bindings/response-codes.ts'
import { withClientFallbacks } from './client-fallbacks.ts'
import { LiteNotifier } from './lite-notifier.ts'
import { refuseOverdue } from './overdue-sends.ts'
import { callThrough, tappedCall } from './tapped-call.ts'
import { DEFAULT_REGION } from '../../domain/rocketmq-constants.ts'

export interface ProxyGatewayDeps {
  readonly cluster: ClusterApi
  /** The `host:port` in the routes of the client at that host. Undefined: the address that it connected to. */
  readonly advertised: (client: string) => string | undefined
  readonly clientTap?: ClientTap | undefined
  readonly clock: Clock
  readonly log: Log
}

/** The requests of producers and consumers. Our producer sends single messages where `sendMany` is not supported. */
const clientBindings = [...produceBindings, ...consumeBindings, ...popBindings, ...liteConsumeBindings].filter(
  ({ operation }) => operation.audit === undefined && operation !== produceOperations.sendMany,
)

/** A send's body is relayed as it is. Others are decoded here. */
const DECODED_CODES: ReadonlySet<number> = new Set(
  clientBindings.filter(({ operation }) => operation !== produceOperations.send).map(({ code }) => code),
)

/** These go to every group, so every group knows every client and the first result is as good as any. */
const FOR_ALL_GROUPS: ReadonlySet<Operation> = new Set<Operation>([
  sessionOperations.heartbeat,
  sessionOperations.unregisterClient,
  sessionOperations.checkFilter,
  sessionOperations.listConsumerIds,
  consumeOperations.getAssignment,
])

export class ProxyGateway {
  /** For the `RemotingServer`. */
  readonly router: Router
  readonly #deps: ProxyGatewayDeps
  readonly #signatures = new Signatures()
  #isDraining = false

  constructor(deps: ProxyGatewayDeps) {
    const { clientTap, clock, log } = deps
    this.#deps = deps
    const direct = this.#broker()
    const tapped: CallBroker = { call: (...call) => callThrough(call[1].call, direct, call) }
    const routeDeps = {
      broker: clientTap === undefined ? direct : tapped,
      identity: { address: deps.advertised('') ?? '', regionId: DEFAULT_REGION, traceOn: true },
      clock: deps.clock,
      log,
      // Empty, because each broker group applies its own whitelist.
      options: { authorizationWhitelist: [] },
    }
    const routes: Router = new Router({
      routes: [this.#routeQuery(), ...clientBindings.map((binding) => binding.route(routeDeps))],
      errors: errorReplies,
      unsupportedReason: () => 'a proxy serves producers and consumers only; connect tools to the name servers',
      intercept: (call) =>
        this.#sendAway(call) || refuseExcessConnection(call) || this.#authenticateFirst(call, dispatch),
      log,
    })
    const dispatch = (call: Call): void => routes.dispatch(call)
    const lite = new LiteNotifier()
    this.router = new Router({
      routes: [],
      adapt(call) {
        const adapted = withClientFallbacks(call, clock, lite)
        return clientTap === undefined ? adapted : tappedCall(adapted, clientTap)
      },
      intercept: (call) => {
        if (!refuseOverdue(call)) dispatch(call)
        return true
      },
      log,
    })
  }

  /** Asks clients to reconnect, which takes them to another proxy behind a load balancer. */
  drain(): void {
    this.#isDraining = true
  }

  /** A client that would not repeat the request is served to the end. */
  #sendAway(call: Call): boolean {
    if (!this.#isDraining || call.oneway || !repeatsAfterGoAway(call)) return false
    call.respond({ code: ResponseCode.GO_AWAY, remark: 'this proxy is stopping' })
    return true
  }

  /** Holds a request whose body would be decoded for an unauthenticated connection, until a group has verified it. */
  #authenticateFirst(call: Call, dispatch: (call: Call) => void): boolean {
    const { code, body, connection } = call
    if (connection.isRestricted !== true || body.length === 0 || !DECODED_CODES.has(code)) return false
    call.hold()
    // Use a temporary session: a verification retains the signed body, and stays cached for as long as its session
    // lives.
    const session = new Session(connection)
    this.#deps.cluster
      .authenticate(this.#principalOf(call).credentials, session, protocolRequestOf(code))
      .finally(() => session.close())
      .then(
        ({ username }) => {
          connection.authenticated?.(username)
          return dispatch(call)
        },
        (error: unknown) => call.respond(errorReply(error)),
      )
    return true
  }

  /** Needs no credentials, as on a name server. */
  #routeQuery(): Route<unknown> {
    const { cluster, advertised } = this.#deps
    return route({
      code: RequestCode.GET_ROUTEINFO_BY_TOPIC,
      request: GetRouteInfoRequestHeader,
      async handle({ topic, acceptStandardJsonOnly }, { version, connection }) {
        const found = await cluster.route(topic)
        if (found === undefined) {
          const remark = `No topic route info in name server for the topic: ${topic}`
          return { code: ResponseCode.TOPIC_NOT_EXIST, remark }
        }
        const brokerAddrs = new Map([[0, advertised(connection.remoteHost) ?? connection.localAddress]])
        const brokerDatas = found.brokerDatas.map((group) => ({ ...group, brokerAddrs, raftmqStableAddr: undefined }))
        const standard = version >= Version.V4_9_4 || acceptStandardJsonOnly === true
        return withBody(
          TopicRouteData.encode(
            { ...withQueuesInOneGroup(found), brokerDatas, filterServerTable: new Map() },
            { standard },
          ),
        )
      },
    })
  }

  #broker(): CallBroker {
    const { cluster } = this.#deps
    return {
      call: (operation, { call, session, protocolRequest, isOneway, arrival }, request, done) => {
        const isForAll = FOR_ALL_GROUPS.has(operation)
        const named = isForAll ? undefined : brokerNameOf(call, request)
        const context = { session, protocolRequest, isOneway, arrival, principal: this.#principalOf(call) }
        const settle: typeof done = (...outcome) => {
          // The group has accepted the client's credentials, or needs none.
          if (outcome[0] === undefined) call.connection.authenticated?.(context.principal.username)
          done(...outcome)
        }
        call.hold()
        if (named !== undefined && named !== STATIC_BROKER_NAME) {
          return cluster.broker(named).call(operation, context, request, settle)
        }
        this.#candidates(isForAll ? undefined : request).then(
          (names) => {
            if (names.length === 0) return done(brokerError('BROKER_NOT_LEADER', 'no broker group is available'))
            if (names.length > 1 && !isForAll) return done(brokerError('BROKER_REJECTED', MISSING_BROKER_NAME))
            const first = firstSuccess(names.length, settle)
            for (const name of names) cluster.broker(name).call(operation, context, request, first)
          },
          (error: unknown) => done(toError(error)),
        )
      },
    }
  }

  /** The groups that have the topic of `request`, or all of them if it has none. */
  async #candidates(request: unknown): Promise<readonly string[]> {
    const { cluster } = this.#deps
    const all = await cluster.brokerNames()
    const { topic, queueId } = queueOf(request) ?? {}
    const found = all.length > 1 && typeof topic === 'string' ? await cluster.route(topic) : undefined
    const homes = found && staticRouteOf(found)?.homes
    // Any group serves a static queue. The request goes to the home of its queue or, if it names none, to the home of
    // the first queue.
    if (homes !== undefined) return [homes[Number(queueId)] ?? homes.find((name) => name !== NO_HOME) ?? NO_HOME]
    return found?.brokerDatas.map(({ brokerName }) => brokerName) ?? all
  }

  /** The proxy has no passwords: the group verifies the signature of every request. */
  #principalOf(call: Call): Principal {
    const { code, fields, body } = call
    const username = usernameOf(call)
    const namespace = namespaceOf(call)
    if (username === '') return { username, namespace }
    const content = this.#signatures.contentOf({ code, fields: fields.toRecord(), body })
    const signature = content === undefined ? '' : (fields.get(AccessField.signature) ?? '')
    return { username, namespace, credentials: { username, signature, content: content ?? Buffer.alloc(0) } }
  }
}

const MISSING_BROKER_NAME =
  'the request does not name its broker group (bname), and there are several: use a RocketMQ 5 client with this proxy'

function brokerNameOf({ code, fields, body }: Call, request: unknown): string | undefined {
  // `n` is the name in the short header of a send.
  const name = fields.get('bname') ?? fields.get('brokerName') ?? fields.get('n') ?? ''
  if (name !== '') return name
  if (code === RequestCode.BATCH_ACK_MESSAGE && body.length > 0) {
    return BatchAckMessageRequestBody.decode(body).brokerName
  }
  // Clients lock the queues of one group at a time.
  const brokerName = queueOf(request)?.['brokerName']
  return typeof brokerName === 'string' ? brokerName : undefined
}

/** The request itself, or the first of its queues. */
function queueOf(request: unknown): Readonly<Record<string, unknown>> | undefined {
  const queue: unknown = isObject(request) && Array.isArray(request['queues']) ? request['queues'][0] : request
  return isObject(queue) ? queue : undefined
}

/**
 * Passes on the first success of `count` calls. If all fail, it prefers any other error to `BROKER_NOT_LEADER`, which
 * says the least.
 */
function firstSuccess<Result>(count: number, done: Callback<Result>): Callback<Result> {
  let remaining = count
  let failure: Error | undefined
  return (...outcome) => {
    if (remaining === 0) return
    const [error] = outcome
    remaining = error === undefined ? 0 : remaining - 1
    if (error === undefined) return done(...outcome)
    if (failure === undefined || errorCode(failure) === 'BROKER_NOT_LEADER') failure = error
    if (remaining === 0) done(failure)
  }
}
