/**
 * The source's side of a move (`queue-homes.ts`). The messages are copied while the queue is in use, so the queue is
 * closed only while the last messages and its consumers' state are copied. Every step follows from replicated rows, so
 * the next leader continues where this one stopped.
 */

import type { OffsetRow, QueueRow } from '../../../domain/contracts/queue-rows.ts'
import { collectPaced } from '../../../lib/pacing.ts'
import type { Operation, RequestOf } from '../../foundation/api/operation.ts'
import { dataBytes } from '../../foundation/common/budgets.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import { ROWS_PER_PAGE, type Move, staticTopicOperations as operations } from './operations.ts'
import { type Holding, queueHomeCommands, type StaticTopicBase } from './queue-homes.ts'
import { keyOfQueue } from './static-topics.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'

/**
 * The queue is sealed once no more than this many messages are left to copy. If a page has reached what was the end of
 * the queue when it was read, 16 times as many may be left.
 */
const TAIL_MESSAGES = 256
/** While the queue is sealed, a call to the target times out after this long, and the source opens the queue again. */
const SEALED_CALL_MS = 1_000
const ROWS_WHILE_SEALED = 200
/**
 * The most rounds that copy the consumers' state before the seal. Each sends what has changed during the previous
 * round.
 */
const EARLY_ROUNDS = 3
const PAGE_BYTES = 512 * 1024

/** One attempt to move a queue. It ends with the term of this leader. */
export class QueueMove {
  /** The queue offset that the target needs next. */
  position = 0
  readonly target: string
  readonly #deps: InTerm<StaticTopicBase>
  readonly #move: Move
  /** The consumer groups whose settings the target has. */
  readonly #knownGroups = new Set<string>()
  /** The attempt in which the target is collecting the consumers' state, and the offsets that it has got. */
  #staged: { readonly attempt: string; pages: number; readonly offsets: Map<string, OffsetRow> } | undefined
  /** The target has the deduplication keys that were stored before this time. */
  #keysFromMs = -Infinity
  /**
   * `QueueCopier.markersFrom` when this attempt began. If compaction raises that value beyond the position of the copy,
   * it may have removed deletion markers that the copy needs.
   */
  readonly #markersFrom: number
  #timeoutMs: number | undefined

  constructor(deps: InTerm<StaticTopicBase>, move: Move, target: string) {
    this.#deps = deps
    this.#move = move
    this.target = target
    this.#markersFrom = deps.queueCopier.markersFrom(move)
  }

  /**
   * Moves a queue that is held here, unless its move is cancelled first. If this rejects, the queue may be left sealed
   * or released.
   */
  async run(): Promise<void> {
    const { queueHomes, clock, log } = this.#deps
    const { topic, queueId, id, generation } = this.#move
    if (!(await this.#open())) throw busy(`${this.target} has a later generation of the queue`)
    await this.#catchUp()
    for (let round = 0; round < EARLY_ROUNDS && this.#isWanted && (await this.#copyEarlyState()); round++) {
      await this.#catchUp()
    }
    if (!this.#isWanted || queueHomes.closesQueue(topic, queueId)) return
    const sealedMs = clock.monotonicMs()
    this.#timeoutMs = SEALED_CALL_MS
    await this.#deps.proposals.command(
      queueHomeCommands.seal({ ...this.#move, holding: { id, state: 'sealed', generation: generation - 1 } }),
    )
    const delivered = await this.#deliver()
    this.#requireState('sealed')
    await this.#deps.proposals.command(
      queueHomeCommands.set(this.#move, { id, state: 'released', generation, peer: this.target }),
    )
    this.#timeoutMs = undefined
    await this.#activate(delivered)
    await this.#drop()
    log.info(
      { topic, queueId, to: this.target, pausedMs: Math.round(clock.monotonicMs() - sealedMs) },
      'moved a static queue',
    )
  }

  /** Finishes the move of a queue that has been released. */
  async resume(): Promise<void> {
    if (await this.#open()) await this.#activate(await this.#deliver())
    await this.#drop()
  }

  async #activate(delivered: RequestOf<typeof operations.activateQueue>): Promise<void> {
    this.#requireState('released')
    await this.#call(operations.activateQueue, delivered)
  }

  get #end(): number {
    return this.#deps.store.queue(this.#move.topic, this.#move.queueId).max
  }

  get #uncopied(): number {
    return this.#deps.store.queue(this.#move.topic, this.#move.queueId).distance(this.position)
  }

  get #isWanted(): boolean {
    const listed = this.#deps.staticTopics.queue(keyOfQueue(this.#move), this.#move.id)
    return listed?.target === this.target && listed.generation === this.#move.generation - 1
  }

  /** Finds where the copy continues. Returns false if the target already serves the queue. */
  async #open(): Promise<boolean> {
    const { queueCopier, store } = this.#deps
    let { isActive, position } = await this.#call(operations.openQueueCopy, this.#move)
    if (!isActive && (position === undefined || !(await queueCopier.continues(this.#move, position)))) {
      const start = store.queue(this.#move.topic, this.#move.queueId).min
      const outlivesLog = start < store.localMin(this.#move.topic, this.#move.queueId)
      ;({ isActive, position } = await this.#call(operations.openQueueCopy, { start, outlivesLog, ...this.#move }))
    }
    this.position = position?.end ?? 0
    return !isActive
  }

  async #catchUp(): Promise<void> {
    while (this.#isWanted && this.#uncopied > TAIL_MESSAGES) {
      const end = this.#end
      await this.#copyPage()
      if (this.position >= end && this.#uncopied <= 16 * TAIL_MESSAGES) return
    }
  }

  async #copyPage(): Promise<void> {
    const { queueCopier } = this.#deps
    const from = this.position
    const page = await queueCopier.read(this.#move, from)
    if (page === undefined || page.next <= from) throw busy('retention has overtaken the copy, which starts again')
    const markersFrom = queueCopier.markersFrom(this.#move)
    if (markersFrom > Math.max(from, this.#markersFrom)) {
      throw busy('compaction has removed deletion markers that the copy needs, so it starts again')
    }
    const request = { from, next: page.next, body: page.body, ...this.#move }
    this.position = await this.#call(operations.copyQueueRecords, request)
  }

  /** Sends the rest of a closed queue, and returns the request that activates it. */
  async #deliver() {
    const { queueHomes, commits, clock } = this.#deps
    // Commands that were proposed before the seal was applied, such as a POP redelivery, may still change the
    // consumers' state.
    await Promise.all([this.#deps.proposals.command(queueHomeCommands.barrier()), commits.flushed()])
    const end = this.#end
    while (this.position < end) await this.#copyPage()
    if (this.position > end) throw busy(`the copy ends at ${this.position}, after the queue, and starts again`)
    return this.#copyState(
      this.#unsentOffsets(),
      queueHomes.state.otherRows(this.#move, clock.nowMs(), this.#keysFromMs),
    )
  }

  /**
   * The consumer offsets that the target lacks. A later page can neither remove an offset nor undo its reset. If either
   * has happened since an offset was sent, this starts a new attempt and returns all offsets.
   */
  #unsentOffsets(): OffsetRow[] {
    const all = [...this.#deps.queueHomes.state.offsetRows(this.#move)]
    const sent = this.#staged?.offsets ?? new Map<string, OffsetRow>()
    let kept = 0
    const changed = all.filter(({ group, queueOffset, isReset }) => {
      const before = sent.get(group)
      if (before !== undefined && (isReset || !before.isReset || queueOffset > 0)) kept++
      return before?.queueOffset !== queueOffset || before.isReset !== isReset
    })
    if (kept === sent.size) return changed
    this.#staged = undefined
    return all
  }

  /**
   * Sends rows of the consumers' state as further pages of the current attempt. The first page of an attempt discards
   * what earlier attempts sent. Offsets are sent first, because importing a reset offset drops the ordered pop of its
   * group.
   */
  async #copyState(offsets: readonly OffsetRow[], others: Iterable<QueueRow>) {
    const staged = (this.#staged ??= { attempt: this.#deps.uniqueId(), pages: 0, offsets: new Map() })
    const request = { end: this.position, attempt: staged.attempt, ...this.#move }
    const slim = offsets.map((row) => (this.#knownGroups.has(row.group) ? { ...row, settings: undefined } : row))
    let rows: QueueRow[] = []
    let bytes = 0
    for (const part of [slim, others]) {
      for (const row of part) {
        rows.push(row)
        bytes += dataBytes(row)
        if (bytes < PAGE_BYTES && rows.length < ROWS_PER_PAGE) continue
        await this.#call(operations.copyQueueState, { page: staged.pages++, rows, ...request })
        rows = []
        bytes = 0
      }
    }
    const base = this.#deps.recoveries.baseToHandOver(this.#move)
    await this.#call(operations.copyQueueState, { page: staged.pages++, rows, base, ...request })
    for (const row of offsets) {
      staged.offsets.set(row.group, row)
      this.#knownGroups.add(row.group)
    }
    return { pages: staged.pages, ...request }
  }

  /**
   * If many offsets and deduplication keys have not been sent, sends them before the queue is sealed, so that the queue
   * stays closed only for those that change afterwards. Returns whether it sent any.
   */
  async #copyEarlyState(): Promise<boolean> {
    const { queueHomes, clock } = this.#deps
    const keys = await collectPaced(
      clock,
      queueHomes.state.keyRows(this.#move, clock.nowMs(), this.#keysFromMs),
      (row) => row,
      0.25,
    )
    const offsets = this.#unsentOffsets()
    if (offsets.length + keys.length <= ROWS_WHILE_SEALED) return false
    await this.#copyState(offsets, keys)
    this.#keysFromMs = keys.at(-1)?.storedMs ?? this.#keysFromMs
    return true
  }

  /**
   * Empties the queue in this group. The queue keeps its end offset. If it restarted at 0, a consumer's late request
   * for a higher offset would be taken as evidence of lost messages.
   */
  async #drop(): Promise<void> {
    const { id, generation } = this.#move
    this.#requireState('released')
    await this.#deps.proposals.command(
      queueHomeCommands.restart(this.#move, this.#end, { id, state: 'gone', generation, peer: this.target }),
    )
  }

  #requireState(state: Holding['state']): void {
    const holding = this.#deps.queueHomes.holding(keyOfQueue(this.#move))
    if (holding?.id !== this.#move.id || holding.state !== state) throw busy('the topic was deleted during the move')
  }

  #call<Request, Result>(operation: Operation<Request, Result>, request: NoInfer<Request>): Promise<Result> {
    // Another leader may have reopened the queue and stored more messages since.
    this.#deps.term.check()
    return this.#deps.otherGroups.call(this.target, operation, request, this.#timeoutMs)
  }
}
