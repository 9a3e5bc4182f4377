/**
 * Spreads work over event loop turns if its size depends on a table, or on what a request expands to. All code that
 * uses the same clock shares one budget per turn, so a hundred concurrent scans delay timers no more than one scan
 * does. Owners that wait for the budget take turns.
 *
 * Work is counted in units of about a microsecond rather than measured, which keeps the simulator deterministic.
 */
import { type Clock, oncePerTurn } from './clock.ts'
import { defineErrors } from './errors.ts'
import { RoundRobin } from './round-robin.ts'

export const pacingErrors = defineErrors({
  RMQ_TOO_MANY_LISTINGS: { doc: 'The server is already building several large listings. Try again.', retriable: true },
})

type TurnClock = Pick<Clock, 'endOfTurn'>

export const UNITS_PER_TURN = 5_000
/** A scan asks for a turn after this much work, so small tables are scanned synchronously. */
export const UNITS_PER_SLICE = 1_000
/**
 * The most work beyond the budget that is carried over to the next turns. It is two turns' worth, because `endOfTurn`
 * may run two more turns before timers are served.
 */
const DEBT_MAX = 2 * UNITS_PER_TURN

/** The maximum number of concurrent large listings, each of which may hold a copy of a table. */
const LISTINGS_MAX = 8

class Pacer {
  listings = 0
  readonly #waiting = new RoundRobin<{ readonly units: number; readonly resume: () => void }>()
  readonly #scheduleTurn: () => void
  #spent = 0

  constructor(clock: TurnClock) {
    this.#scheduleTurn = oncePerTurn(clock, () => this.#startTurn())
  }

  tryTake(units: number): boolean {
    this.#scheduleTurn()
    if (this.#waiting.size > 0 || this.#spent >= UNITS_PER_TURN) return false
    this.#spent += units
    return true
  }

  take(units: number, owner: string): Promise<void> | undefined {
    return this.tryTake(units) ? undefined : new Promise((resume) => this.#waiting.push(owner, { units, resume }))
  }

  #startTurn(): void {
    this.#spent = Math.max(0, Math.min(this.#spent - UNITS_PER_TURN, DEBT_MAX))
    while (this.#spent < UNITS_PER_TURN) {
      const waiter = this.#waiting.shift()
      if (waiter === undefined) break
      this.#spent += waiter.units
      waiter.resume()
    }
    if (this.#spent > 0 || this.#waiting.size > 0) this.#scheduleTurn()
  }
}

const pacers = new WeakMap<TurnClock, Pacer>()

const pacerOf = (clock: TurnClock): Pacer => pacers.getOrInsertComputed(clock, newPacer)
const newPacer = (clock: TurnClock): Pacer => new Pacer(clock)

/**
 * Reserves `units` of work. If this turn has no budget left, the promise resolves in one that has, in order of arrival.
 */
export const pace = (clock: TurnClock, units: number, owner = ''): Promise<void> | undefined =>
  pacerOf(clock).take(units, owner)

/** Like `pace`, for code that cannot wait. Returns false, and reserves nothing, if this turn has no budget left. */
export const tryPace = (clock: TurnClock, units: number): boolean => pacerOf(clock).tryTake(units)

/**
 * Counts the work of one loop. Call the returned function after each step with the units of that step, and await its
 * result, which is a promise if the loop must wait for a later turn.
 */
export function workMeter(clock: TurnClock, owner?: string): (units?: number) => Promise<void> | undefined {
  let spent = 0
  return (units = 1) => {
    spent += units
    if (spent < UNITS_PER_SLICE) return undefined
    const slice = spent
    spent = 0
    return pace(clock, slice, owner)
  }
}

/**
 * Visits `items` over as many turns as necessary. The collection may change in between, so check again before acting.
 */
export async function forEachPaced<T>(
  clock: TurnClock,
  items: Iterable<T>,
  visit: (item: T) => unknown,
  unitsPerItem = 1,
): Promise<void> {
  const spend = workMeter(clock)
  for (const item of items) {
    visit(item)
    const turn = spend(unitsPerItem)
    if (turn !== undefined) await turn
  }
}

/** Like `forEachPaced`, and returns the results other than `undefined`. */
export async function collectPaced<T, Result>(
  clock: TurnClock,
  items: Iterable<T>,
  pick: (item: T) => Result | undefined,
  unitsPerItem = 1,
): Promise<Result[]> {
  const results: Result[] = []
  const collect = (item: T): void => {
    const result = pick(item)
    if (result !== undefined) results.push(result)
  }
  await forEachPaced(clock, items, collect, unitsPerItem)
  return results
}

/**
 * Runs a client's request for a listing that costs about `units` of work. Rejects with `RMQ_TOO_MANY_LISTINGS` if the
 * listing is large and `LISTINGS_MAX` large ones are already in progress.
 */
export async function admitListing<T>(clock: TurnClock, units: number, list: () => Promise<T>): Promise<T> {
  if (units < 2 * UNITS_PER_TURN) return list()
  const pacer = pacerOf(clock)
  if (pacer.listings >= LISTINGS_MAX) {
    throw pacingErrors.create('RMQ_TOO_MANY_LISTINGS', `${LISTINGS_MAX} large listings are in progress; try again`)
  }
  pacer.listings++
  return list().finally(() => pacer.listings--)
}
