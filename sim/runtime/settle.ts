/** An event loop iteration costs more than most simulated events, so this many immediates are scheduled together. */
const IMMEDIATES_PER_BATCH = 64

const waiting: (() => void)[] = []
/** The number of scheduled immediates that have not run. Never less than `waiting.length`. */
let scheduled = 0

/**
 * Resolves after all pending microtasks and `nextTick` callbacks have run, however deeply nested: Node.js drains both
 * queues between immediates. Simulated code does no real I/O, so the order is deterministic.
 */
export function settle(): Promise<void> {
  if (scheduled === waiting.length) {
    for (let i = 0; i < IMMEDIATES_PER_BATCH; i++) setImmediate(resumeNext)
    scheduled += IMMEDIATES_PER_BATCH
  }
  return new Promise((resolve) => waiting.push(resolve))
}

function resumeNext(): void {
  scheduled--
  waiting.shift()?.()
}
