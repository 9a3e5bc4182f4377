/** Runs a scenario's feature workloads together and checks them once all their messages are finished. */
import { Admin } from '../src/client/index.ts'
import { sleep, systemClock } from '../src/lib/clock.ts'
import { seededRandom } from '../src/lib/prng.ts'
import { type HistoryWriter, historyWriter } from '../src/tools/load/history.ts'
import { soMany } from '../src/tools/load/load-record.ts'
import { untilAnswered } from '../src/tools/load/retry-until.ts'
import { readTopic } from '../src/tools/load/read-topic.ts'
import { checkStoredOnce } from '../testkit/checkers/stored-once.ts'
import { Violation } from '../testkit/checkers/violation.ts'
import type { Feature } from './features/feature.ts'
import { type FeatureName, features } from './features/index.ts'

export interface FeatureLoadRequest {
  readonly names: readonly FeatureName[]
  readonly namesrv: string
  readonly brokerName: string
  readonly seed: number
  /** The history file, with one event per line. */
  readonly historyPath: string
}

interface Running {
  readonly name: FeatureName
  readonly feature: Feature
  readonly guard: (check: () => void) => void
  /** The first violations. */
  readonly faults: readonly string[]
}

const QUEUES = 2
const LOOK_EVERY_MS = 50
/** Further violations appear only in the history. */
const MOST_FAULTS = 2

export class FeatureLoad {
  readonly #request: FeatureLoadRequest
  readonly #history: HistoryWriter
  readonly #running: readonly Running[]
  #closed: Promise<void> | undefined

  constructor(request: FeatureLoadRequest) {
    const { names, namesrv, brokerName, seed, historyPath } = request
    this.#request = request
    this.#history = historyWriter(historyPath)
    const tell = (text: string): void => this.#history.append({ type: 'note', atMs: systemClock.monotonicMs(), text })
    this.#running = names.map((name, at) => {
      const faults: string[] = []
      const guard = (check: () => void): void => {
        try {
          check()
        } catch (error) {
          if (!(error instanceof Violation)) throw error
          tell(`violation: ${error.message}`)
          if (faults.length < MOST_FAULTS) faults.push(`${name}: ${error.message}`)
        }
      }
      const random = seededRandom(seed + at)
      return { name, guard, faults, feature: features[name].make({ namesrv, brokerName, random, tell, guard }) }
    })
  }

  /** The violations found so far. */
  get faults(): readonly string[] {
    return this.#running.flatMap(({ faults }) => faults)
  }

  async start(): Promise<void> {
    const admin = new Admin({ namesrv: this.#request.namesrv })
    try {
      const started = this.#running.map(async ({ feature }) => {
        await untilAnswered(systemClock, () => admin.createTopic({ topic: feature.topic, queues: QUEUES }))
        await feature.start()
        feature.sends.start()
      })
      await Promise.all(started)
    } finally {
      admin.close()
    }
  }

  /** Resolves once each feature has finished `count` more messages. */
  async more(count: number, withinMs: number): Promise<void> {
    const enough = this.#running.map(({ name, feature: { sends } }) =>
      soMany({ clock: systemClock, count, withinMs, done: `through (${name})`, now: () => sends.endedCount }),
    )
    await Promise.all(enough)
  }

  /** Stops sending, waits for all messages to finish, runs the final checks and closes. */
  async stop(withinMs: number): Promise<void> {
    await Promise.all(this.#running.map(({ feature }) => feature.sends.stop()))
    const endMs = systemClock.monotonicMs() + withinMs
    const isWaiting = (): boolean => this.#running.some(({ feature }) => feature.sends.waiting.length > 0)
    while (isWaiting() && systemClock.monotonicMs() < endMs) await sleep(systemClock, LOOK_EVERY_MS)
    await Promise.all(this.#running.map((one) => this.#judge(one)))
    await this.close()
  }

  /** Idempotent. */
  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  async #close(): Promise<void> {
    await Promise.all(this.#running.map(({ feature }) => feature.sends.stop()))
    await Promise.all(this.#running.map(({ feature }) => feature.close()))
    this.#history.close()
  }

  async #judge({ feature, guard }: Running): Promise<void> {
    const { topic, sends } = feature
    const { waiting } = sends
    guard(() => {
      if (waiting.length > 0)
        throw new Violation(
          'progress',
          `${waiting.length} acknowledged messages were never consumed, starting with ${waiting[0]}`,
        )
    })
    const stored: string[] = []
    await readTopic({
      clock: systemClock,
      namesrv: this.#request.namesrv,
      topic,
      group: `${topic}_readers`,
      onMessage: ({ body }) => void stored.push(body.toString()),
    })
    const isWanted = (id: string): boolean => feature.isWanted?.(id) ?? true
    guard(() => checkStoredOnce({ where: topic, stored, sent: sends.all, isWanted }))
    guard(() => feature.check?.())
  }
}
