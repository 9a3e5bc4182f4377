/**
 * Recall workload: sends timer messages and recalls some. Checks that a successfully recalled message is never
 * delivered, and that all others are delivered exactly once across failovers.
 *
 * A recall is not checked if its response was lost, the send may be duplicated or a clock jumped, because the order of
 * recall and delivery is then unknown.
 */
import { Producer } from '../../../src/client/producer/producer.ts'
import { bodyOf, idFor } from '../bodies.ts'
import type { Machine } from '../machine.ts'
import type { Feature, FeatureDeps, Verdict } from './feature.ts'
import { expectOnce } from './once.ts'
import { type OneSent, Sends } from './sends.ts'
import { Stage } from './stage.ts'

const TOPIC = 'reminders'
const QUEUES = 2
const BODY_BYTES = 100
const DELAY_MAX_MS = 4000
/** Maximum time from a message's due time to its arrival in the topic, in the absence of faults. */
const DELIVERED_WITHIN_MS = 5000
const WAITS_MS = DELAY_MAX_MS + DELIVERED_WITHIN_MS

type Recall = 'requested' | 'confirmed'

export class Recalls implements Feature {
  readonly stage: Stage
  readonly #deps: FeatureDeps
  readonly #producer: Producer
  readonly #sends: Sends
  readonly #recalls = new Map<string, Recall>()
  #count = 0
  #isOver = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { cluster, host } = deps
    this.#sends = new Sends(cluster)
    this.#producer = new Producer(host.producing('planners'))
    this.stage = new Stage({ host, topic: TOPIC, queues: QUEUES, producer: this.#producer })
  }

  start(): void {
    void this.#produce()
  }

  end(): void {
    this.#isOver = true
  }

  /** This workload has no consumer: it waits out the due times and then audits the queues. */
  waiting(): readonly string[] {
    const { scheduler, wallClocks } = this.#deps.cluster
    const isOpen = ({ beganMs }: OneSent): boolean => {
      return Math.max(beganMs + WAITS_MS, wallClocks.dueSinceMs + DELIVERED_WITHIN_MS) > scheduler.nowMs
    }
    return this.#sends.awaited.filter(isOpen).map(({ id }) => id)
  }

  async check(machine: Machine, { isSettled }: Verdict): Promise<void> {
    const { isTimeShifted } = this.#deps.cluster
    await expectOnce(this.#deps.host, machine, {
      topic: TOPIC,
      queues: QUEUES,
      sends: this.#sends,
      isSettled,
      isWanted: (id) => isTimeShifted || this.#recalls.get(id) !== 'confirmed',
      isOptional: (id) => this.#recalls.has(id),
    })
  }

  async #produce(): Promise<void> {
    const { host } = this.#deps
    while (!this.#isOver) {
      void this.#remind(idFor('r', ++this.#count, BODY_BYTES))
      await host.pause(host.random.next() * 300)
    }
  }

  async #remind(id: string): Promise<void> {
    const { host } = this.#deps
    const delayMs = host.random.integer(500, DELAY_MAX_MS)
    let recallHandle: string | undefined
    const sent = await this.#sends.send(id, async () => {
      const result = await this.#producer.send({ topic: TOPIC, body: bodyOf(id), delayMs })
      ;({ recallHandle } = result)
      return result
    })
    if (recallHandle === undefined || host.random.next() < 0.4) return
    await host.pause(host.random.next() * delayMs)
    await this.#takeBack({ id, recallHandle, isKnown: sent.isDurable && !sent.mayBeDuplicate, epoch: sent.epoch })
  }

  async #takeBack(one: {
    readonly id: string
    readonly recallHandle: string
    readonly isKnown: boolean
    readonly epoch: number | undefined
  }): Promise<void> {
    const { cluster } = this.#deps
    const { id, recallHandle, isKnown, epoch } = one
    this.#recalls.set(id, 'requested')
    try {
      await this.#producer.recall({ topic: TOPIC, recallHandle })
    } catch {
      return
    }
    cluster.note(`${id} is recalled`)
    if (isKnown && epoch !== undefined && epoch === cluster.modes.strictEpoch) this.#recalls.set(id, 'confirmed')
  }
}
