/**
 * The log start: the position before the first entry, persisted because retention or a snapshot removed the earlier
 * entries. Slot file with the JSON value
 *
 *     {"at":[offset,index,term,crc,timestampMs],"membership":[index,base64]|null,"replacing":false}
 *
 * During snapshot installation, `replacing` is `true` if the whole old log must be deleted, or `"front"` if only the
 * part before this position must.
 */
import { either, type Guarded, isNumber, isString, literal, shape, tupleOf } from '../../lib/guards.ts'
import type { FileSystem } from '../fs/file-system.ts'
import type { MembershipBytes } from '../segment/log-outline.ts'
import { type LogPosition, isPositionFields, positionFields, positionOf } from '../common/log-position.ts'
import { openSlots, type SequenceFloor, type SlotFile } from '../fs/slot-file.ts'

export interface LogStart {
  readonly position: LogPosition
  /** The membership in effect at the log start; undefined for the initial configuration. */
  readonly membership: MembershipBytes | undefined
  readonly replacing: ReplacementScope
}

export type ReplacementScope = false | true | 'front'

const isStart = shape({
  at: isPositionFields,
  membership: either(tupleOf(isNumber, isString), literal(null)),
  replacing: literal<ReplacementScope>(false, true, 'front'),
})

export class LogStartFile {
  readonly #slots: SlotFile
  #value: LogStart | undefined

  private constructor(slots: SlotFile, value: LogStart | undefined) {
    this.#slots = slots
    this.#value = value
  }

  static async open(fileSystem: FileSystem, path: string, floor?: SequenceFloor): Promise<LogStartFile> {
    const { slots, value } = await openSlots(fileSystem, path, isStart, floor)
    return new LogStartFile(slots, value && startOf(value))
  }

  /** Undefined if the log has not been created. */
  get value(): LogStart | undefined {
    return this.#value
  }

  /** Calls must not overlap. */
  async save(value: LogStart): Promise<void> {
    const { membership } = value
    const fields = {
      at: positionFields(value.position),
      membership: membership === undefined ? null : [membership.index, membership.bytes.toString('base64')],
      replacing: value.replacing,
    }
    await this.#slots.save(Buffer.from(JSON.stringify(fields)))
    this.#value = value
  }

  close(): Promise<void> {
    return this.#slots.close()
  }
}

function startOf({ at, membership, replacing }: Guarded<typeof isStart>): LogStart {
  const decoded = membership && { index: membership[0], bytes: Buffer.from(membership[1], 'base64') }
  return { position: positionOf(at), membership: decoded ?? undefined, replacing }
}
