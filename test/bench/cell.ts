import type { Cell, Measurement } from '../../bench/workloads/cells.ts'

const BUILD = { commit: 'abc123', node: 'v24.0.0', machine: 'two cores' }

/** @param place `LAYOUT SYSTEM ROW [ROUND]`. */
export function cell(
  place: string,
  outcome: Partial<Measurement> | string = {},
  build: Partial<Cell['build']> = {},
): Cell {
  const [layout = '', system = '', row = '', round = 1] = place.split(' ')
  const latencies = { sendP99Ms: 20, delayP50Ms: 5, delayP99Ms: 9 }
  const usual = { sent: 1_000, delivered: 1_000, failures: {}, undelivered: 0, duplicates: 0, ...latencies }
  return {
    layout,
    system,
    row,
    round: Number(round),
    build: { ...BUILD, ...build },
    conditions: 'options',
    outcome: typeof outcome === 'string' ? outcome : { ...usual, ...outcome },
  }
}
