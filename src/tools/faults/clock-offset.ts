/** Measures the wall clock of a node, or of a broker group, against a local clock. */

/** The remote clock minus the local clock lies between these bounds, which differ by the round-trip time. */
export interface ClockOffset {
  readonly minMs: number
  readonly maxMs: number
}

/**
 * Cristian's algorithm: the node read `nodeMs` between a request for its status and the response. Undefined if it does
 * not report its time, like stock RocketMQ.
 */
export const clockOffsetOf = (
  nodeMs: number | undefined,
  askedMs: number,
  answeredMs: number,
): ClockOffset | undefined =>
  nodeMs === undefined ? undefined : { minMs: nodeMs - answeredMs, maxMs: nodeMs - askedMs }

/** A group keeps the time that a majority of its nodes confirms, so a minority of wrong clocks does not count. */
export function groupOffsetOf(nodes: readonly ClockOffset[]): ClockOffset | undefined {
  const minority = Math.ceil(nodes.length / 2) - 1
  const minMs = nodes.map((node) => node.minMs).sort((a, b) => a - b)[minority]
  const maxMs = nodes.map((node) => node.maxMs).sort((a, b) => b - a)[minority]
  return minMs === undefined || maxMs === undefined ? undefined : { minMs, maxMs }
}
