/** The forwarding of node n0, without sockets. */
import { ForwardedSession } from '../../src/broker/foundation/api/context.ts'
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
import { remotingRequest, checkRemotingRequest } from '../../src/gateway/remoting/forwarding.ts'
import { RequestDispatcher } from '../../src/gateway/remoting/request-dispatcher.ts'
import type { Clock } from '../../src/lib/clock.ts'
import type { WorkLimits } from '../../src/lib/fair-shares.ts'
import { silentLog } from '../../src/lib/log.ts'
import { seededRandom } from '../../src/lib/prng.ts'
import type { InputWait } from '../../src/net/input-wait.ts'
import { operationsByName } from '../../testkit/operations.ts'
import { ManualClock } from './manual-clock.ts'

export const FORWARD_TIMEOUT_MS = 2_500

export interface Forwarded extends DecodedCall {
  readonly peer: string
}

export interface ForwardingOptions {
  readonly clock?: Clock
  readonly leadership?: LeadershipState
  readonly isDiskFull?: boolean
  readonly limits?: WorkLimits
  /** Plays the leader. `lost` is an error of the connection, and undefined means that it has not responded yet. */
  readonly respond?: (call: Forwarded, attempt: number) => CallOutcome<unknown> | { readonly lost: string } | undefined
}

const find = (name: string): Operation | undefined =>
  [remotingRequest, checkRemotingRequest].find((one) => one.name === name) ?? operationsByName.get(name)

export function forwardingNode({
  clock = new ManualClock(),
  leadership = { isReady: false, isAlone: false, isReadOnly: false },
  isDiskFull = false,
  limits = { count: 10, bytes: 10_000 },
  respond,
}: ForwardingOptions = {}) {
  const locator = new LeaderLocator('n0')
  const forwarded: Forwarded[] = []
  let receive: ServiceHandler | undefined
  const forwarder = new Forwarder({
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
  })
  const retrier = new Retrier({ holdMs: FORWARD_TIMEOUT_MS, limits, clock, random: seededRandom(1) })
  locator.onChange(() => retrier.retry())
  return {
    forwarder,
    retrier,
    forwarded,
    api: retrier.around(forwarder),
    dispatcher: new RequestDispatcher({ leadership, forwarder, retrier, clock, log: silentLog }),
    elect: (leader: string, term: number): void => locator.learn(leader, { role: 'leader', leader, term }),
    /** Executes a call that n1 has forwarded. */
    async receive<Request, Result>(
      this: void,
      operation: Operation<Request, Result>,
      request: Request,
      inputWait?: InputWait,
    ): Promise<CallOutcome<Result>> {
      const context = { principal: { username: '' }, session: new ForwardedSession('10.0.0.1', 1) }
      const payload = Buffer.concat(encodeCall(operation, context, request, 1_000))
      const response = await receive?.('n1', null, payload, { isClosed: false, inputWait })
      return decodeOutcome(operation.result, Buffer.concat(response?.payload ?? []))
    },
  }
}
