/** Serves carried messages on every node, byte for byte as they were first stored. */
import { LRUCache } from 'lru-cache'
import { workMeter } from '../../../lib/pacing.ts'
import { messageInRecord, uncachedBatches, unpackedRecords } from '../../../message/batch-record.ts'
import { frameCommand, frameRecordsStart } from '../../../message/entry-frame.ts'
import { writeInt32, writeInt64 } from '../../../message/int64.ts'
import { recordOffset, recordSysFlag, splitRecords } from '../../../message/record.ts'
import { SysFlag } from '../../../message/sys-flag.ts'
import type { OlderMessages } from '../../../store/index.ts'
import type { Scope } from '../../foundation/common/scopes.ts'
import { decodeCommand } from '../../foundation/metadata/command-codec.ts'
import type { DeliveryServices } from '../../messaging/delivery/services.ts'
import { PageReader } from '../compaction/survivors.ts'
import { type CarriedPage, type CarriedTable, carryCommands } from './table.ts'

export interface CarriedReaderDeps extends DeliveryServices {
  readonly carriedTable: CarriedTable
}

/** The byte positions of two fields within a record. */
const OFFSET_AT = 28
const SYS_FLAG_AT = 36
const CACHE_BYTES = 16 * 1024 * 1024

export class CarriedReader extends PageReader implements OlderMessages {
  readonly keeps: Scope
  readonly #deps: CarriedReaderDeps
  /** By the offset of the page. Without it, reading one message at a time would decompress a whole page for each. */
  readonly #unpacked = new LRUCache<number, Buffer>({ maxSize: CACHE_BYTES, sizeCalculation: ({ length }) => length })

  constructor(deps: CarriedReaderDeps) {
    super(deps, deps.carriedTable)
    this.#deps = deps
    this.keeps = deps.carriedTable.scope
  }

  minQueueOffset(topic: string, queueId: number): number {
    return this.#deps.carriedTable.pages({ topic, queueId })[0]?.first ?? Infinity
  }

  /** Finds the carried record that was first stored at the CommitLog `offset`. Reads at most one page of each queue. */
  async recordAt(offset: number, owner?: string): Promise<Buffer | undefined> {
    const { carriedTable, clock } = this.#deps
    const spend = workMeter(clock, owner)
    for (const queue of carriedTable.queues()) {
      const pages = carriedTable.pages(queue)
      const page = pages.find(({ originFrom, originEnd }) => originFrom <= offset && offset < originEnd)
      await spend(1 + pages.length / 50 + (page === undefined ? 0 : 20 + (page.plainBytes ?? page.bytes) / 1_024))
      const records = page && (await this.recordsOf(queue, page))
      const record = records && splitRecords(records).findLast((one) => recordOffset(one, 0) <= offset)
      const found = record && messageInRecord(record, 0, offset - recordOffset(record, 0), uncachedBatches)
      if (found !== undefined) return found
    }
    return undefined
  }

  /** Always true, because the store refuses reads while pages may be missing (`MessageStore.olderRefusal`). */
  protected isComplete(): boolean {
    return true
  }

  protected override restored(frame: Buffer): Buffer {
    const copy = Buffer.from(frame)
    const command = frameCommand(copy, 0)
    const origins = (command && carryCommands.replace.argsOf(decodeCommand(command)))?.replacement.origins ?? []
    for (const [at, record] of splitRecords(copy.subarray(frameRecordsStart(copy, 0))).entries()) {
      writeInt64(record, OFFSET_AT, origins[at] ?? recordOffset(record, 0))
      writeInt32(record, SYS_FLAG_AT, recordSysFlag(record, 0) & ~SysFlag.survivor)
    }
    return copy
  }

  protected override unpacked(frame: Buffer, { offset, plainBytes }: CarriedPage): Buffer {
    if (plainBytes === undefined) return frame
    const start = frameRecordsStart(frame, 0)
    const unpacked =
      this.#unpacked.get(offset) ?? Buffer.concat([frame.subarray(0, start), ...unpackedRecords(frame.subarray(start))])
    this.#unpacked.set(offset, unpacked)
    return unpacked
  }
}
