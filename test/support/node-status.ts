import { type NodeStatus, parseNodeStatus } from '../../src/net/status/node-status.ts'

/** The status of a node whose runtime information has `rows`, each under the prefix `raftmq.`, and `stockRows`. */
export function statusOf(
  rows: Readonly<Record<string, string | number>>,
  stockRows: Readonly<Record<string, string | number>> = {},
): NodeStatus {
  const own = Object.entries(rows).map(([key, value]) => [`raftmq.${key}`, value] as const)
  return parseNodeStatus(new Map([...own, ...Object.entries(stockRows)].map(([key, value]) => [key, String(value)])))
}
