/**
 * For how long leaders have heard nothing from the holders of leases. Only the leases of silent holders have a row. A
 * member whose replication has stalled is recorded here too (`maintenance/replica-progress.ts`), and so is a reader
 * that is absent (`progress/absences.ts`).
 *
 * The row `kind` is a counter of the time that has passed under a leader, and the row `kind@id` is the value that the
 * counter had when the silence began. With a counter of 9,000 and a row of 4,000, the holder has been silent for 5 s.
 * Raising the counter therefore ages all leases of a kind. No wall clock is involved, and time without a leader does
 * not count.
 */
import { assert } from '../../../lib/assert.ts'
import { arrayOf, isNumber, isString } from '../../../lib/guards.ts'
import { command, commandHandlers, defineCommands } from '../common/commands.ts'
import type { ReplicatedTable } from '../common/ports.ts'
import { RowTable } from '../metadata/table-rows.ts'

export type Silence = readonly [id: string, silentMs: number]

const TABLE = 'leaseSilences'
const EXEMPTION = {
  exempt: 'only the leader adds rows, at most one for each member, reader or lease, which are limited',
}

const isSilence = (value: unknown): value is Silence => Array.isArray(value) && isString(value[0]) && isNumber(value[1])

export const silenceCommands = defineCommands(TABLE, {
  /** Ends the silences `ended`, lengthens the others by `elapsedMs`, and then adds those that have `begun`. */
  record: command({ kind: isString, ended: arrayOf(isString), elapsedMs: isNumber, begun: arrayOf(isSilence) }),
})

export class LeaseSilences extends RowTable<number> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION
  readonly #byKind = this.stored.indexBy((_row, key) =>
    key.includes('@') ? key.slice(0, key.indexOf('@')) : undefined,
  )

  constructor() {
    super(EXEMPTION, {
      decode(value) {
        assert(typeof value === 'number', 'a row of lease silences must be a number')
        return value
      },
    })
  }

  /** Undefined if no silence is recorded. */
  silentMs(kind: string, id: string): number | undefined {
    const nowMs = this.stored.get(kind)
    const sinceMs = nowMs === undefined ? undefined : this.stored.get(`${kind}@${id}`)
    return nowMs === undefined || sinceMs === undefined ? undefined : nowMs - sinceMs
  }

  ids(kind: string): string[] {
    return this.#byKind.get(kind).map((key) => key.slice(kind.length + 1))
  }

  readonly apply = commandHandlers(silenceCommands, {
    record: ({ kind, ended, elapsedMs, begun }) => {
      for (const id of ended) this.stored.delete(`${kind}@${id}`)
      const nowMs = (this.stored.get(kind) ?? 0) + elapsedMs
      for (const [id, silentMs] of begun) this.stored.set(`${kind}@${id}`, nowMs - silentMs)
      if (this.#byKind.count(kind) > 0) this.stored.set(kind, nowMs)
      else this.stored.delete(kind)
    },
  })
}
