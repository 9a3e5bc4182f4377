/** The states of all consumer groups, for the metrics. They are decided only while this node leads and is scraped. */
import { type ConsumerGroupState, urgencyOf } from '../../../domain/group-diagnosis.ts'
import type { Sample } from '../../../net/metrics/exposition.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import type { Diagnoser } from './diagnoser.ts'

interface GroupState {
  readonly group: string
  readonly state: ConsumerGroupState
}

const PERIOD_MS = 15_000
/** Many groups are examined less often, which bounds the share of the CPU. */
const PERIOD_PER_GROUP_MS = 5
const SCRAPED_WITHIN_MS = 600_000
const SERIES_MAX = 10_000

export class StateGauge {
  readonly #deps: Foundation
  readonly #task: PeriodicTask
  #states: readonly GroupState[] = []
  #periodMs = PERIOD_MS
  #scrapedMs = -Infinity

  constructor(deps: Foundation & { readonly diagnoser: Diagnoser }) {
    this.#deps = deps
    const isDue = (): boolean => deps.clock.monotonicMs() - this.#scrapedMs < SCRAPED_WITHIN_MS
    const spec = { name: 'group-states', periodMs: () => this.#periodMs, startsStopped: true, isDue }
    this.#task = deps.tasks.every(spec, async () => {
      const states: GroupState[] = []
      for await (const { group, state } of deps.diagnoser.all()) states.push({ group, state })
      this.#periodMs = Math.max(PERIOD_MS, states.length * PERIOD_PER_GROUP_MS)
      states.sort((a, b) => urgencyOf(b.state) - urgencyOf(a.state))
      this.#states = states.slice(0, SERIES_MAX)
    })
  }

  samples(): Sample[] {
    const nowMs = this.#deps.clock.monotonicMs()
    if (nowMs - this.#scrapedMs >= SCRAPED_WITHIN_MS) this.#states = []
    this.#scrapedMs = nowMs
    this.#task.start()
    return this.#states.map(({ group, state }) => ({ labels: { consumer_group: group, state }, value: 1 }))
  }
}
