/** Tells a group without a leader from one whose leader this host cannot reach, and finds out why it cannot. */
import { type MemberRow, nodeContracts } from '../../domain/contracts/nodes.ts'
import { withoutBrackets } from '../../lib/hosts.ts'
import { RaftmqCode, RequestCode } from '../../remoting/codes.ts'
import type { RemotingCommand } from '../../remoting/command.ts'
import { resultOf } from '../core/broker-client.ts'
import { ClientCore } from '../core/client-core.ts'
import type { ResolvedClientOptions } from '../core/options.ts'
import { type BrokerGroup, leaderOf } from '../core/topic-route.ts'
import { readConfig } from './base/config-text.ts'
import type { UnreachableLeader } from './health-report.ts'
import { statusIn } from './base/node-statuses.ts'

const PROBE_TIMEOUT_MS = 2_000

/** Resolves to undefined if no response arrives. */
type Probe = (address: string, code: number) => Promise<RemotingCommand | undefined>

const hostOf = (address: string): string => address.slice(0, address.lastIndexOf(':'))

/** Undefined unless it is certain that `group` has a leader, and that it does not respond at its registered address. */
export async function unreachableLeaderOf(
  options: ResolvedClientOptions,
  group: BrokerGroup,
): Promise<UnreachableLeader | undefined> {
  const address = leaderOf(group)
  if (address === undefined) return undefined
  // The probes need new connections, because one that has lost a large packet delivers nothing after it.
  const core = new ClientCore({ options })
  const timeoutMs = Math.min(options.requestTimeoutMs, PROBE_TIMEOUT_MS)
  const probe: Probe = (to, code) => core.invoke(to, { code }, { timeoutMs }).catch(() => undefined)
  try {
    return await diagnose(probe, group, address, options.namesrv)
  } catch {
    // A response is malformed, so something other than a RaftMQ node has answered.
    return undefined
  } finally {
    core.close()
  }
}

async function diagnose(
  probe: Probe,
  group: BrokerGroup,
  address: string,
  nameServers: readonly string[],
): Promise<UnreachableLeader | undefined> {
  const addresses = [...new Set([address, ...group.addresses.values()])]
  const leaders = await Promise.all(addresses.map((one) => leaderVia(probe, one)))
  const leader = leaders.find((one) => one !== undefined)
  if (leader !== undefined) {
    const [config, ...statuses] = await Promise.all([
      probe(address, RequestCode.GET_BROKER_CONFIG),
      ...addresses.map((one) => probe(one, RequestCode.GET_BROKER_RUNTIME_INFO)),
    ])
    if (statuses.some((status) => nodeIdIn(status) === leader.id)) return undefined
    const isStatusMissing = statuses[0] === undefined
    if (leaders[0] !== undefined && isStatusMissing) {
      // The configuration is as large as the status. If it arrives, the node is only slow, as with a hung disk.
      return config === undefined ? { id: leader.id, address, cause: 'largePackets' } : undefined
    }
    if (!isStatusMissing && nodeIdIn(statuses[0]) === undefined) return undefined
  }
  const hosts = new Set([leader?.peerAddress ?? [], nameServers].flat().map(hostOf))
  hosts.delete(hostOf(address))
  const found = await Promise.all(Array.from(hosts, (host) => misadvertisedAt(probe, group, address, host)))
  return found.find((one) => one !== undefined) ?? (leader && { id: leader.id, address, cause: 'network' })
}

/** Only a leader lists the members, and the other nodes forward the request to it. The response fits in one packet. */
async function leaderVia(probe: Probe, address: string): Promise<MemberRow | undefined> {
  const response = await probe(address, RaftmqCode.GET_MEMBERS)
  if (response?.code !== 0) return undefined
  return resultOf(nodeContracts.listMembers, response).members.find(({ isLeader }) => isLeader)
}

const nodeIdIn = (status: RemotingCommand | undefined): string | undefined =>
  status?.code === 0 ? statusIn(status).nodeId || undefined : undefined

/** Whether the node that advertises `address` responds at the same port of `host` instead. */
async function misadvertisedAt(
  probe: Probe,
  { brokerName }: BrokerGroup,
  address: string,
  host: string,
): Promise<UnreachableLeader | undefined> {
  const respondsAt = `${host}${address.slice(hostOf(address).length)}`
  const [response, leader] = await Promise.all([
    probe(respondsAt, RequestCode.GET_BROKER_CONFIG),
    leaderVia(probe, respondsAt),
  ])
  if (response?.code !== 0 || leader === undefined) return undefined
  const config = readConfig(response.body)
  const isSame = config.get('brokerName') === brokerName && config.get('brokerIP1') === withoutBrackets(hostOf(address))
  return isSame ? { id: leader.id, address, cause: 'brokerIP1', respondsAt } : undefined
}
