/** Asks the name servers and broker nodes of a cluster which certificates they have loaded. */
import { Admin } from '../../client/admin/admin.ts'
import { AdminConnection } from '../../client/admin/base/connection.ts'
import { NameServers } from '../../client/admin/base/name-servers.ts'
import { type NodeWithStatus, readNodes } from '../../client/admin/base/node-statuses.ts'
import type { ClientOptions } from '../../client/core/options.ts'
import { errorMessage } from '../../lib/errors.ts'
import { hasStatus } from '../../net/status/group-view.ts'
import type { TlsStatus } from '../../net/tls/status.ts'

export interface ServerTls {
  readonly name: string
  /** Undefined if the server has no certificate files, or is not a RaftMQ server. */
  readonly status?: TlsStatus | undefined
  /** Why the server could not be queried. */
  readonly error?: string | undefined
}

export function nodeTls({ brokerName, address, status, error }: NodeWithStatus): ServerTls {
  const name = [brokerName, status?.nodeId, `(${address})`].filter(Boolean).join(' ')
  return { name, status: status?.tls, error }
}

/** Includes, with an error, the members that should be running but are not registered. */
export async function queryServers(options: ClientOptions): Promise<ServerTls[]> {
  using connection = new AdminConnection(options)
  const namesrvs = await Promise.all(connection.options.namesrv.map((namesrv) => queryNamesrv(options, namesrv)))
  if (namesrvs.every(({ error }) => error !== undefined)) return namesrvs
  const admin = new Admin(connection)
  const [nodes, clusters] = await Promise.all([readNodes(admin), admin.describeClusters()])
  if (nodes.length === 0) return [...namesrvs, { name: 'the brokers', error: 'none is registered' }]
  const reported = nodes.filter(hasStatus)
  const responding = new Set(reported.map(({ brokerName, status }) => `${brokerName} ${status.nodeId}`))
  const groups = clusters.flatMap((cluster) => cluster.groups).filter(({ state }) => state !== 'removed')
  const members = new Set([
    ...reported.flatMap(({ brokerName, status }) =>
      [...status.voters, ...status.learners].map((id) => `${brokerName} ${id}`),
    ),
    ...groups.flatMap((group) => group.members.map(({ id }) => `${group.name} ${id}`)),
  ])
  // The brokers depend on all of their name servers, including those that the operator has not listed.
  const unlisted = new Set(clusters.flatMap(({ nameServers }) => nameServers))
  for (const address of connection.options.namesrv) unlisted.delete(address)
  namesrvs.push(...(await Promise.all([...unlisted].map((namesrv) => queryNamesrv(options, namesrv)))))
  const missing = [...members].filter((name) => !responding.has(name))
  return [...namesrvs, ...nodes.map(nodeTls), ...missing.map((name) => ({ name, error: 'it does not respond' }))]
}

async function queryNamesrv(options: ClientOptions, namesrv: string): Promise<ServerTls> {
  using connection = new AdminConnection({ ...options, namesrv })
  const name = `name server ${namesrv}`
  try {
    return { name, status: (await new NameServers(connection).report()).tls }
  } catch (error) {
    return { name, error: errorMessage(error) }
  }
}
