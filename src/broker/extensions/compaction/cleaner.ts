/**
 * Removes superseded messages and expired deletion markers, on the leader (Kafka LogCleaner). A pass over a queue
 * collects the keys of the messages that are new since the last pass, as many as fit in `maxOffsetMapSize`, and then
 * rewrites the pages that change.
 */
import { sleep } from '../../../lib/clock.ts'
import { errorCode } from '../../../lib/errors.ts'
import { workMeter } from '../../../lib/pacing.ts'
import { DELETE_RETENTION, DELETE_RETENTION_DEFAULT_MS } from '../../../domain/topic-flags.ts'
import { compactionKey, isDeletionMarker } from '../../../message/compaction-keys.ts'
import { recordBodyLength, recordProperties, recordQueueOffset } from '../../../message/record.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import type { CompactionBudget } from './budget.ts'
import { OffsetMap } from './offset-map.ts'
import { bytesFrom } from './queue-bytes.ts'
import { PAGE_BYTES, QUEUE_UNITS, type Rewrite, Rewriter, type RewriterDeps } from './rewriter.ts'
import { type CompactedQueue, compactionCommands } from './table.ts'
import type { Task } from '../../foundation/tasks/task.ts'
import { isBug } from '../../foundation/tasks/failures.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import type { Command } from '../../foundation/common/ports.ts'
import type { Scope } from '../../foundation/common/scopes.ts'
import { advancedQueue } from '../../foundation/replication/queue-restarts.ts'
import { keyOf } from './page-table.ts'

export interface CleanerDeps extends RewriterDeps {
  readonly compactionBudget: CompactionBudget
}

/**
 * A pass may rewrite all survivors (the messages that earlier passes kept), so it starts only once they are at most
 * this many times the size of the new messages. That bounds the write amplification. The second ratio applies when the
 * owner's budget is nearly exhausted.
 */
const CLEAN_PER_DIRTY = 4
const CLEAN_PER_DIRTY_NEARLY_FULL = 16
/**
 * A queue below that ratio is still cleaned this often, or sooner if its survivors fit in the allowance that all queues
 * share in each round.
 */
const MAX_LAG_MS = 86_400_000
const ALLOWANCE_BYTES = 16 * 1024 * 1024
const ALLOWANCE_OF_BUDGET = 1 / 256
/**
 * A pass is abandoned after more than this many consecutive failures to write a page, such as rejections by a busy log.
 */
const RETRIES_MAX = 50
const RETRY_MS = 100
const PERIOD_MS = 1_000

export class Cleaner {
  readonly arrivalScope: Scope
  readonly #deps: InTerm<CleanerDeps> & { readonly rewriter: Rewriter }
  /** It starts with the first compacted queue, so other groups pay nothing. */
  readonly #measuring: PeriodicTask
  readonly #task: Task
  /** The queues to look at, in order, with the queue offset up to which each must be cleaned at any cost. */
  readonly #candidates = new Map<string, { readonly queue: Queue; readonly to: number | undefined }>()
  #roundMs = -Infinity
  #allowanceBytes = 0

  constructor(deps: InTerm<CleanerDeps>) {
    const { compactionTable, compactionBudget, tasks, term } = deps
    this.#deps = { ...deps, rewriter: new Rewriter(deps) }
    this.arrivalScope = compactionTable.isCompacted
    this.#task = tasks.define({ name: 'compaction' })
    const spec = { name: 'compaction-measurement', periodMs: PERIOD_MS, startsStopped: true }
    this.#measuring = tasks.every(spec, async () => {
      try {
        for (const queue of await compactionBudget.measure()) this.consider(queue)
      } finally {
        void this.run()
      }
    })
    term.onEnd(() => compactionBudget.forget())
    for (const { topic, queueId } of this.#deps.rewriter.queues()) this.arrived(topic, queueId)
  }

  arrived(topic: string, queueId: number): void {
    this.#deps.compactionBudget.changed({ topic, queueId })
    if (this.#measuring.isStarted) return
    this.#measuring.start()
    this.#deps.clock.endOfTurn(() => void this.#measuring.run())
  }

  applied(command: Command): void {
    const queue = advancedQueue(command)
    if (queue !== undefined && this.arrivalScope(queue.topic)) this.arrived(queue.topic, queue.queueId)
  }

  topicDeleted(topic: string): void {
    this.#deps.compactionBudget.forget(topic)
  }

  /**
   * Checks the queue without waiting for the next round. With `to`, it is cleaned up to that queue offset regardless of
   * the cost.
   */
  consider({ topic, queueId }: Queue, to?: number): void {
    const queue = { topic, queueId }
    const earlier = this.#candidates.get(keyOf(queue))?.to
    this.#candidates.set(keyOf(queue), { queue, to: to === undefined ? earlier : Math.max(to, earlier ?? 0) })
  }

  /** Whether a pass up to `to` would have anything to do. */
  hasWork(queue: Queue, to: number): boolean {
    const row = this.#deps.compactionTable.queue(queue)
    return to > this.#cleanedOf(queue) || (row !== undefined && this.#isGraceOver(queue, row))
  }

  /** Starts a round if one is due, and cleans the queues that are worth it. Never rejects. */
  async run(): Promise<void> {
    await this.#task.attempt(() => this.#cleanAll())
  }

  async #cleanAll(): Promise<void> {
    const { term, retention } = this.#deps
    this.#startRoundIfDue()
    const spend = workMeter(this.#deps.clock)
    for (const [key, { queue, to }] of this.#candidates) {
      if (!term.isCurrent || retention.rejectsSends) break
      this.#startRoundIfDue()
      this.#candidates.delete(key)
      const subject = `queue ${queue.queueId} of ${queue.topic}`
      try {
        await this.#cleanIfDue(queue, to)
        this.#task.succeeded(subject)
      } catch (error) {
        const isWanted = term.isCurrent && this.#deps.compactionTable.isCompacted(queue.topic)
        if (isWanted) this.#deps.totals.failureCount++
        if (isWanted || isBug(error)) this.#task.failed(error, subject)
        else this.#task.succeeded(subject)
      }
      await spend(QUEUE_UNITS)
    }
  }

  #startRoundIfDue(): void {
    const { clock, options, rewriter, compactionTable, compactionBudget } = this.#deps
    if (clock.monotonicMs() - this.#roundMs < options.compactionScheduleInternal) return
    this.#roundMs = clock.monotonicMs()
    this.#allowanceBytes = Math.min(ALLOWANCE_BYTES, ALLOWANCE_OF_BUDGET * compactionBudget.maxBytes)
    const cleanedMs = (queue: Queue): number => compactionTable.queue(queue)?.cleanedMs ?? 0
    for (const queue of rewriter.queues().sort((a, b) => cleanedMs(a) - cleanedMs(b))) this.consider(queue)
  }

  async #cleanIfDue(queue: Queue, requested: number | undefined): Promise<void> {
    const { compactionTable, compactionBudget, store, clock, options } = this.#deps
    const { topic, queueId } = queue
    await this.#dropHidden(queue)
    const max = store.queue(topic, queueId).max
    if (!compactionTable.isCompacted(topic) || !this.hasWork(queue, max)) return
    const cleaned = this.#cleanedOf(queue)
    const isNearlyFull = compactionBudget.isNearlyFull(topic)
    // Recent messages are left alone, so that a consumer that keeps up receives all of them.
    const recentMs = clock.nowMs() - options.compactionScheduleInternal
    const recent = isNearlyFull ? max : await store.queueOffsetByTime(topic, queueId, recentMs, 'lower', cleaned)
    const row = compactionTable.queue(queue)
    const to = Math.max(recent, row?.end ?? 0, Math.min(max, requested ?? 0))
    if (!this.hasWork(queue, to)) return

    const fromCleaned = await bytesFrom(store, queue, cleaned)
    const cleanBytes = (await bytesFrom(store, queue)) - fromCleaned
    const dirtyBytes = fromCleaned - (await bytesFrom(store, queue, to))
    const pages = compactionTable.pages(queue)
    const isDue =
      requested !== undefined ||
      cleanBytes <= dirtyBytes * (isNearlyFull ? CLEAN_PER_DIRTY_NEARLY_FULL : CLEAN_PER_DIRTY) ||
      Math.abs(clock.nowMs() - (row?.cleanedMs ?? 0)) >= MAX_LAG_MS ||
      // Also clean a queue with many small pages, which copies from another group can leave, because each page takes
      // memory.
      pages.length > 64 + (8 * sumOf(pages, ({ bytes }) => bytes)) / PAGE_BYTES
    if (!isDue && cleanBytes > this.#allowanceBytes) return
    if (!isDue) this.#allowanceBytes -= cleanBytes
    if ((await this.#pass(queue, to)) < to) this.consider(queue, to)
  }

  /** Drops the pages that a limit or a purge has hidden. */
  async #dropHidden(queue: Queue): Promise<void> {
    const { compactionTable, store, rewriter } = this.#deps
    const min = store.queue(queue.topic, queue.queueId).min
    const hidden = compactionTable.pages(queue).findLast(({ last }) => last < min)
    if (hidden !== undefined) {
      await rewriter.rewrite(queue, rewriter.rowOf(queue).epoch, { from: 0, to: hidden.last + 1 })
    }
  }

  /** Resolves with the queue offset up to which the queue is clean. */
  async #pass(queue: Queue, wanted: number): Promise<number> {
    const { rewriter, store, clock, log } = this.#deps
    const startedMs = clock.monotonicMs()
    let row = await rewriter.open(queue)
    const { epoch } = row
    const to = Math.min(wanted, store.queue(queue.topic, queue.queueId).max)
    const { latest, cleaned } = await this.#collectKeys(queue, row, to)

    // Deletion markers are removed only after a grace period. That period began when the earlier messages of their keys
    // were removed, so a consumer that had read one of those messages has had time to reach the marker.
    const isGraceOver = this.#isGraceOver(queue, row)
    if (isGraceOver) {
      row = { ...row, markersFrom: Math.max(row.markersFrom, row.graceEnd) }
      await rewriter.propose(compactionCommands.progress(queue, row))
    }
    const { markersFrom } = row
    let hasMarkers = false
    const keeps = (record: Buffer): boolean => {
      const queueOffset = recordQueueOffset(record, 0)
      const properties = recordProperties(record, 0)
      const key = compactionKey(properties)
      // A copy from another broker may have no key.
      if (key === undefined) return true
      if (latest.get(key) > queueOffset) return false
      if (!isDeletionMarker(recordBodyLength(record, 0), properties)) return true
      hasMarkers ||= queueOffset >= markersFrom
      return queueOffset >= markersFrom
    }
    await this.#rewrite(queue, epoch, { from: row.start, to: cleaned, keeps })

    const cleanedMs = clock.nowMs()
    const isGraceRunning = row.graceEnd > 0 && !isGraceOver
    const grace = isGraceRunning && hasMarkers ? {} : { graceEnd: hasMarkers ? cleaned : 0, graceFromMs: cleanedMs }
    await rewriter.propose(compactionCommands.progress(queue, { ...row, ...grace, cleaned, cleanedMs }))
    this.#deps.totals.passCount++
    log.debug({ ...queue, cleaned, elapsedMs: Math.round(clock.monotonicMs() - startedMs) }, 'compacted a queue')
    return cleaned
  }

  /**
   * Maps each key from `row.cleaned` on to its latest queue offset. The returned `cleaned` is where the map ends: at
   * `to`, or earlier if the map is full.
   */
  async #collectKeys(queue: Queue, row: CompactedQueue, to: number): Promise<{ latest: OffsetMap; cleaned: number }> {
    const { rewriter, store, options, random } = this.#deps
    const salt = `${random.next()} ${random.next()} `
    const maxKeys = store.queue(queue.topic, queue.queueId).count(row.cleaned, to)
    const latest = new OffsetMap({ maxKeys, maxBytes: options.maxOffsetMapSize, salt })
    for await (const { records } of rewriter.chunks(queue, row.epoch, row.cleaned, to)) {
      for (const record of records) {
        const queueOffset = recordQueueOffset(record, 0)
        const key = queueOffset >= row.cleaned && queueOffset < to && compactionKey(recordProperties(record, 0))
        if (key && !latest.set(key, queueOffset)) return { latest, cleaned: queueOffset }
      }
    }
    return { latest, cleaned: Math.max(to, row.cleaned) }
  }

  /** Continues a rewrite after a failure, which is cheaper than collecting the keys again. */
  async #rewrite(queue: Queue, epoch: number, rewrite: Rewrite): Promise<void> {
    const { rewriter, retention, clock } = this.#deps
    const onWritten = (): void => {
      // The remaining space is reserved for deleting segments.
      if (retention.rejectsSends) throw brokerError('BROKER_DISK_FULL', 'the disks are nearly full')
    }
    const step = { ...rewrite, onWritten }
    for (let failures = 0; ; await sleep(clock, RETRY_MS)) {
      const { from } = step
      try {
        return await rewriter.rewrite(queue, epoch, step)
      } catch (error) {
        failures = step.from > from ? 1 : failures + 1
        const isTransient = errorCode(error) === 'BROKER_BUSY' || errorCode(error) === 'BROKER_OUTCOME_UNKNOWN'
        if (!isTransient || failures > RETRIES_MAX) throw error
        rewriter.rowOf(queue, epoch)
      }
    }
  }

  #cleanedOf(queue: Queue): number {
    const { compactionTable, store } = this.#deps
    return Math.max(compactionTable.queue(queue)?.cleaned ?? 0, store.queue(queue.topic, queue.queueId).min)
  }

  #isGraceOver({ topic }: Queue, { graceEnd, graceFromMs }: CompactedQueue): boolean {
    const { topics, clock } = this.#deps
    const graceMs = Number(topics.get(topic)?.attributes[DELETE_RETENTION] ?? DELETE_RETENTION_DEFAULT_MS)
    return graceEnd > 0 && clock.nowMs() - graceFromMs >= graceMs
  }
}
