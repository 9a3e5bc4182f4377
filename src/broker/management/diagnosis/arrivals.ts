/** When consumer groups got their first member, so that nobody is blamed for the time in which a backlog had none. */
import type { Foundation } from '../../foundation/foundation.ts'

interface Arrival {
  readonly atMs: number
  readonly previousMs: number
  isPresent: boolean
}

/** The oldest are forgotten first. Only recent arrivals matter. */
const GROUPS_MAX = 5_000

export class Arrivals {
  readonly #byGroup = new Map<string, Arrival>()

  constructor({ clients, clock }: Foundation) {
    clients.onGroupChanged((group) => {
      const isPresent = clients.consumerGroup(group) !== undefined
      const known = this.#byGroup.get(group)
      if (known !== undefined && !isPresent) known.isPresent = false
      if (!isPresent || known?.isPresent === true) return
      this.#byGroup.delete(group)
      this.#byGroup.set(group, { atMs: clock.nowMs(), previousMs: known?.atMs ?? -Infinity, isPresent })
      const [oldest = group] = this.#byGroup.keys()
      if (this.#byGroup.size > GROUPS_MAX) this.#byGroup.delete(oldest)
    })
  }

  /**
   * When the group's present consumers arrived, if they are the first to do so after `sinceMs`. Later ones do not
   * count, or a consumer that keeps crashing would always be starting.
   */
  firstAfter(group: string, sinceMs: number): number | undefined {
    const arrival = this.#byGroup.get(group)
    return arrival?.isPresent === true && arrival.previousMs <= sinceMs && sinceMs < arrival.atMs
      ? arrival.atMs
      : undefined
  }
}
