/** Reports the usage of the budgets, and lists and deletes the rows of any replicated table that clients can grow. */
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { forEachPaced, pace, UNITS_PER_TURN } from '../../../lib/pacing.ts'
import { callAsync } from '../../foundation/api/broker-api.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { OwnedRow } from '../../foundation/common/budgets.ts'
import { type AdminHandlers, adminOperations } from './operations.ts'

const PAGE_ROWS = 1_000
/** The total length of the keys on a page, in characters. The key of one retained message can have 65,535. */
const PAGE_LENGTH = 1 << 20
/** A deletion may cascade, so few of them start in one turn. */
export const DELETIONS_PER_TURN = 25

export function usageAdminHandlers({ ledger, owners, declared, broker, leadership, clock }: Foundation) {
  function deletionOf(budget: string): (key: string, context: RequestContext) => Promise<unknown> {
    const deletion = declared.rowDeletion(budget)
    if (deletion === 'topic') {
      return (topic, context) => callAsync(broker, adminOperations.deleteTopic, context, { topic })
    }
    if (deletion === 'group') {
      return (group, context) => callAsync(broker, adminOperations.deleteGroup, context, { group, withOffsets: true })
    }
    if (deletion !== undefined) return deletion
    const names = declared.budgetNames.join(', ')
    throw brokerError('BROKER_INVALID_PARAMETER', `${JSON.stringify(budget)} is not a table; the tables are ${names}`)
  }

  return {
    getUsage: ({ maxOwners }) => ledger.usage(maxOwners),

    async listRows({ budget, owner, after }) {
      deletionOf(budget)
      await leadership.readBarrier()
      const found: OwnedRow[] = []
      /** Once the page is full, its last key. Rows with later keys are skipped. */
      let last: string | undefined
      const trim = (): void => {
        found.sort((a, b) => (a.key < b.key ? -1 : 1))
        if (found.splice(PAGE_ROWS).length > 0) last = found.at(-1)?.key
      }
      const visit = (row: OwnedRow): void => {
        if (row.owner !== (owner ?? row.owner) || (after !== undefined && row.key <= after)) return
        if ((last === undefined || row.key < last) && found.push(row) >= 2 * PAGE_ROWS) trim()
      }
      await forEachPaced(clock, owners.rowsOf(budget), visit, 0.25)
      trim()
      let length = 0
      // A row that is replaced during the scan is visited twice.
      const unique = found.filter(({ key }, at) => key !== found[at + 1]?.key)
      const rows = unique.filter(({ key }) => {
        length += key.length
        return length <= PAGE_LENGTH
      })
      return { rows, hasMore: last !== undefined || rows.length < unique.length }
    },

    async deleteRows({ budget, keys }, context) {
      const deleteRow = deletionOf(budget)
      await leadership.readBarrier()
      const failures: { key: string; reason: string }[] = []
      let deleted = 0
      const attempt = (key: string): Promise<unknown> =>
        deleteRow(key, context).then(
          () => deleted++,
          (error: unknown) => {
            if (errorCode(error) === 'RMQ_ASSERTION') throw error
            failures.push({ key, reason: errorMessage(error) })
          },
        )
      const attempts: Promise<unknown>[] = []
      for (const key of new Set(keys)) {
        await pace(clock, UNITS_PER_TURN / DELETIONS_PER_TURN)
        // Unknown keys are skipped, because the deletion functions assume that a key is well-formed.
        if (owners.has(budget, key)) attempts.push(attempt(key))
      }
      await Promise.all(attempts)
      return { deleted, failures }
    },
  } satisfies Partial<AdminHandlers>
}
