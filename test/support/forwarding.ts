/** The forwarding of node n0, without sockets. */
import { ForwardedSession, type Principal } from '../../src/broker/foundation/api/context.ts'
import type { CallOutcome, LeadershipState, Operation } from '../../src/broker/foundation/api/operation.ts'
import {
  decodeCall,
  type DecodedCall,
  decodeOutcome,
  encodeCall,
  encodeOutcome,
} from '../../src/broker/foundation/forwarding/call-codec.ts'
import { Forwarder } from '../../src/broker/foundation/forwarding/forwarder.ts'
import { Retrier } from '../../src/broker/foundation/forwarding/retrier.ts'
import { LeaderLocator } from '../../src/broker/foundation/group/leader-locator.ts'
import type { ServiceHandler } from '../../src/broker/foundation/peers/service-handlers.ts'
import { checkRemotingRequest } from '../../src/gateway/remoting/peer-requests.ts'
import { RequestDispatcher } from '../../src/gateway/remoting/request-dispatcher.ts'
import type { Clock } from '../../src/lib/clock.ts'
import type { WorkLimits } from '../../src/lib/fair-shares.ts'
import { silentLog } from '../../src/lib/log.ts'
import { seededRandom } from '../../src/lib/prng.ts'
import type { InputWait } from '../../src/net/input-wait.ts'
import { ResponseCode } from '../../src/remoting/codes.ts'
import { brokerError } from '../../src/broker/foundation/common/errors.ts'
import { operationsByName } from '../../testkit/operations.ts'
import { fakeDeps } from './fake-deps.ts'
import { ManualClock } from './manual-clock.ts'

export const FORWARD_TIMEOUT_MS = 2_500

const EXECUTED = brokerError('BROKER_NOT_FOUND', 'executed')
/** The response code of a request that `open` has executed. */
export const EXECUTED_CODE = ResponseCode.QUERY_NOT_FOUND

/** The required fields of a send, and of most requests of consumers. */
export const COMMON_FIELDS: Readonly<Record<string, string>> = {
  a: 'p',
  b: 'T',
  c: 'TBW102',
  d: '4',
  e: '0',
  f: '0',
  g: '1',
  h: '0',
  topic: 'T',
  queueId: '0',
  consumerGroup: 'g',
  group: 'g',
  producerGroup: 'p',
  offset: '0',
  delayLevel: '0',
  queueOffset: '0',
  maxMsgNums: '1',
  sysFlag: '0',
  commitOffset: '0',
  suspendTimeoutMillis: '0',
  subVersion: '0',
  tranStateTableOffset: '0',
  commitLogOffset: '0',
  commitOrRollback: '8',
  msgId: 'm',
  key: 'k',
  maxNum: '1',
  beginTimestamp: '0',
  endTimestamp: '1',
}

export interface Forwarded extends DecodedCall {
  readonly peer: string
}

export interface ForwardingOptions {
  readonly clock?: Clock
  readonly leadership?: LeadershipState
  readonly isDiskFull?: boolean
  readonly limits?: WorkLimits
  readonly controlsAccess?: boolean
  readonly stableAddress?: string
  readonly verify?: () => void
  /** Plays the leader. `lost` is an error of the connection, and undefined means that it has not responded yet. */
  readonly respond?: (call: Forwarded, attempt: number) => CallOutcome<unknown> | { readonly lost: string } | undefined
}

const find = (name: string): Operation | undefined =>
  name === checkRemotingRequest.name ? checkRemotingRequest : operationsByName.get(name)

export function forwardingNode({
  clock = new ManualClock(),
  leadership = { isReady: false, isAlone: false, isReadOnly: false },
  isDiskFull = false,
  limits = { count: 10, bytes: 10_000 },
  controlsAccess = false,
  stableAddress,
  verify = () => undefined,
  respond,
}: ForwardingOptions = {}) {
  const locator = new LeaderLocator('n0')
  const forwarded: Forwarded[] = []
  let receive: ServiceHandler | undefined
  const arrivals = { term: 0 }
  const forwarder = new Forwarder(
    fakeDeps({
      arrivals,
      verify,
      groupClock: { local: clock, offsetOf: () => clock.nowMs() - clock.monotonicMs() },
      ownId: 'n0',
      leadership,
      locator,
      operations: operationsByName,
      featureLevel: { refusal: () => undefined },
      isDiskFull: () => isDiskFull,
      clock,
      timeoutMs: FORWARD_TIMEOUT_MS,
      limits,
      peers: {
        handle: (_method, handler) => {
          receive = handler
        },
        request(peer, { payload = [] }, done) {
          const call = { peer, ...decodeCall(Buffer.concat(payload), find) }
          forwarded.push(call)
          const outcome = respond?.(call, forwarded.length)
          if (outcome === undefined) return
          if ('lost' in outcome) done(Object.assign(new Error(outcome.lost), { code: outcome.lost }), undefined)
          else done(undefined, { meta: null, payload: Buffer.concat(encodeOutcome(outcome[0], outcome[1])) })
        },
      },
    }),
  )
  const retrier = new Retrier({ holdMs: FORWARD_TIMEOUT_MS, limits, clock, random: seededRandom(1) })
  locator.onChange(() => retrier.retry())
  return {
    forwarder,
    retrier,
    forwarded,
    arrivals,
    /** Ends recovery. Each operation that this node executes is added to the returned list, and fails with `error`. */
    open(this: void, error: Error = EXECUTED): string[] {
      const executed: string[] = []
      forwarder.open({
        call({ name }, _context, _request, done) {
          executed.push(name)
          done(error)
        },
      })
      return executed
    },
    api: retrier.around(forwarder),
    dispatcher: new RequestDispatcher({
      options: { authorizationWhitelist: [], proposalTimeoutMs: FORWARD_TIMEOUT_MS, stableAddress },
      identity: { address: '', regionId: '', traceOn: false },
      controlsAccess,
      leadership,
      forwarder,
      retrier,
      clock,
      log: silentLog,
    }),
    elect: (leader: string, term: number): void => locator.learn(leader, { role: 'leader', leader, term }),
    /** Executes a call that n1 has forwarded. */
    async receive<Request, Result>(
      this: void,
      operation: Operation<Request, Result>,
      request: Request,
      inputWait?: InputWait,
      principal: Principal = { username: '' },
    ): Promise<CallOutcome<Result>> {
      const context = { principal, session: new ForwardedSession('10.0.0.1', 1) }
      const payload = Buffer.concat(encodeCall(operation, context, request, { timeoutMs: 1_000 }))
      const response = await receive?.('n1', null, payload, { isClosed: false, inputWait })
      return decodeOutcome(operation.result, Buffer.concat(response?.payload ?? []))
    },
  }
}
