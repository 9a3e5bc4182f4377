/** A round of the real event loop costs more than most events of a simulation do: so many share one. */
const STOPS_IN_A_ROUND = 64

const waiting: (() => void)[] = []
/** Asked of Node, and yet to come. Never fewer than wait. */
let stops = 0

/**
 * Lets everything that is resolved go on, however deep its promises and ticks are nested: Node calls an immediate only when
 * nothing is left of the one before. Nothing simulated waits for the machine, so nothing else comes in between.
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
