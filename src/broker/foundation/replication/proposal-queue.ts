/**
 * The admitted requests that are not yet proposed, batched into entries.
 *
 * With one owner, requests leave the queue in the order of arrival. While several owners share the log, the owners take
 * turns, and commands may overtake records. The records of one owner still keep their order, and so do all commands.
 * The reordering is safe because the requests are concurrent: none of them has completed.
 */
import { present } from '../../../lib/assert.ts'
import { deletedTopic } from './deleted-topic.ts'
import { changesFlush } from './flush-changes.ts'
import type { ProposalItem } from './proposal-flight.ts'
import { sealsQueue } from './queue-restarts.ts'

/** What the log accepts now. */
export interface Capacity {
  /**
   * The last item of an entry may exceed this limit, so that an item of any size is proposed eventually. The limit does
   * not apply to exempt items.
   */
  readonly bytes: number
  /**
   * Present while the log is shared: the bytes that each of `owners` waiting owners may have in the log, and the bytes
   * that one owner has there now.
   */
  readonly shares?: {
    readonly windowBytes: (owners: number) => number
    readonly loggedBytes: (owner: string) => number
  }
}

const MAX_ENTRY_RECORDS = 4096
/** The array is compacted once this many items have been dequeued. */
const MAX_TAKEN = 1024

class OwnerQueue {
  items: ProposalItem[] = []
  /** Items before this position have been dequeued. */
  #head = 0

  get first(): ProposalItem | undefined {
    return this.items[this.#head]
  }

  shift(): void {
    this.#head++
    if (this.#head === this.items.length || (this.#head > MAX_TAKEN && 2 * this.#head > this.items.length)) {
      this.#compact()
    }
  }

  /** Moves the items that match to `taken`. */
  takeWhere(matches: (item: ProposalItem) => boolean, taken: ProposalItem[]): void {
    this.#compact()
    if (!this.items.some(matches)) return
    for (const item of this.items) if (matches(item)) taken.push(item)
    this.items = this.items.filter((item) => !matches(item))
  }

  #compact(): void {
    if (this.#head > 0) this.items = this.items.slice(this.#head)
    this.#head = 0
  }
}

export class ProposalQueue {
  readonly #options: { readonly maxEntryBytes: number }
  readonly #commands = new OwnerQueue()
  /** By owner, in the order of their turns. No queue is empty. */
  readonly #records = new Map<string, OwnerQueue>()
  #bytes = 0

  constructor(options: { readonly maxEntryBytes: number }) {
    this.#options = options
  }

  get bytes(): number {
    return this.#bytes
  }

  get isEmpty(): boolean {
    return this.#records.size === 0 && this.#commands.first === undefined
  }

  get hasCommand(): boolean {
    return this.#commands.first !== undefined
  }

  /** When the oldest item arrived, or Infinity. */
  get oldestMs(): number {
    let oldestMs = this.#commands.first?.queuedMs ?? Infinity
    for (const { first } of this.#records.values()) oldestMs = Math.min(oldestMs, first?.queuedMs ?? Infinity)
    return oldestMs
  }

  push(item: ProposalItem): void {
    let queue = item.command === undefined ? this.#records.get(item.owner) : this.#commands
    if (queue === undefined) {
      queue = new OwnerQueue()
      this.#records.set(item.owner, queue)
    }
    queue.items.push(item)
    this.#bytes += item.bytes
  }

  /** Dequeues the items of the next entry. A command and its records always form an entry by themselves. */
  take(capacity: Capacity): readonly ProposalItem[] {
    const command = this.#commands.first
    const isShared = capacity.shares !== undefined
    if (command === undefined || !this.#isNext(command, isShared)) {
      return this.#takeRecords(capacity, isShared ? Infinity : (command?.order ?? Infinity))
    }
    if (capacity.bytes <= 0 && !command.isExempt) return isShared ? this.#takeRecords(capacity, Infinity) : []
    this.#commands.shift()
    this.#bytes -= command.bytes
    return [command]
  }

  takeAll(): readonly ProposalItem[] {
    return this.#takeWhere(() => true)
  }

  /** Dequeues the items that have reached their deadline, and the records that are overdue and not exempt. */
  takeExpired(nowMs: number, isOverdue: (item: ProposalItem) => boolean): readonly ProposalItem[] {
    return this.#takeWhere(
      (item) => nowMs >= item.deadlineMs || (item.command === undefined && !item.isExempt && isOverdue(item)),
    )
  }

  #isNext({ command, order }: ProposalItem, isShared: boolean): boolean {
    // A topic deletion, a seal or a mode change must not overtake records that were admitted to that topic or under the
    // previous mode.
    if (isShared && deletedTopic(command) === undefined && !sealsQueue(command) && !changesFlush(command)) return true
    for (const { first } of this.#records.values()) if ((first?.order ?? Infinity) < order) return false
    return true
  }

  /** Takes records that arrived before the item with the order `end`. */
  #takeRecords({ bytes: capacityBytes, shares }: Capacity, end: number): ProposalItem[] {
    const taken: ProposalItem[] = []
    const served: string[] = []
    const windowBytes = shares?.windowBytes(this.#records.size) ?? Infinity
    let bytes = 0
    let records = 0
    for (const [owner, queue] of this.#records) {
      let logged = shares?.loggedBytes(owner) ?? 0
      const before = taken.length
      for (let item = queue.first; item !== undefined && item.order < end; item = queue.first) {
        const isFirst = taken.length === 0
        if (logged > 0 && logged + item.bytes > windowBytes) break
        if (
          !isFirst &&
          (bytes + item.bytes > this.#options.maxEntryBytes || records + item.records > MAX_ENTRY_RECORDS)
        ) {
          break
        }
        if (bytes >= capacityBytes && !item.isExempt) break
        taken.push(item)
        queue.shift()
        bytes += item.bytes
        logged += item.bytes
        records += item.records
      }
      if (taken.length > before) served.push(owner)
    }
    for (const owner of served) {
      const queue = present(this.#records.get(owner), 'an owner that was served has a queue')
      this.#records.delete(owner)
      if (queue.first !== undefined) this.#records.set(owner, queue)
    }
    this.#bytes -= bytes
    return taken
  }

  /** Dequeues the items that match, and returns them in the order of arrival. */
  #takeWhere(matches: (item: ProposalItem) => boolean): ProposalItem[] {
    const taken: ProposalItem[] = []
    this.#commands.takeWhere(matches, taken)
    for (const [owner, queue] of this.#records) {
      queue.takeWhere(matches, taken)
      if (queue.first === undefined) this.#records.delete(owner)
    }
    for (const { bytes } of taken) this.#bytes -= bytes
    return taken.sort((a, b) => a.order - b.order)
  }
}
