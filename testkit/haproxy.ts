/** Runs HAProxy with the configuration that the repository ships. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { checkout } from './paths.ts'

const FILE = join(checkout, 'deploy/haproxy/haproxy.cfg')

/** The ports on which the file listens unless `bind` replaces them. */
export function shippedPorts(): readonly number[] {
  const [, bind = ''] = /presetenv RAFTMQ_BIND (\S+)/.exec(readFileSync(FILE, 'utf8')) ?? []
  return bind.split(',').map((address) => Number(address.split(':')[1]))
}

export const hasHaproxy = (): boolean => spawnSync('haproxy', ['-v']).status === 0

export interface HaproxyOptions {
  /** Comma-separated `host:port` addresses to listen on. */
  readonly bind: string
  /** The hosts or client addresses of n0, n1 and n2. */
  readonly nodes: readonly string[]
  readonly healthPort: number
  /** A free loopback port, on which HAProxy checks itself. */
  readonly statusPort: number
}

/** The command line, and the environment variables that replace the addresses in the file. */
export function haproxyCommand({ bind, nodes, healthPort, statusPort }: HaproxyOptions) {
  const addresses = Object.fromEntries(nodes.map((address, at) => [`RAFTMQ_N${at}`, address]))
  return {
    command: ['haproxy', '-db', '-f', FILE],
    env: {
      ...addresses,
      RAFTMQ_BIND: bind,
      RAFTMQ_HEALTH_PORT: String(healthPort),
      RAFTMQ_STATUS_PORT: String(statusPort),
    },
  }
}

export function startHaproxy(options: HaproxyOptions): ChildProcess {
  const { command, env } = haproxyCommand(options)
  return spawn('haproxy', command.slice(1), { env: { ...process.env, ...env }, stdio: 'ignore' })
}
