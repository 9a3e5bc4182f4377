/**
 * Tiered storage on one node. The log start is held back until its messages are in the manifest, and their objects have
 * been read from the store again. The leader's `TierWorker` writes them.
 */
import { collectPaced } from '../../../lib/pacing.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { otherClaims } from './claims.ts'
import { claimsDirectory } from './objects.ts'
import type { TierBase } from './remote.ts'
import { sealedOffset } from './uploader.ts'
import { Verifier } from './verifier.ts'
import { type Leading, whileLeading } from '../../foundation/tasks/terms.ts'
import { oldestOffset, TICK_MS, TierWorker, untrackedTopics } from './worker.ts'

/**
 * A claim younger than this is taken to belong to a running group. A group publishes its claim every hour, unless a
 * collection takes longer.
 */
const CLAIM_FRESH_MS = 3 * 3_600_000

export class TierService implements Lifecycle {
  readonly worker: Leading<TierWorker>
  readonly #deps: TierBase
  readonly #verifier: Verifier
  #collections: Promise<unknown> | undefined

  constructor(deps: TierBase) {
    this.#deps = deps
    this.#verifier = new Verifier({ ...deps, onMissing: (end) => this.worker.current?.suspect(end) })
    const onCollecting = (collecting: Promise<void>): void => {
      this.#collections = this.#collections?.then(() => collecting) ?? collecting
    }
    this.worker = whileLeading({ ...deps, verifier: this.#verifier, onCollecting }, TierWorker)
    deps.tasks.every({ name: 'tiered-storage', periodMs: TICK_MS }, () => {
      if (deps.options.tierUrl === undefined && deps.manifest.current === undefined) return
      deps.remote.checkIfDue()
      this.worker.current?.tick()
    })
  }

  /** The lowest CommitLog offset that may hold a message which is not uploaded yet and must be. */
  async pinnedOffset(): Promise<number> {
    const { options, tieredTopics, clock } = this.#deps
    const untracked = options.tierUrl === undefined ? [] : await untrackedTopics(this.#deps)
    const unstarted = [...tieredTopics.all()].flatMap(([topic, row]) => (row.uploadedOffset === undefined ? topic : []))
    const offsets = await collectPaced(
      clock,
      [...untracked, ...unstarted],
      (topic) => oldestOffset(this.#deps, topic),
      10,
    )
    return offsets.reduce((a, b) => Math.min(a, b), tieredTopics.uploadedOffset)
  }

  /**
   * Verifies the objects of the segments that end at or before `wanted`. Resolves with Infinity if the store has all of
   * them, and otherwise with the CommitLog offset before which it does.
   */
  verifiedOffset(wanted: number): Promise<number> {
    const { state } = this.#deps
    const end = state.log.segments().findLast(({ endOffset }) => endOffset <= wanted)?.endOffset ?? 0
    return this.#verifier.verifiedOffset(end).then((offset) => (offset < end ? offset : Infinity))
  }

  get pendingBytes(): number {
    const { tieredTopics, state } = this.#deps
    if (tieredTopics.size === 0) return 0
    return Math.max(0, sealedOffset(this.#deps) - Math.max(tieredTopics.uploadedOffset, state.log.start.offset))
  }

  async release(writer: string, force: boolean, isDryRun: boolean): Promise<void> {
    const { manifest, remote, clock } = this.#deps
    const { current } = manifest
    const claims = current === undefined ? [] : await otherClaims(remote, current.prefix, current.writer)
    const claim = claims.find((other) => other.writer === writer)
    if (current === undefined || claim === undefined) {
      throw brokerError(
        'BROKER_NOT_FOUND',
        `${writer} is not another writer of this group's tiered storage; see raftmq tier status`,
      )
    }
    if (!force && clock.nowMs() - claim.publishedMs < CLAIM_FRESH_MS) {
      throw brokerError(
        'BROKER_ILLEGAL_OPERATION',
        `writer ${writer} was running at ${new Date(claim.publishedMs).toISOString()}, and would lose its tiered messages; ` +
          'if that group is gone for good, repeat with --force',
      )
    }
    if (isDryRun) return
    await (await remote.store()).delete(claimsDirectory(current.prefix) + writer, { signal: remote.signal })
    this.worker.current?.released(claims.filter((other) => other !== claim))
  }

  async close(): Promise<void> {
    this.#deps.remote.close()
    await this.#collections
  }
}
