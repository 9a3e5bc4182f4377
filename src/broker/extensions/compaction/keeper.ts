/**
 * Keeps compacted queues complete. It rewrites their messages out of the log segments that retention is about to
 * delete, and stores the copies of compacted queues from other groups, whose queue offsets have gaps.
 */
import { workMeter } from '../../../lib/pacing.ts'
import { RETENTION_OWNER } from '../../foundation/common/ports.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { CompactedCopies, Queue, QueueSpan } from '../../foundation/replication/queue-copier.ts'
import type { RewrittenMessages, RewrittenSize } from '../../foundation/maintenance/log-holds.ts'
import type { CompactionBudget } from './budget.ts'
import type { Cleaner } from './cleaner.ts'
import { QUEUE_UNITS, type Rewriter } from './rewriter.ts'
import { type CompactionBase, type Survivor, survivorsEntry } from './table.ts'
import type { Task } from '../../foundation/tasks/task.ts'
import type { Leading } from '../../foundation/tasks/terms.ts'
import { bytesFrom } from './queue-bytes.ts'

export interface KeeperDeps extends CompactionBase {
  readonly rewriter: Rewriter
  readonly cleaner: Leading<Cleaner>
  readonly compactionBudget: CompactionBudget
}

/**
 * The number of queues that are rewritten concurrently. Each page waits for its commit, so one at a time would be slow.
 */
const CONCURRENT_QUEUES = 8

export class Keeper implements RewrittenMessages, CompactedCopies {
  rewrittenBytes = 0
  readonly #deps: KeeperDeps
  readonly #task: Task

  constructor(deps: KeeperDeps) {
    this.#deps = deps
    this.#task = deps.tasks.define({ name: 'compaction-rewrite', isLeaderOnly: true })
  }

  async hasPendingBefore(offset: number): Promise<boolean> {
    const spend = workMeter(this.#deps.clock)
    for (const queue of this.#deps.rewriter.queues()) {
      if ((await this.#oldestOffset(queue)) < offset) return true
      await spend(QUEUE_UNITS)
    }
    return false
  }

  /**
   * Rewrites the messages that lie before the CommitLog `offset`. It does not compare keys, so it writes little more
   * than the segments hold and needs no memory for keys.
   */
  async rewriteBefore(offset: number): Promise<number> {
    const queues = this.#deps.rewriter.queues()
    const spend = workMeter(this.#deps.clock)
    let oldest = Infinity
    const work = async (): Promise<void> => {
      for (let queue = queues.pop(); queue !== undefined; queue = queues.pop()) {
        const remaining = await this.#rewriteQueue(queue, offset)
        oldest = Math.min(oldest, remaining)
        await spend(QUEUE_UNITS)
      }
    }
    await Promise.all(Array.from({ length: Math.min(CONCURRENT_QUEUES, queues.length) }, work))
    return oldest
  }

  async sizes(): Promise<RewrittenSize[]> {
    const spend = workMeter(this.#deps.clock)
    const sizes = new Map<string, number>()
    for (const queue of this.#deps.rewriter.queues()) {
      sizes.set(queue.topic, (sizes.get(queue.topic) ?? 0) + (await bytesFrom(this.#deps.store, queue)))
      await spend(QUEUE_UNITS)
    }
    return Array.from(sizes, ([topic, bytes]) => ({ topic, bytes, reason: 'compacted' }))
  }

  admitCopy(topic: string, bytes: number): void {
    this.#deps.compactionBudget.admitCopy(topic, bytes)
  }

  isCompacted(topic: string): boolean {
    return this.#deps.compactionTable.isCompacted(topic)
  }

  markersFrom(queue: Queue): number {
    return this.#deps.compactionTable.queue(queue)?.markersFrom ?? 0
  }

  async appendSurvivors(queue: Queue, span: QueueSpan, messages: readonly Survivor[]): Promise<void> {
    const { rewriter, counters, terms, cleaner } = this.#deps
    const { topic, queueId } = queue
    const term = terms.require()
    // Advancing the end of the queue empties its consume queue, so all earlier messages must be rewritten into pages
    // first.
    const { epoch, end } = await rewriter.open(queue)
    await rewriter.rewrite(queue, epoch, { from: end, to: span.from })
    const isAtEnd = rewriter.rowOf(queue, epoch).end === span.from && counters.peek(topic, queueId) === span.from
    term.check()
    if (!isAtEnd) throw busy(`queue ${queueId} of ${topic} changed during the copy`)
    const { command, drafts } = survivorsEntry(queue, span, messages)
    await rewriter.propose(command, drafts)
    cleaner.current?.consider(queue)
  }

  /** Resolves with the offset of the oldest message that remains. */
  async #rewriteQueue(queue: Queue, before: number): Promise<number> {
    const { compactionTable, rewriter, cleaner, store } = this.#deps
    const oldest = await this.#oldestOffset(queue)
    if (oldest >= before) return oldest
    const subject = `queue ${queue.queueId} of ${queue.topic}`
    const onWritten = (bytes: number): void => {
      this.rewrittenBytes += bytes
    }
    try {
      const { epoch } = await rewriter.open(queue, RETENTION_OWNER)
      for (let from = 0; ;) {
        const pages = compactionTable.pages(queue)
        const at = pages.findIndex(({ first, offset }) => first >= from && offset < before)
        const first = pages[at]?.first
        if (first === undefined) break
        let last = at
        while ((pages[last + 1]?.offset ?? Infinity) < before) last++
        from = (pages[last]?.last ?? first) + 1
        await rewriter.rewrite(queue, epoch, { from: first, to: from, before, onWritten })
      }
      const to = store.queue(queue.topic, queue.queueId).max
      await rewriter.rewrite(queue, epoch, { from: rewriter.rowOf(queue, epoch).end, to, before, onWritten })
      cleaner.current?.consider(queue)
      this.#task.succeeded(subject)
    } catch (error) {
      this.#task.failed(error, subject)
    }
    return this.#oldestOffset(queue)
  }

  /** The lowest CommitLog offset that the queue needs, or Infinity. */
  async #oldestOffset(queue: Queue): Promise<number> {
    const { compactionTable, store } = this.#deps
    const { topic, queueId } = queue
    const { min, max } = store.queue(topic, queueId)
    const from = store.queue(topic, queueId).afterGap(Math.max(min, compactionTable.queue(queue)?.end ?? 0))
    // Look at the pages before the await. A page that is written during the await lies at the end of the log, so it
    // cannot lower the result.
    const pages = compactionTable.pages(queue).reduce((oldest, { offset }) => Math.min(oldest, offset), Infinity)
    if (from >= max) return pages
    // A message whose position cannot be read may lie anywhere.
    const [unit] = await store.units(topic, queueId, { from, count: 1 })
    return Math.min(pages, unit?.offset ?? 0)
  }
}
