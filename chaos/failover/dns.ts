/** Two DNS servers for the private network, which the system's own resolver queries with its default timeouts. */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { shell, SUBNET } from './hosts.ts'

const SERVERS = [`${SUBNET}.2`, `${SUBNET}.3`]
const HEADER_BYTES = 12
const TYPE_A = 1

export interface Query {
  /** 0 for the first server in resolv.conf. */
  readonly server: number
  /** The address of the host that asks. */
  readonly from: string
  readonly name: string
}

export interface Dns {
  /** Selects the queries that get no response. */
  ignores: (query: Query) => boolean
}

/** `records` maps names to IPv4 addresses. Replaces resolv.conf in the mount namespace of this process. */
export async function startDns(dir: string, records: ReadonlyMap<string, string>): Promise<Dns> {
  const dns: Dns = { ignores: () => false }
  for (const [server, address] of SERVERS.entries()) {
    await shell(`ip addr add ${address}/24 dev eth0`)
    const socket = createSocket('udp4', (query, sender) => {
      const { name, response } = answer(query, records)
      if (!dns.ignores({ server, from: sender.address, name })) socket.send(response, sender.port, sender.address)
    })
    await once(socket.bind(53, address), 'listening')
  }
  const file = join(dir, 'resolv.conf')
  writeFileSync(file, [...SERVERS.map((address) => `nameserver ${address}`), 'search .', ''].join('\n'))
  await shell(`mount --bind '${file}' /etc/resolv.conf`)
  return dns
}

/** RFC 1035, section 4.1. */
function answer(query: Buffer, records: ReadonlyMap<string, string>): { name: string; response: Buffer } {
  const labels: string[] = []
  let at = HEADER_BYTES
  for (let length = query.readUInt8(at++); length > 0; length = query.readUInt8(at++)) {
    labels.push(query.toString('latin1', at, at + length))
    at += length
  }
  const name = labels.join('.')
  const address = query.readUInt16BE(at) === TYPE_A ? records.get(name) : undefined
  const flags = [0x85, records.has(name) ? 0x80 : 0x83]
  const counts = [0, 1, 0, address === undefined ? 0 : 1, 0, 0, 0, 0]
  // A pointer to the name in the question, the type, the class, a TTL of zero and the length of the address.
  const prefix = [0xc0, HEADER_BYTES, 0, TYPE_A, 0, 1, 0, 0, 0, 0, 0, 4]
  const record = address === undefined ? [] : [...prefix, ...address.split('.').map(Number)]
  const question = query.subarray(HEADER_BYTES, at + 4)
  return { name, response: Buffer.from([...query.subarray(0, 2), ...flags, ...counts, ...question, ...record]) }
}
