/**
 * Keeps a short history of the topics and consumer groups that somebody has viewed recently. Each history belongs to
 * one viewer, and is read with that viewer's credentials, so it never holds what the brokers would deny. It starts with
 * what the brokers have recorded.
 */
import { isUnsupported } from '../../client/admin/base/change-clusters.ts'
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Traffic, TrafficPoint } from '../api/schemas.ts'
import type { ConsoleClient } from './cluster-client.ts'
import { statusOf } from './errors.ts'
import type { Reading } from './traffic.ts'

const PERIOD_MS = 5_000
const TICK_MS = 500
const HISTORY_MS = 15 * 60_000
const POINTS_MAX = HISTORY_MS / PERIOD_MS
const WATCHES_MAX = 64
/**
 * A subject that is expensive to read is sampled less often, and keeps the brokers busy for at most a fifth of the
 * time.
 */
const SLOW_READ_FACTOR = 5

export interface TrafficSource {
  read(): Promise<Reading>
  /** The points that the brokers have recorded, oldest first. */
  recorded(): Promise<TrafficPoint[]>
}

interface Watch {
  readonly client: ConsoleClient
  readonly subject: string
  readonly source: TrafficSource
  readonly points: TrafficPoint[]
  hasRecorded?: boolean
  viewedAtMs: number
  dueAtMs: number
  last?: { readonly reading: Reading; readonly readAtMs: number } | undefined
  error?: unknown
  pending?: Promise<void> | undefined
}

/** The subject is invalid, denied or deleted, which waiting does not change. */
const isFinal = (error: unknown): boolean => error !== undefined && [400, 403, 404].includes(statusOf(error))

export class TrafficMonitor {
  readonly #clock: Clock
  /** The least recently viewed first. */
  readonly #watches = new Set<Watch>()
  readonly #timer: Timer

  constructor(clock: Clock) {
    this.#clock = clock
    this.#timer = clock.every(TICK_MS, () => {
      for (const watch of this.#watches) {
        if (watch.client.isClosed || clock.monotonicMs() - watch.viewedAtMs > HISTORY_MS) this.#watches.delete(watch)
        else this.#sampleIfDue(watch)
      }
    })
  }

  /** Starts or prolongs the sampling of `subject`. Throws if the latest sample was denied or found no such subject. */
  async view(client: ConsoleClient, subject: string, sinceMs: number, source: TrafficSource): Promise<Traffic> {
    const known = [...this.#watches].find((one) => one.client === client && one.subject === subject)
    const watch: Watch = known ?? { client, subject, source, points: [], viewedAtMs: 0, dueAtMs: -Infinity }
    watch.viewedAtMs = this.#clock.monotonicMs()
    this.#watches.delete(watch)
    this.#watches.add(watch)
    if (this.#watches.size > WATCHES_MAX) this.#evict()
    this.#sampleIfDue(watch)
    await watch.pending
    const { points, last, error } = watch
    if (isFinal(error)) throw error
    return {
      atMs: this.#clock.nowMs(),
      points: points.filter(({ atMs }) => atMs > sinceMs),
      omittedGroups: last?.reading.omittedGroups ?? 0,
      error: error === undefined ? null : errorMessage(error),
    }
  }

  close(): void {
    this.#timer.cancel()
  }

  /** The viewer with the most histories loses one, so that nobody can push out those of everyone else. */
  #evict(): void {
    const counts = new Map<ConsoleClient, number>()
    for (const { client } of this.#watches) counts.set(client, (counts.get(client) ?? 0) + 1)
    const most = Math.max(...counts.values())
    const evicted = [...this.#watches].find(({ client }) => counts.get(client) === most)
    if (evicted !== undefined) this.#watches.delete(evicted)
  }

  #sampleIfDue(watch: Watch): void {
    if (this.#clock.monotonicMs() >= watch.dueAtMs) {
      watch.pending ??= this.#sample(watch).finally(() => {
        watch.pending = undefined
      })
    }
  }

  async #sample(watch: Watch): Promise<void> {
    const clock = this.#clock
    const before = watch.last
    const readAtMs = clock.monotonicMs()
    try {
      Object.assign(watch, { last: { reading: await watch.source.read(), readAtMs }, error: undefined })
    } catch (error) {
      Object.assign(watch, { last: undefined, error })
      if (isFinal(error)) this.#watches.delete(watch)
    }
    const now = watch.last?.reading
    const tookMs = now === undefined ? 0 : clock.monotonicMs() - readAtMs
    watch.dueAtMs = readAtMs + Math.max(PERIOD_MS, SLOW_READ_FACTOR * tookMs)
    const rate = (counter: 'stored' | 'consumed'): number | null => {
      if (now === undefined || now.parts !== before?.reading.parts) return null
      const perSecond = (1_000 * (now[counter] - before.reading[counter])) / (readAtMs - before.readAtMs)
      return Math.max(0, Math.round(100 * perSecond) / 100)
    }
    watch.points.push({
      atMs: clock.nowMs(),
      messagesInPerSecond: rate('stored'),
      messagesOutPerSecond: rate('consumed'),
      lag: now?.lag ?? null,
      lagAgeMs: now?.lagAgeMs ?? null,
    })
    if (now !== undefined && watch.hasRecorded !== true) await this.#prependRecorded(watch)
    const { points } = watch
    while (points.length > POINTS_MAX || (points[0]?.atMs ?? Infinity) < clock.nowMs() - HISTORY_MS) points.shift()
  }

  /** A failure is retried with the next sample, and the chart works without these points. */
  async #prependRecorded(watch: Watch): Promise<void> {
    try {
      const recorded = await watch.source.recorded()
      const [first] = watch.points
      const earlier = recorded.filter(({ atMs }) => atMs < (first?.atMs ?? Infinity))
      // A rate takes two samples. Without this, the lines would break between the brokers' points and the console's.
      const { messagesInPerSecond = null, messagesOutPerSecond = null } = earlier.at(-1) ?? {}
      if (first !== undefined && first.lag !== null) Object.assign(first, { messagesInPerSecond, messagesOutPerSecond })
      watch.points.unshift(...earlier)
      watch.hasRecorded = true
    } catch (error) {
      watch.hasRecorded = isFinal(error) || isUnsupported(error)
    }
  }
}
