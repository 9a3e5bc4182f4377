/**
 * A feature's send loop. Tracks each send's outcome and whether the message is finished (consumed, rolled back or
 * dead-lettered).
 */
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { errorCode } from '../../src/lib/errors.ts'
import type { SentMessage } from '../../testkit/checkers/stored-once.ts'
import type { FeatureDeps } from './feature.ts'

export interface SendsDeps extends Pick<FeatureDeps, 'random' | 'note'> {
  /** The prefix of message ids. */
  readonly idPrefix: string
  /** The number of concurrent sequential senders. */
  readonly lanes: number
  /** Resolves when the send is acknowledged. */
  readonly send: (id: string, lane: number) => Promise<unknown>
}

const LONGEST_PAUSE_MS = 100

export class Sends {
  readonly #deps: SendsDeps
  readonly #all = new Map<string, SentMessage>()
  readonly #finished = new Set<string>()
  #lanes: readonly Promise<void>[] = []
  #count = 0
  #isStopped = false

  constructor(deps: SendsDeps) {
    this.#deps = deps
  }

  /** All sends that have completed, successfully or not. */
  get all(): ReadonlyMap<string, SentMessage> {
    return this.#all
  }

  /** The number of finished messages. */
  get finishedCount(): number {
    return this.#finished.size
  }

  /** Acknowledged messages that are not finished yet. */
  get waiting(): readonly string[] {
    return [...this.#all].flatMap(([id, { isDurable }]) => (isDurable && !this.#finished.has(id) ? [id] : []))
  }

  /** True once sending has stopped. Consumers then stop failing messages, so that the run can drain. */
  get isStopped(): boolean {
    return this.#isStopped
  }

  start(): void {
    this.#lanes = Array.from({ length: this.#deps.lanes }, (_, lane) => this.#run(lane))
  }

  /** Resolves when the last send has completed. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#lanes)
  }

  /** Marks a message as finished. */
  markFinished(id: string): void {
    this.#finished.add(id)
  }

  async #run(lane: number): Promise<void> {
    const { idPrefix, random } = this.#deps
    while (!this.#isStopped) {
      await this.#send(`${idPrefix}${++this.#count}`, lane)
      await sleep(systemClock, random.next() * LONGEST_PAUSE_MS)
    }
  }

  async #send(id: string, lane: number): Promise<void> {
    const { note, send } = this.#deps
    note(`${id} is sent`)
    try {
      await send(id, lane)
      this.#all.set(id, { isDurable: true })
      note(`${id} is acknowledged`)
    } catch (error) {
      this.#all.set(id, { isDurable: false })
      note(`${id} is not acknowledged: ${errorCode(error)}`)
    }
  }
}
