/**
 * Fails each call that a history makes to the disk, once with each error that Linux documents for it, and cuts the
 * power at every later step, as SQLite's tests do. Random faults miss most of these combinations.
 */
import { expect, test } from 'vitest'
import { seededRandom } from '../../../src/lib/prng.ts'
import { withClockRunning } from '../commitlog/log-support.ts'
import type { Follower, Promises } from './follower.ts'
import { HISTORIES, type History } from './histories.ts'
import { errorsOf } from './linux-errors.ts'
import { fingerprintOf, missingIn, type Restart, restart, wrongIn } from './restart.ts'
import { type Outcome, runHistory } from './run-history.ts'
import type { Call, Fault } from './stepped-disk.ts'

/** The shares of the unsynced sectors and names that a power loss keeps. */
const KEPT = [0, 0.5, 1]

class PowerLosses {
  readonly #restarts = new Map<string, Promise<Restart>>()
  #pending: { readonly when: string; readonly judge: () => Promise<string | undefined> }[] = []

  /** `hasTornFrame`: the node has found a frame that was written in part, although it had not lost its power. */
  add({ machine, promises }: Follower, when: string, hasTornFrame = false): void {
    for (const keep of KEPT) {
      const copy = machine.copy()
      copy.losePower(keep, seededRandom(this.#pending.length))
      const result = this.#restarts.getOrInsertComputed(fingerprintOf(copy), () => restart(copy))
      this.#pending.push({
        when: `${when}, keeping ${keep}`,
        judge: async () => faultOf(await result, promises, hasTornFrame),
      })
    }
  }

  /** The first fault since the last call. */
  async firstFault(): Promise<string[]> {
    for (const { when, judge } of this.#pending.splice(0)) {
      const fault = await judge()
      if (fault !== undefined) return [`${when}: ${fault}`]
    }
    return []
  }
}

/** No file is damaged, so only async flush excuses a loss, and only in a node that knows it. */
function faultOf(found: Restart, promises: Promises, hasTornFrame: boolean): string | undefined {
  if (found instanceof Error) return `the node refuses to start: ${found.message}`
  if (found === 'needsRepair') return 'the log is corrupt'
  if (!found.isTrusted && promises.isAsync) return wrongIn(found, promises)
  // A frame that lacks only its last few bytes may be a corrupt one (`tail-corruption.ts`).
  if (!found.isTrusted && !hasTornFrame) return 'the log is untrusted'
  return wrongIn(found, promises) ?? missingIn(found, promises)
}

function faultsOf({ operation }: Call, at: number): Fault[] {
  const whole = errorsOf(operation).map((code) => ({ at, code }))
  return operation === 'writev' ? [...whole, ...whole.map((fault) => ({ ...fault, isPartial: true }))] : whole
}

const traceOf = ({ calls, failure }: Outcome, { isPartial }: Fault): string =>
  JSON.stringify([calls, failure === undefined, isPartial])

async function checkCall(history: History, call: Call, at: number, losses: PowerLosses): Promise<string[]> {
  const faults: string[] = []
  const traces = new Set<string>()
  for (const fault of faultsOf(call, at)) {
    // Errors after which the store makes the same calls leave the same disks.
    const trace = traceOf(await runHistory(history, { fault }), fault)
    if (traces.has(trace)) continue
    traces.add(trace)
    const what = `${fault.code} at call ${at}, ${fault.isPartial === true ? 'a partial ' : ''}${call.operation} of ${call.path}`
    const onStep = (node: Follower, step: number): void => {
      if (step > at) losses.add(node, `${what}; a power loss after call ${step}`)
    }
    const { failure, node } = await runHistory(history, { fault, onStep })
    if (failure !== undefined) {
      // The page cache can still show what a failed sync has lost.
      await withClockRunning(node.machine.clock, node.start()).catch((error: unknown) => {
        faults.push(`${what}: the node does not start again: ${String(error)}`)
      })
      losses.add(node, `${what}; a restart, and then a power loss`, fault.isPartial)
    }
    faults.push(...(await losses.firstFault()))
  }
  return faults
}

test.each(Object.entries(HISTORIES))('no failed call and power loss loses anything in %s', async (_, history) => {
  const losses = new PowerLosses()
  const { calls, failure } = await runHistory(history, {
    onStep: (node, step) => losses.add(node, `a power loss after call ${step}`),
  })
  expect(failure).toBeUndefined()
  expect(calls.filter(({ operation }) => operation === 'writev').map(({ path }) => path)).toContainEqual(
    expect.stringMatching(history.writes),
  )
  const faults = await losses.firstFault()
  for (const [at, call] of calls.entries()) faults.push(...(await checkCall(history, call, at, losses)))
  expect(faults.slice(0, 10)).toEqual([])
})
