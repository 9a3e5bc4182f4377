/** What a feature sends, and what became of each: what it was told, and whether the message had the end that it was sent for. */
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { errorCode } from '../../src/lib/errors.ts'
import type { SentMessage } from '../../testkit/checkers/stored-once.ts'
import type { FeatureDeps } from './feature.ts'

export interface SendsDeps extends Pick<FeatureDeps, 'random' | 'tell'> {
  /** Ids begin with it. */
  readonly letter: string
  /** Each sends one message after the other. */
  readonly lanes: number
  /** Resolves with the answer. */
  readonly send: (id: string, lane: number) => Promise<Pick<SentMessage, 'mayBeDuplicate'>>
}

const LONGEST_PAUSE_MS = 100

export class Sends {
  readonly #deps: SendsDeps
  readonly #all = new Map<string, SentMessage>()
  readonly #ended = new Set<string>()
  #lanes: readonly Promise<void>[] = []
  #count = 0
  #isOver = false

  constructor(deps: SendsDeps) {
    this.#deps = deps
  }

  /** Those whose send was decided. */
  get all(): ReadonlyMap<string, SentMessage> {
    return this.#all
  }

  /** How many had their end. */
  get endedCount(): number {
    return this.#ended.size
  }

  /** What was acknowledged and has no end yet. */
  get waiting(): readonly string[] {
    return [...this.#all].flatMap(([id, { isLasting }]) => (isLasting && !this.#ended.has(id) ? [id] : []))
  }

  /** Nothing more is sent: what is given back from now on would only keep everybody waiting. */
  get isOver(): boolean {
    return this.#isOver
  }

  start(): void {
    this.#lanes = Array.from({ length: this.#deps.lanes }, (_, lane) => this.#run(lane))
  }

  /** Resolves when the last send was decided. */
  async stop(): Promise<void> {
    this.#isOver = true
    await Promise.all(this.#lanes)
  }

  /** The message had the end that it was sent for: nobody waits for it. */
  ended(id: string): void {
    this.#ended.add(id)
  }

  async #run(lane: number): Promise<void> {
    const { letter, random } = this.#deps
    while (!this.#isOver) {
      await this.#send(`${letter}${++this.#count}`, lane)
      await sleep(systemClock, random.next() * LONGEST_PAUSE_MS)
    }
  }

  async #send(id: string, lane: number): Promise<void> {
    const { tell, send } = this.#deps
    tell(`${id} is sent`)
    try {
      const { mayBeDuplicate } = await send(id, lane)
      this.#all.set(id, { isLasting: true, mayBeDuplicate })
      tell(`${id} is acknowledged${mayBeDuplicate ? ', and may lie twice' : ''}`)
    } catch (error) {
      this.#all.set(id, { isLasting: false, mayBeDuplicate: true })
      tell(`${id} is not acknowledged: ${errorCode(error)}`)
    }
  }
}
