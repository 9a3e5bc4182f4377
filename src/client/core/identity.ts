/** The host and process identity used in client and message IDs. */
import { networkInterfaces } from 'node:os'
import { pid } from 'node:process'
import { systemRandom, type Random } from '../../lib/prng.ts'

export interface Identity {
  /** IPv4 address (4 bytes), embedded in message IDs. */
  readonly ip: Uint8Array
  readonly pid: number
  /** Returns the next client sequence number of this process. */
  readonly nextClient: () => number
}

/** Starts at a random value, because worker threads and containers can share an address and a PID. */
export function countingFrom(random: Random): () => number {
  let clients = random.integer(0, 0xffffffff)
  return () => {
    clients += 1
    return clients
  }
}

const nextClient = countingFrom(systemRandom)

export function machineIdentity(): Identity {
  return { ip: localIpv4(), pid, nextClient }
}

/**
 * Returns `ip@pid#n[@instance]`, unique per client object because queue allocation depends on it. `bornMs`
 * distinguishes processes that reuse a PID.
 */
export function newClientId(identity: Identity, bornMs: number, instance: string | undefined): string {
  const host = identity.ip.join('.')
  return `${host}@${identity.pid}#${bornMs.toString(36)}${identity.nextClient()}${instance === undefined ? '' : `@${instance}`}`
}

function localIpv4(): Uint8Array {
  for (const addresses of Object.values(networkInterfaces())) {
    for (const { family, internal, address } of addresses ?? []) {
      if (family === 'IPv4' && !internal) return Uint8Array.from(address.split('.'), Number)
    }
  }
  return Uint8Array.of(127, 0, 0, 1)
}
