/** An in-memory log for a single-node broker. */
import type { Clock } from '../../../../src/lib/clock.ts'
import type { MessagesDraft } from '../../../../src/message/batch-draft.ts'
import { FRAME_HEADER_BYTES } from '../../../../src/message/entry-frame.ts'
import { listingsOf, withListingOffsets } from '../../../../src/message/logical-queues.ts'
import { decodeRecord, type RecordDraft, type StoredMessage } from '../../../../src/message/record.ts'
import { recordLength, writeRecord } from '../../../../src/message/record-writer.ts'
import { takesQueueOffset } from '../../../../src/message/sys-flag.ts'
import { mqttCommands } from '../../../../src/broker/extensions/mqtt/table.ts'
import { trusted } from '../../../../src/broker/foundation/common/commands.ts'
import type {
  AckWhen,
  Command,
  Proposals,
  ReplicatedTable,
  Stored,
} from '../../../../src/broker/foundation/common/ports.ts'
import { recordDrafts } from '../../../message/drafts.ts'

export interface MemoryEntry {
  readonly command: Command | undefined
  readonly drafts: readonly RecordDraft[]
  readonly timestampMs: number
}

/** Applies proposals synchronously unless `isHolding` is set. */
export class MemoryLog implements Proposals {
  readonly commands: Command[] = []
  readonly tables = new Map<string, ReplicatedTable>()
  readonly queues = new Map<string, Buffer[]>()
  /** The records of each logical queue. */
  readonly listed = new Map<string, Buffer[]>()
  /** The lowest retained queueOffset, by `topic@queueId`. */
  readonly lowest = new Map<string, number>()
  /** If set, every proposal fails with this error. */
  failure: Error | undefined
  /** If set, admission checks return this error. */
  full: Error | undefined
  /** The error from a record that could not be encoded, which would stop a real node. */
  encodingError: Error | undefined
  /** While true, proposals wait in `held`. */
  isHolding = false
  /** The acknowledgement condition of each send. */
  readonly acks: AckWhen[] = []
  readonly held: (() => void)[] = []
  onStored: ((draft: RecordDraft, stored: Stored) => void) | undefined
  onListed: ((name: string, next: number, topic: string) => void) | undefined
  readonly #clock: Clock
  #end = 0
  #index = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  admissionError(): Error | undefined {
    return this.full
  }

  records(
    drafts: readonly MessagesDraft[],
    done: (error: Error | undefined, stored: readonly Stored[] | undefined) => void,
    when: AckWhen = 'byMode',
  ): void {
    this.acks.push(when)
    this.#runOrHold(() =>
      this.failure === undefined
        ? done(undefined, this.#applyNow(undefined, recordDrafts(drafts)).stored)
        : done(this.failure, undefined),
    )
  }

  command<Result>(command: Command<Result>): Promise<Result> {
    return trusted(this.#propose(() => this.#applyNow(command, []).result))
  }

  commandWithRecords(command: Command, drafts: readonly MessagesDraft[]): Promise<readonly Stored[]> {
    return this.#propose(() => this.#applyNow(command, recordDrafts(drafts)).stored)
  }

  /** Applies the command before the records, as a replica does. */
  apply({ command, drafts, timestampMs }: MemoryEntry): { readonly result: unknown; readonly stored: Stored[] } {
    const result = command === undefined ? undefined : this.#apply(command, drafts, timestampMs)
    return { result, stored: this.#store(drafts, timestampMs) }
  }

  release(): void {
    for (const complete of this.held.splice(0)) complete()
  }

  messages(topic: string, queueId: number): StoredMessage[] {
    return (this.queues.get(`${topic}@${queueId}`) ?? []).map((record) => decodeRecord(record, 0))
  }

  bounds(topic: string, queueId: number): { min: number; max: number } | undefined {
    const records = this.queues.get(`${topic}@${queueId}`)
    return records === undefined ? undefined : { min: this.lowest.get(`${topic}@${queueId}`) ?? 0, max: records.length }
  }

  all(): Buffer[] {
    return [...this.queues.values()].flat()
  }

  #propose<T>(complete: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#runOrHold(() => (this.failure === undefined ? resolve(complete()) : reject(this.failure)))
    })
  }

  #runOrHold(complete: () => void): void {
    if (this.isHolding) this.held.push(complete)
    else complete()
  }

  #applyNow(command: Command | undefined, drafts: readonly RecordDraft[]): ReturnType<MemoryLog['apply']> {
    return this.apply({ command, drafts, timestampMs: this.#clock.nowMs() })
  }

  #apply(command: Command, drafts: readonly RecordDraft[], timestampMs: number): unknown {
    this.commands.push(command)
    const table = this.tables.get(command.table)
    if (table === undefined) throw new Error(`no table ${command.table}`)
    // Commands read from a real log are plain data.
    const { op, args } = structuredClone(command)
    // Only this table reads the records of its entry.
    const frame = command.table === mqttCommands.change([]).table ? this.#frameOf(drafts, timestampMs) : undefined
    return table.apply(op, args, { timestampMs, ...(frame && { frame }) })
  }

  /** The records of one queue as they will be stored, after an empty header. */
  #frameOf(drafts: readonly RecordDraft[], storeTimestampMs: number): Buffer {
    const records = drafts.map((draft, at) => {
      const record = Buffer.alloc(recordLength(draft))
      const queueOffset = (this.bounds(draft.topic, draft.queueId)?.max ?? 0) + at
      writeRecord(draft, record, 0, { queueOffset, offset: this.#end, storeTimestampMs })
      return record
    })
    return Buffer.concat([Buffer.alloc(FRAME_HEADER_BYTES), ...records])
  }

  #store(drafts: readonly RecordDraft[], storeTimestampMs: number): Stored[] {
    const index = ++this.#index
    return drafts.map((proposed) => {
      const [draft = proposed] = recordDrafts([
        withListingOffsets(proposed, (name) => this.listed.get(name)?.length ?? 0),
      ])
      const key = `${draft.topic}@${draft.queueId}`
      const queue = this.queues.get(key) ?? []
      this.queues.set(key, queue)
      const stored = { queueOffset: queue.length, offset: this.#end, storeTimestampMs, index }
      const record = Buffer.alloc(recordLength(draft))
      try {
        this.#end += writeRecord(draft, record, 0, stored)
        checkWritten(draft, decodeRecord(record, 0))
      } catch (error) {
        this.encodingError = error instanceof Error ? error : new Error(String(error))
        throw error
      }
      queue.push(record)
      for (const { name, queueOffset } of listingsOf(record)) {
        this.listed.set(name, [...(this.listed.get(name) ?? []), record])
        this.onListed?.(name, queueOffset + 1, draft.topic)
      }
      this.onStored?.(draft, stored)
      return stored
    })
  }
}

/** Detects values that silently overflow their 32-bit fields. */
function checkWritten(draft: RecordDraft, written: StoredMessage): void {
  if (!takesQueueOffset(draft.sysFlag)) throw new Error(`a record with sysFlag ${draft.sysFlag} gets no queue offset`)
  for (const field of ['queueId', 'flag', 'reconsumeTimes', 'bornTimestampMs'] as const) {
    if (draft[field] !== written[field]) throw new Error(`${field} ${draft[field]} became ${written[field]}`)
  }
}
