/** Configuration and status of this node, and leadership and membership of its Raft group. */
import { errorMessage } from '../../lib/errors.ts'
import type { MemberChange } from '../../raft/membership/member-change.ts'
import { lastIds } from '../../raft/membership/removed-ids.ts'
import type { Handlers } from '../api/broker-api.ts'
import type { ResultOf, RequestOf } from '../api/operations.ts'
import type { MemberList } from '../group/members.ts'
import type { Slave } from '../group/slave-joins.ts'
import { brokerError } from '../common/errors.ts'
import type { BrokerIdentity } from '../common/identity.ts'
import type { LiveConfiguration } from '../config/live-configuration.ts'
import { type Mode, flushOf } from '../config/mode.ts'
import { NODE_ID, parseAddress, formatAddress } from '../config/options-values.ts'
import { type RuntimeTableDeps, type NodeRuntime, runtimeTable } from '../metrics/runtime-table.ts'

export interface NodeAdminDeps extends RuntimeTableDeps {
  readonly identity: BrokerIdentity
  readonly configuration: Pick<LiveConfiguration, 'text' | 'version' | 'update'>
  readonly nodeRuntime: () => Promise<NodeRuntime>
  /** Changes the group's durability mode; resolves once it is in effect. */
  readonly changeMode: (to: Partial<Mode>) => Promise<void>
  readonly deleteExpiredSegments: () => Promise<void>
  readonly metadataDigest: () => Promise<ResultOf<'getMetadataDigest'>>
  readonly transferLeadership: (to: string) => Promise<void>
  readonly acceptUntrustedVotes: (voters: readonly string[]) => void
  readonly members: { list(): MemberList; change(change: MemberChange): Promise<void> }
  readonly slaves: { join(slave: Slave): Promise<string> }
}

/** A master whose slaves have ephemeral disks may have removed tens of thousands of ids. */
const REMOVED_IDS_MAX = 1_000

export function nodeAdminHandlers(deps: NodeAdminDeps) {
  const { configuration, members } = deps
  /** Shared by concurrent requests, so that a flood of them costs no more than one. */
  let runtimeInfo: Promise<ResultOf<'getRuntimeInfo'>> | undefined

  return {
    getConfig: () => ({ text: configuration.text, version: configuration.version }),

    async updateConfig({ text }) {
      const { flushDiskType, raftReplication: replication, unsaved } = configuration.update(text)
      const flush = flushDiskType === undefined ? undefined : flushOf(flushDiskType)
      if (flush !== undefined || replication !== undefined)
        await deps.changeMode({ ...(flush && { flush }), ...(replication && { replication }) })
      return { saveError: unsaved }
    },

    getRuntimeInfo() {
      runtimeInfo ??= deps
        .nodeRuntime()
        .then((runtime) => [...runtimeTable(deps, runtime)])
        .finally(() => (runtimeInfo = undefined))
      return runtimeInfo
    },

    getStatistic({ name, key }) {
      const report = deps.stats.report(name, key)
      if (report === undefined) throw brokerError('BROKER_REJECTED', `The stats <${name}> <${key}> not exist`)
      return report
    },

    deleteExpiredSegments: () => deps.deleteExpiredSegments(),

    cleanUp: () => undefined,

    getMetadataDigest: () => deps.metadataDigest(),

    transferLeadership: ({ to }) =>
      deps.transferLeadership(to).catch((error: unknown) => {
        throw brokerError('BROKER_REJECTED', errorMessage(error))
      }),

    acceptUntrustedVotes: ({ voters }) => deps.acceptUntrustedVotes(voters),

    listMembers() {
      const list = members.list()
      return { broker: deps.identity.brokerName, ...list, removed: lastIds(list.removed, REMOVED_IDS_MAX) }
    },

    changeMembers: (request) => members.change(parseChange(request)),

    joinMaster: ({ id, clusterId, peerAddress }) =>
      deps.slaves.join({
        id: id === undefined ? id : checkedId(id),
        clusterId,
        peerAddress: checkedAddress(peerAddress),
      }),
  } satisfies Partial<Handlers>
}

function parseChange({ change: kind, id, peerAddress = '', by = '' }: RequestOf<'changeMembers'>): MemberChange {
  checkedId(id)
  if (kind === 'promote' || kind === 'remove') return { kind, id }
  if (kind === 'add' || kind === 'move') return { kind, id, peerAddress: checkedAddress(peerAddress) }
  if (kind === 'replace') return { kind, id, by: checkedId(by) }
  throw brokerError(
    'BROKER_INVALID_PARAMETER',
    `unknown membership change "${kind}": use add, move, promote, remove or replace`,
  )
}

function checkedId(id: string): string {
  if (!NODE_ID.test(id)) throw brokerError('BROKER_INVALID_PARAMETER', `invalid node id "${id}": use an id such as n3`)
  return id
}

function checkedAddress(text: string): string {
  const address = parseAddress(text)
  if (address === undefined) throw brokerError('BROKER_INVALID_PARAMETER', `invalid address "${text}": use host:port`)
  return formatAddress(address)
}
