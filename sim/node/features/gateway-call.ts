/** Calls a node's broker API as a protocol gateway in its process would. */
import { ForwardedSession } from '../../../src/broker/api/context.ts'
import { callAsync, type OperationName, type RequestOf, type ResultOf } from '../../../testkit/operations.ts'
import type { ClientHost } from '../client-host.ts'
import { CLIENT_HOST, type Machine } from '../machine.ts'

const TIMEOUT_MS = 3_000
const context = { principal: { username: '' }, session: new ForwardedSession(CLIENT_HOST, 1) }

/** Runs on the node's clock, so that a paused node does nothing. */
export function callAsGateway<Name extends OperationName>(
  host: ClientHost,
  machine: Machine | undefined,
  operation: Name,
  request: RequestOf<Name>,
): Promise<ResultOf<Name>> {
  return new Promise((resolve, reject) => {
    const { broker, clock } = machine?.process ?? {}
    if (broker === undefined) return reject(new Error('the node is down'))
    clock?.after(0, () => void callAsync(broker.api, operation, context, request).then(resolve, reject))
    void host.sleep(TIMEOUT_MS).then(() => reject(new Error('timeout')))
  })
}
