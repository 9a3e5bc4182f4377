/** Reads the typed status of nodes. The public API has only their runtime information, which is a table of strings. */
import { errorMessage } from '../../../lib/errors.ts'
import { type NodeStatus, parseNodeStatus } from '../../../net/status/node-status.ts'
import { KvTable } from '../../../remoting/bodies/broker.ts'
import { decodeResponse } from '../../core/responses.ts'
import type { BrokerNode } from './broker-node.ts'

export interface NodeWithStatus extends Omit<BrokerNode, 'runtime'> {
  /** Undefined if there is an `error`. */
  readonly status: NodeStatus | undefined
}

const statusFrom = (runtime: ReadonlyMap<string, string>): NodeStatus =>
  decodeResponse({ decode: parseNodeStatus }, runtime)

/** Decodes the response to GET_BROKER_RUNTIME_INFO. Throws `CLIENT_PROTOCOL`. */
export const statusIn = ({ body }: { readonly body: Buffer }): NodeStatus =>
  statusFrom(decodeResponse(KvTable, body).table)

export async function readStatus(
  admin: { runtimeInfo(address: string): Promise<ReadonlyMap<string, string>> },
  address: string,
): Promise<NodeStatus> {
  return statusFrom(await admin.runtimeInfo(address))
}

/** Like `Admin.nodes`. A node whose status is malformed has an `error`, so that it does not hide the others. */
export async function readNodes(admin: { nodes(): Promise<readonly BrokerNode[]> }): Promise<NodeWithStatus[]> {
  return (await admin.nodes()).map(({ runtime, ...node }) => {
    try {
      return { ...node, status: runtime && statusFrom(runtime) }
    } catch (error) {
      return { ...node, status: undefined, error: errorMessage(error), errorCode: 'CLIENT_PROTOCOL' }
    }
  })
}
