/**
 * What leaves a node, and when. Batches go in with what they stand on; their messages come out in order once the hard
 * state is saved, and the rest once the log is stable, too. One save and one sync are under way at a time; what is
 * asked for meanwhile shares the next.
 */
import type { Ready } from '../core/core.ts'
import { addLeaving, type Message } from '../protocol/message.ts'
import type { StableStore } from '../protocol/ports.ts'
import type { HardState, Index } from '../protocol/types.ts'

interface Batch {
  readonly hardSequence: number
  readonly logSequence: number
  readonly messages: readonly Message[]
  afterStable: readonly Message[]
  lastIndex: Index
}

export interface OutboxDeps {
  readonly stableStore: StableStore
  /** Undefined: there is nothing to wait for. */
  readonly syncLog: () => Promise<void> | undefined
  readonly send: (message: Message) => void
  /** Everything up to `lastIndex` is stable. Called before the messages that stand on it are sent. */
  readonly stable: (lastIndex: Index) => void
  /** Something was released in a turn of its own. */
  readonly released: () => void
  readonly fatal: (error: unknown) => void
}

/** Batches that wait for the hard state. Each heartbeat is answered by one, and a disk that hangs may save nothing for days. */
const UNSPOKEN_MAX = 1_000

export class Outbox {
  readonly #deps: OutboxDeps
  #batches: Batch[] = []
  /** Batches at the front whose `messages` left already. */
  #spoken = 0
  #hardAsked = 0
  #hardDone = 0
  #hardNext: HardState | undefined
  #saving = false
  #logAsked = 0
  #logDone = 0
  #syncing = false
  #closed = false
  #idle: (() => void)[] = []

  constructor(deps: OutboxDeps) {
    this.#deps = deps
  }

  put(ready: Ready, logChanged: boolean): void {
    if (ready.hardState !== undefined) {
      this.#hardAsked++
      this.#hardNext = ready.hardState
      this.#save()
    }
    if (logChanged) {
      this.#logAsked++
      this.#sync()
    }
    const { messages, afterStable, lastIndex } = ready
    if (!logChanged && messages.length === 0 && afterStable.length === 0) return
    this.#batches.push({ hardSequence: this.#hardAsked, logSequence: this.#logAsked, messages, afterStable, lastIndex })
    if (this.#batches.length - this.#spoken > UNSPOKEN_MAX) this.#forgetOldest()
    this.#release()
  }

  /** Entries after `index` were cut off: syncs under way no longer speak of them (rabbitmq/ra 637). */
  truncateAfter(index: Index): void {
    for (const batch of this.#batches) batch.lastIndex = Math.min(batch.lastIndex, index)
  }

  /** Nothing leaves any more. Resolves when no save and no sync is under way. */
  close(): Promise<void> {
    this.#closed = true
    this.#batches = []
    return new Promise((resolve) => {
      this.#idle.push(resolve)
      this.#tellIdle()
    })
  }

  #release(): void {
    if (this.#closed) return
    const { send, stable } = this.#deps
    for (let batch = this.#batches[this.#spoken]; batch !== undefined; batch = this.#batches[this.#spoken]) {
      if (batch.hardSequence > this.#hardDone) break
      this.#spoken++
      for (const message of batch.messages) send(message)
      this.#fold()
    }
    let taken = 0
    for (; taken < this.#spoken; taken++) {
      const batch = this.#batches[taken]
      if (batch === undefined || batch.logSequence > this.#logDone) break
      stable(batch.lastIndex)
      for (const message of batch.afterStable) send(message)
    }
    if (taken === 0) return
    this.#batches = this.#batches.slice(taken)
    this.#spoken -= taken
  }

  /** What has waited longest to be said is as if it were lost on the way; what stands on the log leaves with the next batch. */
  #forgetOldest(): void {
    const [oldest, next] = this.#batches.slice(this.#spoken, this.#spoken + 2)
    if (oldest === undefined || next === undefined) return
    const afterStable = joined(oldest.afterStable, next.afterStable)
    this.#batches.splice(this.#spoken, 2, { ...next, afterStable })
  }

  /**
   * A batch that has spoken, and waits for no more of the log than the one before, becomes part of that: while a disk is full
   * there are ten a second, for days.
   */
  #fold(): void {
    // A place below 0 would be looked up by its name, in the runtime.
    if (this.#spoken < 2) return
    const before = this.#batches[this.#spoken - 2]
    const last = this.#batches[this.#spoken - 1]
    if (before === undefined || last?.logSequence !== before.logSequence) return
    before.lastIndex = last.lastIndex
    before.afterStable = joined(before.afterStable, last.afterStable)
    this.#spoken--
    this.#batches.splice(this.#spoken, 1)
  }

  #save(): void {
    if (this.#saving || this.#hardNext === undefined || this.#closed) return
    const sequence = this.#hardAsked
    const hardState = this.#hardNext
    this.#hardNext = undefined
    this.#saving = true
    this.#deps.stableStore.save(hardState).then(
      () => {
        this.#saving = false
        this.#hardDone = sequence
        this.#save()
        this.#done()
      },
      (error: unknown) => {
        this.#saving = false
        this.#failed(error)
      },
    )
  }

  #sync(): void {
    if (this.#syncing || this.#logDone === this.#logAsked || this.#closed) return
    const sequence = this.#logAsked
    this.#syncing = true
    const work = this.#deps.syncLog()
    if (work === undefined) {
      // Whoever asked releases what stands on it.
      this.#syncing = false
      this.#logDone = sequence
      return
    }
    work.then(
      () => {
        this.#syncing = false
        this.#logDone = sequence
        this.#sync()
        this.#done()
      },
      (error: unknown) => {
        this.#syncing = false
        this.#failed(error)
      },
    )
  }

  /** What failed is over, too: whoever closes waits for it. */
  #failed(error: unknown): void {
    this.#deps.fatal(error)
    this.#tellIdle()
  }

  #done(): void {
    try {
      this.#release()
      if (!this.#closed) this.#deps.released()
    } catch (error) {
      this.#deps.fatal(error)
    }
    this.#tellIdle()
  }

  #tellIdle(): void {
    if (!this.#closed || this.#saving || this.#syncing) return
    const idle = this.#idle
    this.#idle = []
    for (const resolve of idle) resolve()
  }
}

function joined(before: readonly Message[], after: readonly Message[]): readonly Message[] {
  if (after.length === 0) return before
  const all = [...before]
  for (const message of after) addLeaving(all, message)
  return all
}
