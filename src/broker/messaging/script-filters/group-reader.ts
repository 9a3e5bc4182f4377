/**
 * Reads a queue for a consumer group, through the group's script filter if it has one (docs/client/script-filters.md).
 * Every consuming operation reads through here. A message is withheld only if the script returned `false` for it.
 */
import { SandboxPool, type PoolResult } from '../../../filter/script/sandbox-pool.ts'
import { type Sandbox, type SandboxJob, Verdict } from '../../../filter/script/sandbox.ts'
import { sandboxMessages } from '../../../filter/script/script-input.ts'
import { recordQueueOffset, splitRecords } from '../../../message/record.ts'
import { pacedPull, type PullRequest, type PullResult, SCAN_UNITS } from '../../../store/index.ts'
import { brokerError, busy } from '../../foundation/common/errors.ts'
import type { Read, RetryExpiry } from '../delivery/retry-ages.ts'
import type { DeliveryServices } from '../delivery/services.ts'
import type { ScriptFilter, ScriptFilters } from './table.ts'

export interface GroupReaderDeps extends DeliveryServices {
  readonly scriptFilters: ScriptFilters
  readonly retryExpiry: RetryExpiry
  readonly createSandbox: () => Sandbox
}

type Failure = 'exception' | 'timeout' | 'memory' | 'disabled'

/** What this node has done with one version of a filter. Counts are evaluations: a message may be read many times. */
export class FilterStats {
  accepted = 0
  rejected = 0
  readonly failures: Record<Failure, number> = { exception: 0, timeout: 0, memory: 0, disabled: 0 }
  elapsedMs = 0
  lastError: string | undefined
  loggedMs = -Infinity
}

/** One read stops looking for more matches after this time or this many messages. */
const SCAN_MS = 100
const LOG_PERIOD_MS = 60_000
/** The owner of all scripts that are being checked. No group has this name. */
const CHECKS = '@checks'

export class GroupReader {
  readonly #deps: GroupReaderDeps
  readonly #pool: SandboxPool
  readonly #stats = new WeakMap<ScriptFilter, FilterStats>()

  constructor(deps: GroupReaderDeps) {
    this.#deps = deps
    const sandboxes = Array.from({ length: deps.options.scriptFilterThreads }, deps.createSandbox)
    this.#pool = new SandboxPool({ sandboxes, clock: deps.clock })
  }

  hasFilter(group: string): boolean {
    return this.#deps.scriptFilters.get(group) !== undefined
  }

  /**
   * Like `MessageStore.pull`, but skips lost messages. With a filter it is always asynchronous, and may reject with
   * `BROKER_BUSY` or `FILTER_SANDBOX`.
   */
  pull(group: string, request: PullRequest): PullResult | Promise<PullResult> {
    const filter = this.#deps.scriptFilters.get(group)
    return filter === undefined ? this.#read(group, request) : this.#scan(group, filter, request)
  }

  /** Loads a script. Rejects with `BROKER_INVALID_PARAMETER` unless it yields a function within the limits. */
  async check(source: string): Promise<void> {
    const { error } = await this.#run(CHECKS, source.length, () => ({ source, messages: undefined, maxDelivered: 1 }))
    if (error !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', `invalid script filter: ${error}`)
  }

  statsOf(filter: ScriptFilter): FilterStats {
    return this.#stats.getOrInsertComputed(filter, () => new FilterStats())
  }

  allStats(): (readonly [group: string, stats: FilterStats])[] {
    return Array.from(this.#deps.scriptFilters.all(), ([group, filter]) => [group, this.statsOf(filter)])
  }

  close(): void {
    this.#pool.close()
  }

  #read(group: string, request: PullRequest): PullResult | Promise<PullResult> {
    return this.#deps.retryExpiry.pull(group, request, this.#readStored)
  }

  readonly #readStored: Read = (request) => {
    const { store, corruptMessages, clock } = this.#deps
    const result = pacedPull(clock, request, (part) => store.pull(part))
    return result instanceof Promise ? result.catch((error) => corruptMessages.skipLost(request, error)) : result
  }

  /** Reads growing batches until the response is full, so that a selective filter needs few requests. */
  async #scan(group: string, filter: ScriptFilter, request: PullRequest): Promise<PullResult> {
    const { clock } = this.#deps
    const endMs = clock.monotonicMs() + SCAN_MS
    let result = await this.#filter(group, filter, request, request.maxCount)
    for (let batch = request.maxCount * 4; ; batch *= 4) {
      const { status, count, bytes, nextQueueOffset: queueOffset } = result
      const missing = request.maxCount - count
      const maxBytes = request.maxBytes - bytes
      const maxCount = Math.min(batch, request.queueOffset + SCAN_UNITS - queueOffset)
      const hasMore = (status === 'found' || status === 'noMatched') && queueOffset < result.maxQueueOffset
      if (!hasMore || Math.min(missing, maxBytes, maxCount) <= 0 || clock.monotonicMs() >= endMs) return result
      // An error here only ends the scan. If it persists, the next read starts at this position and reports it.
      const more = await this.#filter(group, filter, { ...request, queueOffset, maxCount, maxBytes }, missing).catch(
        () => undefined,
      )
      if (more?.status !== 'found' && more?.status !== 'noMatched') return result
      if (count > 0 && more.bytes > maxBytes) return result
      result = withRecords(more, [...result.slices, ...more.slices], more.nextQueueOffset)
    }
  }

  /** Filters one batch. The result ends before the first message that the script has not seen. */
  async #filter(group: string, filter: ScriptFilter, request: PullRequest, maxDelivered: number): Promise<PullResult> {
    const read = await this.#read(group, request)
    if (read.status !== 'found') return read
    const records = read.slices.flatMap(splitRecords)
    const stats = this.statsOf(filter)
    if (!this.#deps.options.enableScriptFilter) {
      const delivered = records.slice(0, maxDelivered)
      stats.failures.disabled += delivered.length
      this.#failed(group, stats, request, 'enableScriptFilter is false on this node')
      return withRecords(read, delivered, queueOffsetOf(records[maxDelivered]))
    }
    const { verdicts, error, elapsedMs } = await this.#run(group, read.bytes, () => ({
      source: filter.source,
      messages: sandboxMessages(records),
      maxDelivered,
    }))
    stats.elapsedMs += elapsedMs
    for (const verdict of verdicts) {
      if (verdict === Verdict.accepted) stats.accepted++
      else if (verdict === Verdict.rejected) stats.rejected++
      else {
        stats.failures[verdict === Verdict.timeout ? 'timeout' : verdict === Verdict.memory ? 'memory' : 'exception']++
      }
    }
    const failed = records[verdicts.findLastIndex((verdict) => verdict > Verdict.accepted)]
    if (failed !== undefined) {
      this.#failed(group, stats, { ...request, queueOffset: recordQueueOffset(failed, 0) }, error ?? 'unknown error')
    }
    const delivered = records.filter((_record, at) => at < verdicts.length && verdicts[at] !== Verdict.rejected)
    return withRecords(read, delivered, queueOffsetOf(records[verdicts.length]))
  }

  async #run(
    owner: string,
    bytes: number,
    prepare: () => Pick<SandboxJob, 'source' | 'messages' | 'maxDelivered'>,
  ): Promise<PoolResult> {
    const { scriptFilterTimeoutMs: timeoutMs, scriptFilterMemoryBytes: memoryBytes } = this.#deps.options
    const result = await this.#pool.run(owner, bytes, () => ({ owner, timeoutMs, memoryBytes, ...prepare() }))
    if (result !== undefined) return result
    throw busy('too many requests are waiting for a script filter; retry later or make it faster', 'pendingRequests')
  }

  #failed(group: string, stats: FilterStats, { topic, queueId, queueOffset }: PullRequest, reason: string): void {
    const { clock, log } = this.#deps
    stats.lastError = `${reason} (topic ${topic}, queue ${queueId}, offset ${queueOffset})`
    if (clock.monotonicMs() - stats.loggedMs < LOG_PERIOD_MS) return
    stats.loggedMs = clock.monotonicMs()
    log.warn(
      { group, topic, queueId, queueOffset, reason },
      'script filter failed; the message is delivered unfiltered',
    )
  }
}

const queueOffsetOf = (record: Buffer | undefined): number | undefined => record && recordQueueOffset(record, 0)

export function withRecords(
  read: PullResult,
  records: readonly Buffer[],
  nextQueueOffset = read.nextQueueOffset,
): PullResult {
  return {
    ...read,
    status: records.length > 0 ? 'found' : 'noMatched',
    slices: records,
    count: records.length,
    bytes: records.reduce((sum, { length }) => sum + length, 0),
    nextQueueOffset,
  }
}
