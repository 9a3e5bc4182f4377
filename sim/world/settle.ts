/** An event loop iteration costs more than most simulated events, so this many immediates are scheduled together. */
const STOPS_IN_A_ROUND = 64

const waiting: (() => void)[] = []
/** The number of scheduled immediates that have not run. Never less than `waiting.length`. */
let stops = 0

/**
 * Resolves after all pending microtasks and `nextTick` callbacks have run, however deeply nested: Node.js drains both
 * queues between immediates. Simulated code does no real I/O, so the order is deterministic.
 */
export function settle(): Promise<void> {
  if (stops === waiting.length) {
    for (let stop = 0; stop < STOPS_IN_A_ROUND; stop++) setImmediate(goOn)
    stops += STOPS_IN_A_ROUND
  }
  return new Promise((resolve) => waiting.push(resolve))
}

function goOn(): void {
  stops--
  waiting.shift()?.()
}
