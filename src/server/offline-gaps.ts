/** What the commands that work on a stopped node do about the gap that they cause (docs/concepts/positions.md). */
import type { Command } from '../broker/foundation/common/ports.ts'
import { decodeCommand, encodeCommand } from '../broker/foundation/metadata/command-codec.ts'
import { ConsumerOffsets, offsetCommands } from '../broker/foundation/metadata/consumer-offsets.ts'
import { groupCommands } from '../broker/foundation/metadata/subscription-groups.ts'
import { keyParts } from '../broker/foundation/metadata/table-rows.ts'
import { deletedQueueCommands, RESTORED_KEY } from '../broker/messaging/consume/stale-range-table.ts'
import { entryLength, frameCommand, frameIndex, FrameKind, frameKind, writeEntry } from '../message/entry-frame.ts'
import type { StoredState } from './node-state.ts'

/** Every node of a restore must append the same bytes, so the entry depends on neither the clock nor the options. */
export function appendCommand(log: StoredState['log'], command: Command): Promise<void> {
  const draft = { records: [], queueOffsets: [], command: encodeCommand(command) }
  const { index: last, term, offset, timestampMs, crc: previousCrc } = log.end
  const index = last + 1
  const frame = Buffer.alloc(entryLength(draft))
  writeEntry(draft, frame, 0, frame.length, { index, term, offset, timestampMs, previousCrc, endsSegment: false })
  const entry = { first: index, last: index }
  log.appendFrames({ ...entry, bytes: [frame] }, [{ ...entry, term }])
  return log.flush()
}

/** Tells the first leader that consumers may have read beyond what this log knows (`recoveries.ts`). */
export const demandGap = (log: StoredState['log']): Promise<void> =>
  appendCommand(log, deletedQueueCommands.record({ passed: [], ranges: [[RESTORED_KEY, 0, 0, 0]] }))

/** Collects the consumer groups that have offsets, from the stored tables and the entries after them. */
export class GroupsWithOffsets {
  /** To be loaded from the stored tables, and never changed. */
  readonly table = new ConsumerOffsets()
  /** Whether the entries have given a group offsets, or deleted it. */
  readonly #changes = new Map<string, boolean>()

  get names(): string[] {
    const stored = Array.from(this.table.all(), ([key]) => keyParts(key)[1])
    return [...new Set([...stored, ...this.#changes.keys()])]
      .filter((group) => this.#changes.get(group) !== false)
      .sort()
  }

  /** `tablesIndex` is that of the last entry in the stored tables. */
  add(frame: Buffer, tablesIndex: number): void {
    if (frameIndex(frame, 0) <= tablesIndex || frameKind(frame, 0) !== FrameKind.data) return
    const bytes = frameCommand(frame, 0)
    if (bytes === undefined) return
    const command = decodeCommand(bytes)
    const { commits = [] } = offsetCommands.commit.argsOf(command) ?? offsetCommands.reset.argsOf(command) ?? {}
    for (const [, group] of commits) this.#changes.set(group, true)
    const deleted = groupCommands.delete.argsOf(command)
    if (deleted !== undefined) this.#changes.set(deleted.name, false)
  }
}
