/**
 * Hosts as network namespaces on a bridge. This process must already be in a private one, which it shares with the
 * clients.
 */
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { promisify } from 'node:util'

export const SUBNET = '10.77.0'
export const CLIENT_HOST = `${SUBNET}.1`
export const CLIENT_LINK = 'host1'
/** The namespaces are private, so the ports are free. */
export const PORT = {
  broker: 10_911,
  health: 10_914,
  peer: 40_911,
  proxy: 8_080,
  grpc: 8_081,
  namesrv: 9_876,
  mqtt: 1_883,
  amqp: 5_672,
  metrics: 5_557,
} as const

export function canCreateHosts(): boolean {
  const probe = 'ip link add br0 type bridge && ip link add host0 type veth peer name eth0 && nsenter -V && ss -V'
  return spawnSync('unshare', ['--net', '--pid', '--fork', '--mount-proc', 'sh', '-c', probe]).status === 0
}

export async function shell(script: string, prefix: readonly string[] = []): Promise<string> {
  const [command, ...args] = [...prefix, 'sh', '-ec', script]
  return (await promisify(execFile)(command, args)).stdout
}

/** Keeps a process from opening files and sockets. Returns a function that restores its limit. */
export async function exhaustDescriptors(pid: number | undefined): Promise<() => Promise<unknown>> {
  const limit = await shell(`prlimit --pid ${pid} --nofile --output SOFT --noheadings`)
  // What is open stays open, but every free descriptor is above the limit.
  await shell(`prlimit --pid ${pid} --nofile=16:`)
  return () => shell(`prlimit --pid ${pid} --nofile=${limit.trim()}:`)
}

/**
 * This host joins the bridge through a link like any other, so that faults can apply to it. Only that link answers ARP.
 */
export const createBridge = (): Promise<unknown> =>
  shell(`
    ip link set lo up; ip link add br0 type bridge; ip link set br0 arp off up
    ip link add ${CLIENT_LINK} type veth peer name eth0; ip link set ${CLIENT_LINK} master br0 up
    ip addr add ${CLIENT_HOST}/24 dev eth0; ip link set eth0 up`)

/** The remote addresses of the established connections to `port`, as seen from the namespace that `prefix` enters. */
export async function peersOnPort(port: number, prefix: readonly string[] = []): Promise<readonly string[]> {
  const table = await shell(`ss -Htn state established '( dport = :${port} )'`, prefix)
  return Array.from(table.matchAll(/([\d.]+)\]?:\d+\s*$/gm), ([, address = '']) => address)
}

export class Host {
  readonly address: string
  /** A command prefix that runs a program on this host, in the same process. */
  readonly prefix: readonly string[]
  /** Its port on the bridge. */
  readonly link: string

  private constructor(number: number, holder: ChildProcess) {
    this.address = `${SUBNET}.${number}`
    this.prefix = ['nsenter', '-t', String(holder.pid), '-n']
    this.link = `host${number}`
  }

  /** The namespace lives until this process exits. */
  static async create(number: number): Promise<Host> {
    const holder = spawn('unshare', ['-n', 'sh', '-c', 'echo; exec cat'], { stdio: ['pipe', 'pipe', 'inherit'] })
    await once(holder.stdout, 'data')
    const host = new Host(number, holder)
    await shell(
      `ip link add ${host.link} type veth peer name eth0 netns ${holder.pid}; ip link set ${host.link} master br0 up`,
    )
    await shell(`ip link set lo up; ip addr add ${host.address}/24 dev eth0; ip link set eth0 up`, host.prefix)
    return host
  }

  /** Drops all packets in both directions. The link stays up, so neither side gets an error. */
  async unplug(): Promise<void> {
    await shell(`ip link set ${this.link} nomaster`)
  }

  async plug(): Promise<void> {
    await shell(`ip link set ${this.link} master br0`)
  }
}
