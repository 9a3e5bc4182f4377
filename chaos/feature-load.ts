/** Runs a scenario's feature workloads together and checks them once all their messages are finished. */
import { Admin } from '../src/client/index.ts'
import { sleep, systemClock } from '../src/lib/clock.ts'
import { seededRandom } from '../src/lib/prng.ts'
import { type HistoryWriter, historyWriter } from '../src/tools/load/history.ts'
import { waitForCount } from '../src/tools/load/load-record.ts'
import { retryUntilSuccess } from '../src/tools/load/retry-until.ts'
import { readTopic } from '../src/tools/load/read-topic.ts'
import { checkStoredOnce } from '../testkit/checkers/stored-once.ts'
import { Violation } from '../testkit/checkers/violation.ts'
import type { Feature } from './features/feature.ts'
import { type FeatureName, features } from './features/index.ts'

export interface FeatureLoadRequest {
  readonly names: readonly FeatureName[]
  readonly namesrv: string
  readonly brokerName: string
  readonly gatewayPorts: readonly number[]
  readonly seed: number
  /** The history file, with one event per line. */
  readonly historyPath: string
}

interface Running {
  readonly name: FeatureName
  readonly feature: Feature
  readonly guard: (check: () => void) => void
  /** The first violations. */
  readonly violations: readonly string[]
}

const QUEUES = 2
const POLL_INTERVAL_MS = 50
/** Further violations appear only in the history. */
const MAX_VIOLATIONS = 2

export class FeatureLoad {
  readonly #request: FeatureLoadRequest
  readonly #history: HistoryWriter
  readonly #running: readonly Running[]
  #closed: Promise<void> | undefined

  constructor(request: FeatureLoadRequest) {
    const { names, namesrv, brokerName, gatewayPorts, seed, historyPath } = request
    this.#request = request
    this.#history = historyWriter(historyPath)
    const note = (text: string): void => this.#history.append({ type: 'note', atMs: systemClock.monotonicMs(), text })
    this.#running = names.map((name, at) => {
      const violations: string[] = []
      const guard = (check: () => void): void => {
        try {
          check()
        } catch (error) {
          if (!(error instanceof Violation)) throw error
          note(`violation: ${error.message}`)
          if (violations.length < MAX_VIOLATIONS) violations.push(`${name}: ${error.message}`)
        }
      }
      const random = seededRandom(seed + at)
      return {
        name,
        guard,
        violations,
        feature: features[name].create({ namesrv, brokerName, gatewayPorts, random, note, guard }),
      }
    })
  }

  /** The violations found so far. */
  get violations(): readonly string[] {
    return this.#running.flatMap(({ violations }) => violations)
  }

  async start(): Promise<void> {
    const admin = new Admin({ namesrv: this.#request.namesrv })
    try {
      const started = this.#running.map(async ({ feature }) => {
        await retryUntilSuccess(systemClock, () =>
          admin.createTopic({ topic: feature.topic, queues: feature.queues ?? QUEUES }),
        )
        await feature.start()
        feature.sends.start()
      })
      await Promise.all(started)
    } finally {
      admin.close()
    }
  }

  /** Resolves once each feature has finished `count` more messages. */
  async waitForFinished(count: number, withinMs: number): Promise<void> {
    const enough = this.#running.map(({ name, feature: { sends } }) =>
      waitForCount({
        clock: systemClock,
        count,
        timeoutMs: withinMs,
        label: `finished (${name})`,
        current: () => sends.finishedCount,
      }),
    )
    await Promise.all(enough)
  }

  /** Stops sending, waits for all messages to finish, runs the final checks and closes. */
  async stop(withinMs: number): Promise<void> {
    await Promise.all(this.#running.map(({ feature }) => feature.sends.stop()))
    const endMs = systemClock.monotonicMs() + withinMs
    const isWaiting = (): boolean => this.#running.some(({ feature }) => feature.sends.waiting.length > 0)
    while (isWaiting() && systemClock.monotonicMs() < endMs) await sleep(systemClock, POLL_INTERVAL_MS)
    await Promise.all(this.#running.map((one) => this.#verify(one)))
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

  async #verify({ name, feature, guard }: Running): Promise<void> {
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
      group: `${name}_readers`,
      onMessage: ({ body }) => void stored.push(body.toString()),
    })
    const isExpected = (id: string): boolean => feature.isExpected?.(id) ?? true
    const copies = feature.allowsDuplicates === true ? [...new Set(stored)] : stored
    guard(() => checkStoredOnce({ where: topic, stored: copies, sent: sends.all, isExpected }))
    guard(() => feature.check?.())
  }
}
