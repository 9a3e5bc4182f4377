/** Finds name servers through DNS or an HTTP address server (RocketMQ BrokerOuterAPI, DefaultTopAddressing). */
import type { IncomingMessage } from 'node:http'
import { getBuiltinModule } from 'node:process'
import { type Address, formatAddress, parseAddresses } from '../broker/foundation/config/options-values.ts'
import type { discoveryOptions } from '../broker/foundation/config/options-discovery.ts'
import type { Clock } from '../lib/clock.ts'
import { errorMessage } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import type { OptionValues } from '../lib/options.ts'
import { hostResolver } from '../net/host-resolver.ts'
import type { AddressDeps } from './broker-addresses.ts'

export type DiscoveryOptions = OptionValues<typeof discoveryOptions> & { readonly namesrvAddr: readonly Address[] }

export interface DiscoveryDeps {
  readonly resolve: AddressDeps['resolve']
  readonly clock: Pick<Clock, 'after'>
  readonly log: Log
}

const ADDRESS_SERVER_PORT = 8080
const REQUEST_TIMEOUT_MS = 3_000
const REDIRECTS_MAX = 5
const RESPONSE_BYTES_MAX = 4_096

/**
 * Resolves after the first query with a function that returns the current name servers, or with undefined if they are
 * fixed. Queries repeat until the process exits. A failed query is logged and keeps the previous result. Passing a
 * changed `namesrvAddr` to the function starts a query at once.
 */
export async function discoverNamesrvs(
  options: DiscoveryOptions,
  { resolve, clock, log }: DiscoveryDeps,
): Promise<((listed?: readonly Address[]) => readonly string[]) | undefined> {
  let { namesrvAddr } = options
  if (!(namesrvAddr.length > 0 ? options.fetchNameSrvAddrByDnsLookup : options.fetchNamesrvAddrByAddressServer)) {
    return undefined
  }
  const resolved = new WeakMap<Address, readonly Address[]>()
  const lookUp = async (listed: Address): Promise<readonly Address[]> => {
    const ips = options.fetchNameSrvAddrByDnsLookup ? await resolve(listed.host) : []
    // A server that has addresses of both families is still one name server.
    const hosts = ips.filter((ip) => ip.includes(':') === ips[0]?.includes(':'))
    if (hosts.length > 0) {
      resolved.set(
        listed,
        hosts.map((host) => ({ host, port: listed.port })),
      )
    }
    return resolved.get(listed) ?? [listed]
  }
  let namesrvs: readonly string[] = []
  let lastFailure = ''
  const query = async (): Promise<void> => {
    const listed = namesrvAddr
    try {
      const found = listed.length > 0 ? (await Promise.all(listed.map(lookUp))).flat() : await fetchNamesrvs(options)
      if (listed !== namesrvAddr) return
      const current = [...new Set(found.map(formatAddress))].sort()
      if (current.join() !== namesrvs.join()) log.info({ namesrvs: current }, 'found name servers')
      namesrvs = current
      lastFailure = ''
    } catch (error) {
      const reason = errorMessage(error instanceof Error ? (error.cause ?? error) : error)
      if (reason !== lastFailure) log.warn({ url: urlOf(options), reason }, 'the address server lists no name servers')
      lastFailure = reason
    }
  }
  const refresh = async (): Promise<void> => {
    await query()
    clock.after(options.fetchNamesrvAddrInterval, () => void refresh())
  }
  await refresh()
  return (listed = namesrvAddr) => {
    if (listed !== namesrvAddr) {
      namesrvAddr = listed
      void query()
    }
    return namesrvs
  }
}

function urlOf({ rmqAddressServerDomain: server, rmqAddressServerSubGroup: subgroup }: DiscoveryOptions): string {
  return `http://${formatAddress({ host: server.host, port: server.port ?? ADDRESS_SERVER_PORT })}/rocketmq/${subgroup}`
}

/** Unlike `fetch`, this uses the last known address, and its timeout does not include the lookup. */
async function get(url: URL, redirectsMax = REDIRECTS_MAX): Promise<IncomingMessage> {
  await new Promise((resolve) => hostResolver.resolve(url.hostname.replaceAll(/[[\]]/g, ''), resolve))
  const client = url.protocol === 'https:' ? getBuiltinModule('node:https') : getBuiltinModule('node:http')
  const options = { agent: false, lookup: hostResolver.lookup, signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) }
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    client.get(url, options, resolve).on('error', reject)
  })
  const { location } = response.headers
  if (response.statusCode === 200 || location === undefined || redirectsMax === 0) return response
  response.destroy()
  return get(new URL(location, url), redirectsMax - 1)
}

async function fetchNamesrvs(options: DiscoveryOptions): Promise<readonly Address[]> {
  const body = await get(new URL(urlOf(options)))
  const status = body.statusCode
  let text = ''
  for await (const chunk of body) {
    text += Buffer.from(chunk).toString('latin1')
    if (text.length > RESPONSE_BYTES_MAX) throw new Error(`the response exceeds ${RESPONSE_BYTES_MAX} bytes`)
  }
  if (status !== 200) throw new Error(`the response has status ${status}`)
  const [firstLine = ''] = text.trim().split(/[\r\n]/)
  const namesrvs = parseAddresses(firstLine)
  if (namesrvs === undefined) throw new Error('the response must be semicolon-separated host:port addresses')
  return namesrvs
}
