/**
 * The last term in which this node, as leader, acknowledged messages before they were committed. Slot file `early` with
 * the JSON value {"term":7,"all":true,"corrupt":[offset,end]}.
 *
 * It is durable before the first early acknowledgement of a term. When a new leader truncates the log, even after a
 * restart, it identifies the entries that may have been acknowledged.
 */
import { isBoolean, isNumber, maybe, struct, tupleOf } from '../../lib/guards.ts'
import type { FileSystem } from '../fs/file-system.ts'
import { withoutRetry } from '../fs/resource-retry.ts'
import { openSlots } from '../fs/slot-file.ts'
import { ValueFile } from '../fs/value-file.ts'

export interface EarlyAckState {
  /** 0 if no early acknowledgement is unaccounted for. */
  readonly term: number
  /** False for a term that a leader at feature level 4 or below recorded for messages with `WAIT=false` only. */
  readonly all: boolean
  /** The range that could not be archived because of corruption or a power loss, if any. */
  readonly corrupt?: CorruptSpan | undefined
}

/** A range of log offsets that bounds all corrupt bytes. It may include valid ones. */
export type CorruptSpan = readonly [offset: number, end: number]

const isState = struct<EarlyAckState>({ term: isNumber, all: isBoolean, corrupt: maybe(tupleOf(isNumber, isNumber)) })

export class EarlyAckFile extends ValueFile<EarlyAckState> {
  static async open(fileSystem: FileSystem, path: string, retry = withoutRetry): Promise<EarlyAckFile> {
    const { slots, value } = await openSlots(fileSystem, path, isState)
    return new EarlyAckFile(slots, value ?? { term: 0, all: false }, retry)
  }

  /** Durably records that a byte range is lost and cannot be archived. Idempotent. */
  async markCorrupt(offset: number, end: number): Promise<void> {
    const { corrupt } = this.value
    const span: CorruptSpan = [Math.min(offset, corrupt?.[0] ?? offset), Math.max(end, corrupt?.[1] ?? end)]
    if (corrupt?.[0] === span[0] && corrupt[1] === span[1]) return
    await this.save({ ...this.value, corrupt: span })
  }
}
