/** Records the sends of a workload and their outcomes. */
import { errorCode } from '../../src/lib/errors.ts'
import type { SentMessage } from '../checkers/stored-once.ts'
import type { Driver, Stored } from './driver.ts'

export interface SendRecord extends SentMessage {
  readonly id: string
  /** By `Driver.nowMs`. */
  readonly startedMs: number
  isPending: boolean
}

export class SendHistory {
  readonly #driver: Driver
  readonly #all = new Map<string, SendRecord>()

  constructor(driver: Driver) {
    this.#driver = driver
  }

  get all(): ReadonlyMap<string, SendRecord> {
    return this.#all
  }

  /** Sends that must be delivered: those still pending, and durable ones not deleted by retention. */
  get expected(): readonly SendRecord[] {
    return [...this.#all.values()].filter(({ id, isPending }) => isPending || this.isDeliverable(id))
  }

  /** Whether the message is certain to be in its topic. */
  isDeliverable(id: string): boolean {
    return this.#all.get(id)?.isDurable === true && !this.isExpired(id)
  }

  isExpired(id: string): boolean {
    return this.#driver.exemptions.isExpired(id)
  }

  /** Records a message that the broker may store once without a send, such as an MQTT will. */
  allow(id: string): void {
    this.#all.set(id, { id, startedMs: this.#driver.nowMs(), isPending: false, isDurable: false })
  }

  /** Never rejects. A failed send has an unknown outcome. */
  async send(id: string, work: () => Promise<Stored | void>): Promise<SendRecord> {
    const driver = this.#driver
    const pending = driver.beginSend(id)
    const sent: SendRecord = {
      id,
      startedMs: driver.nowMs(),
      isPending: true,
      get isDurable() {
        return pending.isDurable
      },
    }
    this.#all.set(id, sent)
    driver.note(`${id} is sent`)
    try {
      const stored = await work()
      driver.note(`${id} is acknowledged`)
      driver.guard(() => pending.acknowledged(stored))
    } catch (error) {
      driver.note(`${id} is not acknowledged: ${errorCode(error)}`)
    }
    sent.isPending = false
    return sent
  }
}
