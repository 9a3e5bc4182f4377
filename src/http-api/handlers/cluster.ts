import { brokerOptionSubjects, brokerOptionTable } from '../../broker/foundation/config/options-table.ts'
import { BrokerStats } from '../../client/admin/brokers/broker-stats.ts'
import { setGroupMode } from '../../client/admin/group-modes.ts'
import type { GroupChange } from '../../client/admin/brokers/member-admin.ts'
import { Usage } from '../../client/admin/access/usage.ts'
import { keyMappingWarning } from '../../client/admin/topics/key-mapping.ts'
import { resultOf, succeeded } from '../../client/core/broker-client.ts'
import { nodeContracts } from '../../domain/contracts/nodes.ts'
import { retentionContracts } from '../../domain/contracts/retention.ts'
import { type Option, unitOf } from '../../lib/options.ts'
import { RaftmqCode } from '../../remoting/codes.ts'
import type { ParsedInput } from '../api/routes.ts'
import { ConfigEntry } from '../api/schemas.ts'
import { consoleError } from '../core/errors.ts'
import { detail, type Handlers, requireConfirmation, sum } from './context.ts'

export const brokerOptions: ReadonlyMap<string, Option<unknown>> = new Map(Object.entries(brokerOptionTable))

/** Below the idle timeout of common reverse proxies. The change is idempotent, so it can be repeated. */
const CATCH_UP_TIMEOUT_MS = 30_000

/** The leader visits every topic. */
const REPORT_TIMEOUT_MS = 30_000

export const clusterHandlers = {
  async getCluster(_, { client, monitor }) {
    await monitor.authorize(client)
    return monitor.cluster()
  },

  async getSeries({ sinceMs }, { client, monitor }) {
    await monitor.authorize(client)
    return { items: monitor.series(sinceMs) }
  },

  async listEvents(_, { client, monitor }) {
    await monitor.authorize(client)
    return { items: monitor.events }
  },

  async listProducers(_, { client }) {
    const producers = await new BrokerStats(client.connection).producers()
    return { items: producers.map(({ brokerName, ...producer }) => ({ broker: brokerName, ...producer })) }
  },

  async listConnections({ search }, context) {
    const { client, monitor } = context
    await monitor.authorize(client)
    const read = async (node: string) => {
      const response = await client.connection.invoke(node, { code: RaftmqCode.LIST_CONNECTIONS, header: { search } })
      const { connections, total } = resultOf(nodeContracts.listConnections, succeeded(response))
      return { items: connections.map((connection) => ({ node, ...connection })), total }
    }
    const nodes = (await client.connection.brokers()).flatMap(({ addresses }) => [...new Set(addresses.values())])
    const pages = (await Promise.all(nodes.map((node) => detail(context, read(node))))).flatMap((page) => page ?? [])
    return { items: pages.flatMap(({ items }) => items), total: sum(pages.map(({ total }) => total)) }
  },

  async transferLeader(transfer, { client }) {
    await client.admin.transferLeader(transfer)
  },

  async setMode({ broker, ...mode }, { client }) {
    if (Object.keys(mode).length === 0) throw consoleError('CONSOLE_BAD_REQUEST', 'give flush, replication or both')
    await setGroupMode(client.admin, broker, mode)
  },

  getMembers: ({ broker }, { client }) => client.admin.members(broker),

  async changeMembers(input, { client }) {
    await client.admin.changeMembers(input.broker, changeOf(input), CATCH_UP_TIMEOUT_MS)
  },

  async getUsage({ broker }, { client }) {
    return { items: await new Usage(client.connection).budgets(3, { broker }) }
  },

  getRetention: ({ broker }, { client }) =>
    client.connection.call(broker, retentionContracts.getRetentionReport, {}, { timeoutMs: REPORT_TIMEOUT_MS }),

  async getConfig({ broker }, { client }) {
    const config = await new BrokerStats(client.connection).config(broker)
    const described = ConfigEntry.shape.subject.options.flatMap((subject) => {
      const keys =
        subject === 'other'
          ? [...config.keys()].filter((key) => !brokerOptions.has(key)).sort()
          : Object.keys(brokerOptionSubjects[subject])
      return keys.flatMap((key) => (config.has(key) ? configEntry(key, config.get(key) ?? '', subject) : []))
    })
    return { items: described }
  },

  async updateConfig({ broker, settings, confirm }, { client }) {
    if (Object.hasOwn(settings, 'brokerPermission')) {
      requireConfirmation([keyMappingWarning(`this changes which queues of ${broker} are writable`)], confirm)
    }
    await client.admin.updateConfig(broker, settings)
  },
} satisfies Partial<Handlers>

function configEntry(key: string, value: string, subject: ConfigEntry['subject']): ConfigEntry {
  const option = brokerOptions.get(key)
  const { defaultDoc = '' } = option ?? {}
  const isFixed = option !== undefined && /^$|^not set$|^none$/.test(defaultDoc)
  const fallback = isFixed ? option.toText(option.default) : null
  return {
    key,
    value,
    editable: option?.isLive === true,
    doc: option?.doc ?? null,
    subject,
    unit: (option && unitOf(key, option)) ?? null,
    default: fallback,
    isChanged: fallback !== null && value !== fallback,
  }
}

function changeOf({ change, id, peerAddress, by }: ParsedInput<'changeMembers'>): GroupChange {
  if (change === 'promote' || change === 'remove') return { change, id }
  if (change === 'replace' && by !== undefined) return { change, id, by }
  if (change !== 'replace' && peerAddress !== undefined) return { change, id, peerAddress }
  throw consoleError('CONSOLE_BAD_REQUEST', `${change} requires ${change === 'replace' ? 'by' : 'peerAddress'}`)
}
