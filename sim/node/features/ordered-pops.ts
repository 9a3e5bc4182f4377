/**
 * Ordered POP workload: pops from any node and acknowledges in order. Checks for each queue that:
 * - nothing is delivered while an earlier message is invisible and unacknowledged;
 * - no message is skipped;
 * - a message acknowledged within its invisible time is never redelivered;
 * - any other message is redelivered until it is acknowledged.
 *
 * The exemptions in `pops.ts` apply. Out-of-order acks, which redeliver everything after the first gap, are not
 * covered.
 */
import type { Popped } from '../../../src/client/pop/pop-requests.ts'
import { Producer } from '../../../src/client/producer/producer.ts'
import type { PopClient } from '../../../testkit/pop-client.ts'
import { WALL_START_MS } from '../../world/process-clock.ts'
import { Violation } from '../../../testkit/checkers/violation.ts'
import { bodyOf, idFor, idOf } from '../bodies.ts'
import type { Machine } from '../machine.ts'
import type { Feature, FeatureDeps, Verdict } from './feature.ts'
import { OrderedPopLedger, type Taken } from './ordered-pop-ledger.ts'
import { popClient } from './pop-client.ts'
import { Sends } from './sends.ts'
import { Stage } from './stage.ts'

const TOPIC = 'turns'
const QUEUES = 2
const GROUP = 'queuers'
const WORKERS = 2
const BODY_BYTES = 100
const INVISIBLE_MS = 1500
const AGAIN_MS = 100

/** A popped message and its history record. */
interface Turn {
  readonly popped: Popped
  readonly taken: Taken
}

export class OrderedPops implements Feature {
  readonly stage: Stage
  readonly #deps: FeatureDeps
  readonly #client: PopClient
  readonly #producer: Producer
  readonly #sends: Sends
  readonly #ledgers = Array.from({ length: QUEUES }, () => new OrderedPopLedger())
  /** Position of each acknowledged message. */
  readonly #places = new Map<string, { readonly queueId: number; readonly queueOffset: number }>()
  #count = 0
  #isOver = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { cluster, host } = deps
    this.#sends = new Sends(cluster)
    this.#client = popClient(deps, { group: GROUP, topic: TOPIC, isOrdered: true, invisibleMs: INVISIBLE_MS })
    this.#producer = new Producer(host.producing('ushers'))
    this.stage = new Stage({ host, topic: TOPIC, queues: QUEUES, groups: [GROUP], producer: this.#producer })
  }

  start(): void {
    void this.#produce()
    for (let at = 0; at < WORKERS; at++) void this.#work()
  }

  end(): void {
    this.#isOver = true
  }

  waiting(): readonly string[] {
    const isOpen = (id: string): boolean => {
      const place = this.#places.get(id)
      return place === undefined || this.#ledgers[place.queueId]?.mayBeDone(place.queueOffset) === false
    }
    return this.#sends.awaited.map(({ id }) => id).filter(isOpen)
  }

  check(_machine: Machine, { isSettled }: Verdict): Promise<void> {
    if (!isSettled || this.#deps.cluster.isTimeShifted) return Promise.resolve()
    for (const [queueId, ledger] of this.#ledgers.entries()) {
      const broken = ledger.broken((id) => this.#sends.isDropped(id))
      if (broken !== undefined) return Promise.reject(new Violation('pop', `queue ${queueId}: ${broken}`))
    }
    return Promise.resolve()
  }

  async #produce(): Promise<void> {
    const { cluster, host } = this.#deps
    while (!this.#isOver) {
      const id = idFor('o', ++this.#count, BODY_BYTES)
      const sent = await this.#sends.send(id, async () => {
        const stored = await this.#producer.send({ topic: TOPIC, body: bodyOf(id) })
        this.#places.set(id, { queueId: stored.queue.queueId, queueOffset: stored.queueOffset })
        return stored
      })
      const place = this.#places.get(id)
      if (place !== undefined && sent.isDurable) {
        const { queueOffset } = place
        this.#ledgers[place.queueId]?.stored({ id, queueOffset, ackedMs: cluster.scheduler.nowMs })
      }
      await host.pause(host.random.next() * 200)
    }
  }

  async #work(): Promise<void> {
    const { cluster, host } = this.#deps
    for (;;) {
      const askedMs = cluster.scheduler.nowMs
      const popped = await this.#client.pop()
      for (let queueId = 0; queueId < QUEUES; queueId++) {
        const batch = (popped ?? []).filter(({ message }) => message.queueId === queueId)
        if (batch.length > 0) void this.#handle(queueId, this.#taken(queueId, batch, askedMs))
      }
      await host.pause(popped === undefined ? AGAIN_MS : 10)
    }
  }

  #taken(queueId: number, batch: readonly Popped[], askedMs: number): readonly Turn[] {
    const { cluster } = this.#deps
    const fromMs = (batch[0]?.popTimeMs ?? 0) - WALL_START_MS
    const turns = batch.map((popped) => {
      const { queueOffset, body } = popped.message
      cluster.guard(() => void idOf(body))
      const taken = { queueOffset, untilMs: fromMs + INVISIBLE_MS, askedDoneMs: Infinity, doneMs: Infinity }
      return { popped, taken }
    })
    const offsets = turns.map(({ taken }) => taken.queueOffset)
    cluster.note(`ordered pop of queue ${queueId} returned ${offsets.join(', ')} at ${fromMs}`)
    cluster.guard(() => {
      if (offsets.some((offset, at) => at > 0 && offset <= (offsets[at - 1] ?? 0))) {
        throw new Violation(
          'pop',
          `ordered pop of queue ${queueId} returned queueOffsets out of order: ${offsets.join(', ')}`,
        )
      }
    })
    const answeredMs = cluster.scheduler.nowMs
    this.#ledgers[queueId]?.popped({ fromMs, askedMs, answeredMs, taken: turns.map(({ taken }) => taken) })
    return turns
  }

  /**
   * Acknowledges messages in order. Randomly delays an ack, extends the invisible time or abandons the rest of the
   * batch.
   */
  async #handle(queueId: number, turns: readonly Turn[]): Promise<void> {
    const { cluster, host } = this.#deps
    const { random } = host
    const { scheduler } = cluster
    for (const { popped, taken } of turns) {
      if (!this.#isOver && random.next() < 0.1) return
      const current = random.next() < 0.1 ? await this.#extend(popped, taken) : popped
      if (current === undefined) return
      const isLate = !this.#isOver && random.next() < 0.05
      await host.pause(random.next() * (isLate ? 3000 : 60))
      const ledger = this.#ledgers[queueId]
      ledger?.acknowledging(taken, scheduler.nowMs)
      if (!(await this.#client.acknowledge(current))) return
      cluster.note(`queueOffset ${taken.queueOffset} of queue ${queueId} is acknowledged`)
      ledger?.acknowledged(taken, scheduler.nowMs)
    }
  }

  async #extend(popped: Popped, taken: Taken): Promise<Popped | undefined> {
    const { scheduler } = this.#deps.cluster
    const untilMs = scheduler.nowMs + INVISIBLE_MS
    const moved = await this.#client.extend(popped)
    // If the extension came too late, another consumer may already have the message.
    if (moved !== undefined && scheduler.nowMs < taken.untilMs) taken.untilMs = untilMs
    return moved
  }
}
