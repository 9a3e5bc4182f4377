/** The object stores that hold backups of this group, each with the time of its oldest. */
import { isCount, isString } from '../../../lib/guards.ts'
import { command, commandHandlers, defineCommands } from '../common/commands.ts'
import type { ReplicatedTable } from '../common/ports.ts'
import { RowTable } from '../metadata/table-rows.ts'

const TABLE = 'backupStores'
export const STORES_MAX = 1_000
const EXEMPTION = { exempt: `only administrators add rows, and at most ${STORES_MAX}` }

export const backupStoreCommands = defineCommands(TABLE, {
  /** Returns false, without effect, if the table is full. */
  record: command({ store: isString, sinceMs: isCount }).returns<boolean>(),
  forget: command({ store: isString }),
})

export class BackupStores extends RowTable<number> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION

  constructor() {
    super(EXEMPTION, { decode: Number })
  }

  all(): { readonly store: string; readonly sinceMs: number }[] {
    return Array.from(this.stored.entries(), ([store, sinceMs]) => ({ store, sinceMs }))
  }

  /** The time of the oldest backup in any store; Infinity without one. */
  get sinceMs(): number {
    return Math.min(...this.stored.values())
  }

  readonly apply = commandHandlers(backupStoreCommands, {
    record: ({ store, sinceMs }) => {
      if (!this.stored.has(store) && this.stored.size >= STORES_MAX) return false
      this.stored.set(store, sinceMs)
      return true
    },
    forget: ({ store }) => void this.stored.delete(store),
  })
}
