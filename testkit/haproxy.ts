/** Runs HAProxy with the configuration that the repository ships. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { checkout } from './paths.ts'

export const hasHaproxy = (): boolean => spawnSync('haproxy', ['-v']).status === 0

export interface HaproxyOptions {
  /** `host:port` to listen on. */
  readonly bind: string
  /** The client addresses of n0, n1 and n2. */
  readonly nodes: readonly string[]
  readonly healthPort: number
}

/** The process logs the state changes of the nodes to its standard error. */
export function startHaproxy({ bind, nodes, healthPort }: HaproxyOptions): ChildProcess {
  const addresses = Object.fromEntries(nodes.map((address, at) => [`RAFTMQ_N${at}`, address]))
  // The limit of the shipped file may exceed the descriptors that a test process gets.
  return spawn('haproxy', ['-db', '-n', '200', '-f', join(checkout, 'deploy/haproxy/haproxy.cfg')], {
    env: { ...process.env, ...addresses, RAFTMQ_BIND: bind, RAFTMQ_HEALTH_PORT: String(healthPort) },
    stdio: ['ignore', 'ignore', 'pipe'],
  })
}
