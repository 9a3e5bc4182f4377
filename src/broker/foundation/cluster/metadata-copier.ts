/** Copies the cluster-wide rows of another group into this group's log. Runs on the leader. */
import { Semaphore } from '../../../lib/semaphore.ts'
import type { Base } from '../base/base.ts'
import { brokerError } from '../common/errors.ts'
import type { Command } from '../common/ports.ts'
import { canonicalRow } from '../metadata/table-rows.ts'
import { clusterCommands, type ClusterState } from './cluster-state.ts'
import { clusterOperations } from './operations.ts'
import type { GroupStatus, Position, SharedRow } from './shapes.ts'
import { PAGE_ROWS } from './shared-tables.ts'

export interface MetadataCopierDeps extends Base {
  readonly clusterState: ClusterState
}

/**
 * Positive if `a` supersedes `b`. If two groups have taken over by force with the same epoch, the one whose name sorts
 * first wins.
 */
export function compareEpochs(a: Position, b: Position): number {
  return a.epoch - b.epoch || Number(a.metadataGroup < b.metadataGroup) - Number(a.metadataGroup > b.metadataGroup)
}

export const comparePositions = (a: Position, b: Position): number => compareEpochs(a, b) || a.version - b.version

export const isSameValue = (a: SharedRow, b: SharedRow): boolean =>
  canonicalRow(['', a.value ?? null]) === canonicalRow(['', b.value ?? null])

export class MetadataCopier {
  readonly #deps: MetadataCopierDeps
  readonly #ownStatus: () => GroupStatus
  readonly #turns = new Semaphore(1)

  constructor(deps: MetadataCopierDeps, ownStatus: () => GroupStatus) {
    this.#deps = deps
    this.#ownStatus = ownStatus
  }

  get isIdle(): boolean {
    return this.#turns.isIdle
  }

  /** Whether this group, a member of a cluster, should copy from one with this status. */
  isBehind({ position, isSource }: GroupStatus): boolean {
    const { position: own, ...status } = this.#ownStatus()
    if (own === undefined || position?.clusterId !== own.clusterId || position.stamp === '') return false
    if (own.version === 0 || status.isRemoved) return false
    const order = compareEpochs(position, own)
    if (order !== 0) return order > 0
    // This also applies to a metadata group that has lost entries in an asynchronous mode. It gets them back from
    // another group's copy.
    if (position.version > own.version || own.stamp === '') return true
    return isSource && position.version === own.version && position.stamp !== own.stamp
  }

  /** Copies the changes that the group `from` has and this group lacks. `status` is the last status of that group. */
  catchUp(from: string, status: GroupStatus): Promise<void> {
    return this.#turns.run(async () => {
      if (this.isBehind(status)) await this.#copyChanges(from)
    })
  }

  /** Replaces all rows with those of `from`, which was at `position` in a cluster that has admitted this group. */
  join(from: string, position: Position, stamp: string): Promise<void> {
    return this.#turns.run(() => this.#copyAll(from, position, stamp))
  }

  async #copyChanges(from: string): Promise<void> {
    const { clusterState, otherGroups } = this.#deps
    let after = ''
    for (;;) {
      const stamp = clusterState.position?.stamp ?? ''
      const { status, page } = await otherGroups.call(from, clusterOperations.readMetadataChanges, { stamp, after })
      if (status.position === undefined || !this.isBehind(status) || stamp !== clusterState.position?.stamp) return
      // `#copyAll` is needed if the journal of `from` does not reach back far enough. It is also used if this group
      // still acts as the metadata group, because it must stop accepting changes before it takes any rows.
      if (page === undefined || clusterState.refusal === undefined) {
        await this.#copyAll(from, status.position, stamp)
        after = ''
        continue
      }
      clusterState.shared.check(page.rows)
      await this.#propose(clusterCommands.cache(stamp, page.rows, page.reached, after === ''))
      if (page.reached?.stamp === status.position.stamp) return
      after = page.reached === undefined ? (page.rows.at(-1)?.id ?? '') : ''
    }
  }

  /**
   * Reads every row, but logs only those that differ. Rows that change meanwhile are copied again as changes since
   * `position`.
   */
  async #copyAll(from: string, position: Position, stamp: string): Promise<void> {
    const { clusterState, otherGroups, identity, log } = this.#deps
    const { shared } = clusterState
    const { clusterId } = position
    const wasSource = clusterState.refusal === undefined && clusterState.position?.clusterId === clusterId
    await this.#propose(clusterCommands.beginCopy({ stamp, ownName: identity.brokerName, position }))
    const counts = { written: 0, deleted: 0 }
    for (let after: string | undefined = ''; after !== undefined;) {
      const page: { readonly rows: readonly SharedRow[]; readonly isLast: boolean } = await otherGroups.call(
        from,
        clusterOperations.readMetadataRows,
        { clusterId, after },
      )
      shared.check(page.rows)
      const last = page.isLast ? undefined : page.rows.at(-1)?.id
      const ids = new Set(page.rows.map(({ id }) => id))
      const deleted: SharedRow[] = []
      for (const id of shared.idsAfter(after)) {
        if (last !== undefined && id > last) break
        if (!ids.has(id)) counts.deleted += Number(deleted.push({ id, owner: '' }) > 0)
        if (deleted.length === PAGE_ROWS) await this.#propose(clusterCommands.cache('', deleted.splice(0)))
      }
      const written = page.rows.filter((row) => {
        const own = shared.read(row.id)
        return own.owner !== row.owner || !isSameValue(own, row)
      })
      counts.written += written.length
      if (deleted.length + written.length > 0) await this.#propose(clusterCommands.cache('', [...deleted, ...written]))
      after = last
    }
    // The pages were read at different times, so also copy the changes made since `position`. Otherwise this group
    // would serve a mixture of old and new rows until its next poll.
    const since = { stamp: position.stamp, after: '' }
    const { page } = await otherGroups.call(from, clusterOperations.readMetadataChanges, since)
    const { rows = [], reached = position } = page ?? {}
    shared.check(rows)
    await this.#propose(clusterCommands.cache('', rows, reached))
    const fields = { from, metadataGroup: reached.metadataGroup, version: reached.version, ...counts }
    if (wasSource) log.warn(fields, "another group has newer cluster-wide metadata, which has replaced this group's")
    else log.info(fields, 'copied the cluster-wide metadata')
  }

  async #propose(command: Command<boolean>): Promise<void> {
    if (!(await this.#deps.proposals.command(command))) {
      throw brokerError('BROKER_BUSY', 'the cluster-wide metadata of this group changed during the copy; retry')
    }
  }
}
