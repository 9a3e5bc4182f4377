/**
 * Startup checks of broker addresses that require DNS or the network interfaces. Addresses that cannot work are
 * rejected. Addresses that work only with NAT or port mapping cause a warning, because the node cannot detect either.
 */
import { networkInterfaces } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { formatAddress } from '../broker/foundation/config/options-values.ts'
import type { BrokerConfiguration, BrokerOptions } from '../broker/foundation/config/options.ts'
import { canonicalIp, isDialable, isLoopback, isWildcard } from '../lib/hosts.ts'
import { invalidOptions } from '../lib/options.ts'
import { hostResolver } from '../net/host-resolver.ts'

export interface AddressDeps {
  /** Resolves a host name, IPv4 first as in Java. Empty if resolution fails. */
  resolve(name: string): Promise<readonly string[]>
  /** The addresses of this machine's interfaces. */
  interfaces(): readonly string[]
  sleep(ms: number): Promise<void>
}

export const systemAddresses: AddressDeps = {
  resolve: (name) =>
    new Promise((resolve) => {
      hostResolver.resolve(name, (found) => {
        resolve('message' in found ? [] : found.toSorted((a, b) => a.family - b.family).map(({ address }) => address))
      })
    }),
  interfaces: () => Object.values(networkInterfaces()).flatMap((list = []) => list.map(({ address }) => address)),
  sleep: (ms) => sleep(ms),
}

/** The DNS record of a new container may appear just after it starts. */
const RESOLVE_ATTEMPTS = 4
const RESOLVE_RETRY_MS = 1000

/**
 * `configuration` with `storeHostAddress` resolved and address warnings added.
 * @throws `OPTIONS_INVALID` if brokerIP1 does not resolve, or the node would not listen where it is dialled.
 */
export async function checkAddresses(
  configuration: BrokerConfiguration,
  deps = systemAddresses,
): Promise<BrokerConfiguration> {
  const { options, explicit: explicitKeys } = configuration
  const { brokerIP1, bindAddress, peerListen } = options
  const resolve = async (host: string): Promise<readonly string[]> => {
    const ip = canonicalIp(host)
    return ip === undefined ? deps.resolve(host) : [ip]
  }
  let advertised = await resolve(brokerIP1)
  for (let attempt = 1; advertised.length === 0 && attempt < RESOLVE_ATTEMPTS; attempt++) {
    await deps.sleep(RESOLVE_RETRY_MS)
    advertised = await resolve(brokerIP1)
  }
  const storeHostAddress = advertised.find(isDialable)
  if (storeHostAddress === undefined) {
    throw invalidOptions([
      `brokerIP1 is "${brokerIP1}", which does not resolve to a usable address here; message ids carry that address. ` +
        'Use an IP address, or add the name to DNS or the hosts file',
    ])
  }

  const interfaces = new Set(deps.interfaces().map(canonicalIp))
  const isLocal = (host: string): boolean => isLoopback(host) || interfaces.has(canonicalIp(host))
  /**
   * Whether connections to `dialled` cannot reach a listener on `listenHost`. A non-local address may be forwarded,
   * except to a loopback listener.
   */
  const isUnreachable = async (listenHost: string, dialled: readonly string[]): Promise<boolean> => {
    const [bound] = await resolve(listenHost)
    if (bound === undefined || bound === '::' || dialled.length === 0 || dialled.includes(bound)) return false
    if (isWildcard(bound)) return dialled.every((ip) => ip.includes(':') && isLocal(ip))
    return isLoopback(bound) || dialled.every(isLocal)
  }

  const problems: string[] = []
  const warnings = topologyWarnings(options, isLocal)
  if (!explicitKeys.has('raftAdvertisedPort') && (await isUnreachable(bindAddress, advertised))) {
    problems.push(
      `the advertised address is ${brokerIP1} (brokerIP1), but the node listens only on ${bindAddress} (bindAddress). ` +
        'Change one of them, or set raftAdvertisedPort if a proxy forwards the connections',
    )
  }
  const self = options.peers.find(({ id }) => id === options.nodeId)
  if (self !== undefined) {
    const isGroup = options.role === undefined
    const mismatch =
      `peers dial ${formatAddress(self)} (${isGroup ? 'dLegerPeers' : 'brokerIP2'}), ` +
      `but the node listens for them on ${formatAddress(peerListen)}`
    if (self.port !== peerListen.port || (await isUnreachable(peerListen.host, await resolve(self.host)))) {
      // A master works without slaves, and raftListen exists for forwarded ports.
      if (!isGroup || explicitKeys.has('raftListen')) {
        warnings.push(`${mismatch}: something must forward the connections`)
      } else problems.push(`${mismatch}. Change bindAddress, or set raftListen to the address for peers`)
    }
    const remote = options.dialPeers.find(({ host }) => canonicalIp(host) !== undefined && !isLocal(host))
    if (isLoopback(self.host) && remote !== undefined && !explicitKeys.has('raftPeerAddresses')) {
      problems.push(
        `dLegerPeers has this node at ${formatAddress(self)}, which ${remote.id} at ${remote.host} cannot reach. ` +
          'Use the same list on every node, with addresses that the other nodes can reach',
      )
    }
  }
  if (problems.length > 0) throw invalidOptions(problems)
  return {
    ...configuration,
    options: { ...options, storeHostAddress },
    warnings: [...configuration.warnings, ...warnings],
  }
}

function topologyWarnings(options: BrokerOptions, isLocal: (host: string) => boolean): string[] {
  const { brokerIP1, namesrvAddr, peers, nodeId } = options
  const warnings: string[] = []
  const remote = namesrvAddr.find(({ host }) => !isLocal(host))
  if (isLoopback(brokerIP1) && remote !== undefined) {
    warnings.push(
      `the loopback address ${brokerIP1} (brokerIP1) is advertised to name server ${formatAddress(remote)}: ` +
        'clients on other machines cannot connect',
    )
  }
  const self = peers.find(({ id }) => id === nodeId)
  const local = peers.find(({ host }) => isLocal(host))
  if (self !== undefined && local !== undefined && canonicalIp(self.host) !== undefined && !isLocal(self.host)) {
    warnings.push(
      `dLegerSelfId is ${nodeId}, but its address ${self.host} is not on this machine and the address of ${local.id} is: ` +
        'check dLegerSelfId and dLegerPeers',
    )
  }
  return warnings
}
