/**
 * Pops from random nodes, and acknowledges early, late or never, sometimes after extending the invisible time. Checks
 * that a popped message stays invisible, that a timely acknowledgement is final, and that all other messages are
 * redelivered.
 *
 * Clock jumps shift invisible times. For a message that is pending during one, the checks are only that it is
 * eventually popped and that no redelivery is early by both the true time and the leader's clock.
 */
import type { Popped } from '../../src/client/pop/pop-requests.ts'
import { PropertyName } from '../../src/message/properties.ts'
import { PopChecker } from '../checkers/pop.ts'
import { Violation } from '../checkers/violation.ts'
import { bodyOf } from './bodies.ts'
import { PopClient } from './pop-client.ts'
import type { Workload, WorkloadContext } from './workload.ts'

const topic = 'tasks'
const group = 'workers'
const WORKERS = 2
const INVISIBLE_MS = 1_500
const RETRY_MS = 100

export const pops: Workload = {
  topics: [topic],
  idPrefix: 'p',
  senders: 2,
  async start(run) {
    const { driver } = run
    await driver.retry(() => driver.admin.createGroup(group))
    const producer = await run.producer('clerks')
    const { checker } = run.own(new Workers(run))
    return {
      send: (id) => producer.send({ topic, body: bodyOf(id) }),
      check: () => checker.check((id) => run.sends.all.has(id), driver.exemptions.losses),
    }
  },
}

class Workers {
  readonly checker = new PopChecker()
  readonly #run: WorkloadContext
  readonly #client: PopClient
  /** The true time of each pop request, by message id and pop time. */
  readonly #requestedMs = new Map<string, number>()
  readonly #working: readonly Promise<void>[]
  #isClosed = false

  constructor(run: WorkloadContext) {
    this.#run = run
    this.#client = new PopClient(run.driver, { group, topic, isOrdered: false, invisibleMs: INVISIBLE_MS })
    this.#working = Array.from({ length: WORKERS }, () => this.#work())
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all(this.#working)
  }

  async #work(): Promise<void> {
    const { driver } = this.#run
    const handling = new Set<Promise<void>>()
    while (!this.#isClosed) {
      const requestedMs = driver.nowMs()
      const popped = await this.#client.pop()
      for (const one of popped ?? []) {
        const handled = this.#handle(one, requestedMs).finally(() => handling.delete(handled))
        handling.add(handled)
      }
      await driver.sleep(popped === undefined ? RETRY_MS : 10)
    }
    await Promise.all(handling)
  }

  /** Acts as an unreliable consumer until sending stops. From then on, every message is acknowledged in time. */
  async #handle(popped: Popped, requestedMs: number): Promise<void> {
    const run = this.#run
    const checker = this.checker
    const { driver } = run
    const { random } = driver
    const id = run.idOf(popped.message.body)
    if (id === undefined) return
    if (this.#mayComeFromCopy(id, popped, requestedMs)) {
      run.finish(id)
      return void (await this.#client.acknowledge(popped))
    }
    let receipt = popped
    const isReceiptVoid = (): boolean =>
      popped.message.storedTopic !== topic && (driver.exemptions.promotedMs ?? -Infinity) >= requestedMs
    let hold = { fromMs: popped.popTimeMs, untilMs: popped.popTimeMs + INVISIBLE_MS }
    driver.note(`${id} is popped from ${popped.message.storedTopic}, invisible until ${hold.untilMs}`)
    if (run.judgedNowMs(id) !== undefined) checker.popped(id, requestedMs, hold)
    this.#requestedMs.set(`${id} ${popped.popTimeMs}`, requestedMs)
    driver.guard(() => this.#expectDue(id, popped))
    if (!run.isStopped && random.next() < 0.2) return
    if (random.next() < 0.2) {
      await driver.sleep(random.next() * 500)
      const fromMs = driver.nowMs()
      const extended = await this.#client.extend(popped)
      if (extended === undefined) return
      if (isReceiptVoid()) return
      receipt = extended
      hold = checker.extended(id, hold, { fromMs, untilMs: fromMs + INVISIBLE_MS }, driver.nowMs())
    }
    const isLate = !run.isStopped && random.next() < 0.1
    await driver.sleep(random.next() * (isLate ? 2 * INVISIBLE_MS : 300))
    // The request may take effect even if its response is lost.
    run.finish(id)
    if (!(await this.#client.acknowledge(receipt))) return
    if (isReceiptVoid()) return
    checker.acknowledged(id, hold, driver.nowMs())
    driver.note(`the pop of ${id} is acknowledged`)
  }

  /**
   * A copy delivers a message whatever has happened to it in the source, and redelivers it if nobody receives that pop.
   */
  #mayComeFromCopy(id: string, { message, popTimeMs }: Popped, requestedMs: number): boolean {
    const { exemptions } = this.#run.driver
    const firstMs = Number(message.properties.get(PropertyName.FIRST_POP_TIME) ?? popTimeMs)
    const isUnexplained =
      message.storedTopic === topic
        ? requestedMs < (exemptions.promotedMs ?? 0)
        : !this.#requestedMs.has(`${id} ${firstMs}`)
    return isUnexplained && exemptions.wasFailingBack?.(firstMs) === true
  }

  /** A redelivered message must be stored after its invisible time ended, by the true time or by the leader's clock. */
  #expectDue(id: string, { message: { storeTimestampMs, properties } }: Popped): void {
    const firstMs = properties.get(PropertyName.FIRST_POP_TIME)
    if (firstMs === undefined) return
    const earlyMs = Number(firstMs) + INVISIBLE_MS - storeTimestampMs
    if (earlyMs <= 0) return
    const { driver, sends } = this.#run
    // If the response to the first pop was lost, the send time is a lower bound for that pop.
    const poppedMs = this.#requestedMs.get(`${id} ${firstMs}`) ?? sends.all.get(id)?.startedMs ?? 0
    if (this.#run.judgedNowMs(id) === undefined && driver.nowMs() + 1 >= poppedMs + INVISIBLE_MS) return
    throw new Violation('early', `${id} was redelivered ${earlyMs} ms early according to the leader's clock`)
  }
}
