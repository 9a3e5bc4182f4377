/**
 * The copy of its log that a group has left when all others are gone: the data folder of a node that does not run, and the one
 * entry by which that node goes on alone (`raftmq recover --force-single-node`).
 *
 *   1. The hard state says that the log is in doubt, and may lack anything. Beside others its node would count for nothing now.
 *   2. The membership is one frame of the log, which is there or is not: a crash leaves the old group or the new one.
 *   3. The next start leads, declares the loss as whoever is elected by logs in doubt, and only then is in doubt no more.
 *
 * Entries that have rotted and that its node has yet to apply are given up before (`unrecoverable-entries.ts`): it would stand still at the first.
 * So are those of a node that is the only voter already; nothing else is changed of it.
 */
import { present } from '../lib/assert.ts'
import { errorCode } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import { isOnlyVoter, isRemoved, leftAlone, membersOf } from '../raft/membership/memberships.ts'
import type { HardState, Membership } from '../raft/protocol/types.ts'
import type { BadRange } from '../store/segment/corrupt-ranges.ts'
import type { Early } from '../store/directory/early-ack-file.ts'
import { storeErrors } from '../store/common/errors.ts'
import { DataFolder } from '../store/directory/data-directory.ts'
import type { LogPosition } from '../store/common/log-position.ts'
import { nodeFileSystem } from '../store/fs/node-file-system.ts'
import { refusal } from '../broker/common/errors.ts'
import { decodeMembership, encodeMembership } from '../broker/replication/raft-log.ts'
import type { BrokerOptions } from '../broker/config/options.ts'
import { formatAddress } from '../broker/config/options-values.ts'
import type { BrokerParts } from './running-broker.ts'
import { openFolder, openNodeState, type NodeState, type NodeStateDeps } from './node-state.ts'

/**
 * More than the others can have come to while this node was away: name servers listen to the leader of the highest term that
 * they heard of, also when that is gone.
 */
const TERMS_AHEAD = 1_000_000
const READ_BYTES = 4 * 1024 * 1024

interface Found {
  readonly id: string
  readonly hard: HardState
  readonly membership: Membership
  readonly hasRotten: boolean
}

/** What speaks against a copy where another one is left. Without another one it is better than nothing. */
const flaws: readonly (readonly [has: (found: Found) => boolean, text: string])[] = [
  [({ hard }) => !hard.filled, 'it was being filled: it has only a part of what its group had'],
  [
    ({ hard }) => !hard.trusted && hard.survivor !== true,
    'it is in doubt: it may lack what this node acknowledged itself',
  ],
  [({ id, membership }) => isRemoved(membership, id), 'its node was removed from the group before that ended'],
  [({ hasRotten }) => hasRotten, 'entries of it have rotted, and nobody else has them'],
]

export class SingleNodeRecovery {
  readonly #id: string
  readonly #state: NodeState
  readonly membership: Membership
  /** Why another copy is to be preferred, if there is one. */
  readonly flaws: readonly string[]
  /** What has rotted and is not applied yet: its node goes on without it. */
  readonly lacks: readonly BadRange[]

  private constructor(id: string, state: NodeState, { membership, lacks }: Contents) {
    this.#id = id
    this.#state = state
    this.membership = membership
    this.lacks = lacks
    const found = { id, membership, hard: state.stableStore.load(), hasRotten: state.log.badRanges().length > 0 }
    this.flaws = flaws.filter(([has]) => has(found)).map(([, text]) => text)
  }

  /**
   * Takes the folder and opens what is in it, as a start of its node does. Rejects as that (`STORE_*`), and with `BROKER_REJECTED`
   * where the node could not go on alone, or does already.
   */
  static async open(options: BrokerOptions, parts: BrokerParts): Promise<SingleNodeRecovery> {
    const { storePathRootDir: path, nodeId: id } = options
    const owner = await DataFolder.ownerOf(parts.fileSystem ?? nodeFileSystem, path)
    if (owner === undefined) throw storeErrors.create('STORE_NOT_DATA_DIRECTORY', `no node has its data in ${path}`)
    if (options.role === 'slave') throw refusal('BROKER_REJECTED', whyNoSlave(owner.nodeId, options))
    const folder = await openFolder(options, parts)
    let state: NodeState | undefined
    try {
      const tables = untouchedTables()
      state = await openNodeState(folder, { options, parts, tables, ...noted(parts.log) })
      return new SingleNodeRecovery(id, state, await contentsOf(state, { id, appliedIndex: tables.standsAt }))
    } catch (error) {
      await state?.close()
      await folder.close()
      throw error
    }
  }

  /** The place behind its last entry. */
  get end(): LogPosition {
    return this.#state.log.end
  }

  /** Of the log. */
  get lackedBytes(): number {
    return this.lacks.reduce((sum, { offset, end }) => sum + end - offset, 0)
  }

  /** Whether nobody else votes, without more ado. */
  get isAlone(): boolean {
    return isOnlyVoter(this.membership, this.#id)
  }

  /** Who is out for good once its node goes on alone. */
  get others(): readonly string[] {
    return this.isAlone ? [] : membersOf(this.membership).filter((id) => id !== this.#id)
  }

  /** Durable when it resolves: from its next start on the node leads a group of one. */
  async goOnAlone(): Promise<void> {
    const { log, stableStore } = this.#state
    if (this.lacks.length > 0) await this.#giveUp()
    if (this.isAlone) return
    const hard = stableStore.load()
    await stableStore.save({ ...hard, filled: true, trusted: false, survivor: true })
    const { index, term } = log.end
    const next = { index: index + 1, term: Math.max(term, hard.term) + TERMS_AHEAD }
    log.appendMembership(next, encodeMembership(leftAlone(this.membership, this.#id)))
    await log.flush()
  }

  /** First the loss is noted, which the next leader tells: how many bytes they are. */
  async #giveUp(): Promise<void> {
    const { early, givenUp, log } = this.#state
    const { offset: logEnd, term } = log.end
    const owed: Early = early.value.term === 0 ? { term, all: true } : early.value
    const [offset, end] = owed.rotten ?? [logEnd, logEnd]
    await early.save({ ...owed, rotten: [offset, end + this.lackedBytes] })
    await givenUp.add(this.lacks)
  }

  async close(): Promise<void> {
    await this.#state.close()
    await this.#state.folder.close()
  }
}

/** Nothing is applied here: on the disk the tables stay as they are. */
function untouchedTables(): NodeStateDeps['tables'] {
  let standsAt = 0
  return {
    byName: new Map(),
    get standsAt() {
      return standsAt
    },
    loaded(index) {
      standsAt = index
    },
  }
}

/** What the disk says beside the answers to what it was asked. */
function noted(log: Log): Pick<NodeStateDeps, 'onDiskFull' | 'onRot' | 'fatal'> {
  return {
    onDiskFull(full) {
      if (full) log.warn({}, 'the disk is full: this waits until there is room')
    },
    onRot: ({ first, last }) => log.warn({ first, last }, 'entries have rotted'),
    fatal: (error) => log.error({}, error.message),
  }
}

type Contents = Pick<SingleNodeRecovery, 'membership' | 'lacks'>

/** What its log ends with, and lacks. Throws `BROKER_REJECTED` where there is nothing to go on with, or nothing to be done for it. */
async function contentsOf(
  { log, store, givenUp }: NodeState,
  { id, appliedIndex }: { readonly id: string; readonly appliedIndex: number },
): Promise<Contents> {
  const bytes = log.state().memberships.at(-1)?.bytes
  if (bytes === undefined)
    throw refusal('BROKER_REJECTED', `${id} never had the log of its group: there is nothing to go on with`)
  const membership = decodeMembership(bytes)
  const rotten = await rottenBehind(log, Math.min(appliedIndex, store.appliedIndex))
  const lacks = rotten.filter(
    ({ first, last }) => !givenUp.ranges.some((one) => one.first <= first && one.last >= last),
  )
  if (isOnlyVoter(membership, id) && lacks.length === 0)
    throw refusal('BROKER_REJECTED', `${id} is the only voter of its group already: start it`)
  return { membership, lacks }
}

/** What cannot be read of the entries behind `appliedIndex`: where a node without others comes to stand still. */
async function rottenBehind(log: NodeState['log'], appliedIndex: number): Promise<readonly BadRange[]> {
  const rotten: BadRange[] = []
  for (let next = Math.max(log.start.index, appliedIndex) + 1; next <= log.end.index; ) {
    try {
      next = present(await log.read(next, log.end.index, READ_BYTES), 'entries that are kept').last + 1
    } catch (error) {
      if (errorCode(error) !== 'STORE_CORRUPT') throw error
      const range = present(
        log.badRanges().find(({ first, last }) => next >= first && next <= last),
        'what has rotted is known',
      )
      rotten.push(range)
      next = range.last + 1
    }
  }
  return rotten
}

function whyNoSlave(id: string, { peers }: BrokerOptions): string {
  const places = peers.map((place) => `${id}-${formatAddress(place)}`).join(';')
  return (
    `its file makes ${id} a slave, and none ever leads: say there enableDLegerCommitLog=true, dLegerSelfId=${id} and ` +
    `dLegerPeers=${places}`
  )
}
