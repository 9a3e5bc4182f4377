/**
 * Holds outgoing messages until the state they depend on is persisted. Batches are released in order: `messages` once
 * the hard state is saved, `afterStable` once the log is stable as well. At most one save and one sync are in flight;
 * requests made meanwhile share the next one.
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
  /** Returns undefined if the log is already stable. */
  readonly syncLog: () => Promise<void> | undefined
  readonly send: (message: Message) => void
  /** The log is stable up to `lastIndex`. Called before the dependent messages are sent. */
  readonly stable: (lastIndex: Index) => void
  /** Called after an asynchronous save or sync has released messages. */
  readonly released: () => void
  readonly fatal: (error: unknown) => void
}

/** Limit on batches waiting for the hard state. Each heartbeat adds one, and a hung disk may block for days. */
const UNSPOKEN_MAX = 1_000

export class Outbox {
  readonly #deps: OutboxDeps
  #batches: Batch[] = []
  /** The number of leading batches whose `messages` were already sent. */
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

  /** Keeps in-flight syncs from reporting truncated entries as stable (rabbitmq/ra issue 637). */
  truncateAfter(index: Index): void {
    for (const batch of this.#batches) batch.lastIndex = Math.min(batch.lastIndex, index)
  }

  /** Drops all pending messages. Resolves when no save or sync is in flight. */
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

  /** Drops the oldest unsent `messages`, as the network might. Their `afterStable` messages move to the next batch. */
  #forgetOldest(): void {
    const [oldest, next] = this.#batches.slice(this.#spoken, this.#spoken + 2)
    if (oldest === undefined || next === undefined) return
    const afterStable = joined(oldest.afterStable, next.afterStable)
    this.#batches.splice(this.#spoken, 2, { ...next, afterStable })
  }

  /**
   * Merges the last sent batch into its predecessor if both wait for the same sync. This bounds memory on a full disk,
   * where ten batches per second can accumulate for days.
   */
  #fold(): void {
    // A negative array index would take V8's slow property lookup path.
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
      // The caller releases the dependent messages.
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

  /** A failed operation is no longer in flight, so `close` must stop waiting for it. */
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
