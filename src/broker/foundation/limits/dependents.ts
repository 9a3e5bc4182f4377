import type { Parent } from '../common/budgets.ts'
import { brokerError } from '../common/errors.ts'
import { chargedTo, type Proposals } from '../common/ports.ts'
import type { RowOwners } from './row-owners.ts'

export interface DependentsDeps {
  readonly owners: RowOwners
  readonly proposals: Proposals
}

/** Enough `drop` entries to empty full tables. More are needed only while clients keep adding rows. */
const ENTRIES_MAX = 1_000

/**
 * Deletes rows that depend on a topic or group until its own deletion is cheap to apply. If that deletion then fails,
 * these rows stay deleted. Rejects like `Proposals.command`.
 */
export async function dropExcessDependents(
  { owners, proposals }: DependentsDeps,
  [parent, name]: readonly [Parent, string],
  owner: string,
  kept?: readonly string[],
): Promise<void> {
  for (let entries = 0; entries < ENTRIES_MAX; entries++) {
    const command = owners.excessOf(parent, name, kept)
    if (command === undefined) return
    await proposals.command(chargedTo(owner, command))
  }
  throw brokerError(
    'BROKER_BUSY',
    `the ${parent} ${name} gains state as fast as it is deleted; stop its consumers and retry`,
  )
}
