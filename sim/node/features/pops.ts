/**
 * POP workload: pops from any node. Checks that a popped message is not redelivered during its invisible time, is never
 * redelivered after a timely ack, and is otherwise redelivered until it is acknowledged.
 *
 * Clock jumps shift invisible times. After one, the checks are only that every message is eventually popped and that no
 * redelivery is early by both simulation time and the leader's clock. The history is not checked if an election may
 * have relied on untrusted logs, because acks may then be lost.
 */
import type { ReceivedMessage } from '../../../src/client/core/received-message.ts'
import type { Popped } from '../../../src/client/pop/pop-requests.ts'
import { Producer } from '../../../src/client/producer/producer.ts'
import { type PopClient, processPopped } from '../../../testkit/pop-client.ts'
import { PopChecker } from '../../../testkit/checkers/pop.ts'
import { PropertyName } from '../../../src/message/properties.ts'
import { WALL_START_MS } from '../../runtime/process-clock.ts'
import { Violation } from '../../../testkit/checkers/violation.ts'
import { bodyOf, idFor, idOf } from '../bodies.ts'
import type { Machine } from '../machine.ts'
import type { Feature, FeatureDeps, AuditContext } from './feature.ts'
import { popClient } from './pop-client.ts'
import { SendHistory } from './send-history.ts'
import { WorkloadFixture } from './workload-fixture.ts'

const TOPIC = 'tasks'
const QUEUES = 2
const GROUP = 'workers'
const WORKERS = 2
const BODY_BYTES = 100
const INVISIBLE_MS = 1500
const RETRY_MS = 100

export class PopWorkload implements Feature {
  readonly fixture: WorkloadFixture
  readonly #deps: FeatureDeps
  readonly #client: PopClient
  readonly #producer: Producer
  readonly #sends: SendHistory
  readonly #checker = new PopChecker()
  /** Simulation time of each pop request, by message id and pop time. */
  readonly #requestedMs = new Map<string, number>()
  #count = 0
  #isStopped = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    const { cluster, host } = deps
    this.#sends = new SendHistory(cluster)
    this.#client = popClient(deps, { group: GROUP, topic: TOPIC, isOrdered: false, invisibleMs: INVISIBLE_MS })
    this.#producer = new Producer(host.producerOptions('clerks'))
    this.fixture = new WorkloadFixture({
      host,
      topic: TOPIC,
      queues: QUEUES,
      groups: [GROUP],
      producer: this.#producer,
    })
  }

  start(): void {
    void this.#produce()
    for (let at = 0; at < WORKERS; at++) void this.#work()
  }

  stop(): void {
    this.#isStopped = true
  }

  undelivered(): readonly string[] {
    return this.#sends.expected.map(({ id }) => id).filter((id) => !this.#checker.mayBeAcknowledged(id))
  }

  async check(_machine: Machine, { isSettled }: AuditContext): Promise<void> {
    if (!isSettled || this.#deps.cluster.isTimeShifted) return
    this.#checker.check((id) => this.#sends.all.has(id))
  }

  async #produce(): Promise<void> {
    const { host } = this.#deps
    while (!this.#isStopped) {
      const id = idFor('p', ++this.#count, BODY_BYTES)
      await this.#sends.send(id, () => this.#producer.send({ topic: TOPIC, body: bodyOf(id) }))
      await host.sleep(host.random.next() * 300)
    }
  }

  async #work(): Promise<void> {
    const { cluster, host } = this.#deps
    for (;;) {
      const requestedMs = cluster.scheduler.nowMs
      const popped = await this.#client.pop()
      for (const message of popped ?? []) void this.#handle(message, requestedMs)
      await host.sleep(popped === undefined ? RETRY_MS : 10)
    }
  }

  /**
   * A redelivered message must be stored after its invisible time ended, by simulation time or by the leader's clock.
   */
  #expectDue(id: string, { storeTimestampMs, properties }: ReceivedMessage): void {
    const firstMs = properties.get(PropertyName.FIRST_POP_TIME)
    if (firstMs === undefined) return
    const earlyMs = Number(firstMs) + INVISIBLE_MS - storeTimestampMs
    if (earlyMs <= 0) return
    const { isTimeShifted, scheduler } = this.#deps.cluster
    // If the response to the first pop was lost, the send time is a lower bound for that pop.
    const poppedMs = this.#requestedMs.get(`${id} ${firstMs}`) ?? this.#sends.all.get(id)?.startedMs ?? 0
    if (isTimeShifted && scheduler.nowMs + 1 >= poppedMs + INVISIBLE_MS) return
    throw new Violation('early', `${id} was redelivered ${earlyMs} ms early according to the leader's clock`)
  }

  async #handle(popped: Popped, requestedMs: number): Promise<void> {
    const { cluster, host } = this.#deps
    const fromMs = popped.popTimeMs - WALL_START_MS
    const hold = { fromMs, untilMs: fromMs + INVISIBLE_MS }
    let id = ''
    cluster.guard(() => {
      id = idOf(popped.message.body)
      this.#checker.popped(id, requestedMs, hold)
      this.#requestedMs.set(`${id} ${popped.popTimeMs}`, requestedMs)
      this.#expectDue(id, popped.message)
      cluster.log(`${id} is popped from ${popped.message.storedTopic}, invisible until ${Math.round(hold.untilMs)}`)
    })
    const worker = {
      client: this.#client,
      checker: this.#checker,
      random: host.random,
      nowMs: () => cluster.scheduler.nowMs,
      sleep: (ms: number) => host.sleep(ms),
      isDraining: () => this.#isStopped,
    }
    if (await processPopped(worker, id, popped, hold)) cluster.log(`the pop of ${id} is acknowledged`)
  }
}
