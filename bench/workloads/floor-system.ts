/** Starts the floor: the least that Node.js needs for stock sends and pulls with a sync on two of three nodes. */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { AdminConnection } from '../../src/client/index.ts'
import { freePorts } from '../../testkit/ports.ts'
import type { RunContext } from '../peers/contender.ts'
import type { RunningSystem } from './system.ts'
import { WRITES_IN_FLIGHT_MAX } from '../floor/replicas.ts'

export async function startFloor({ dir, children, environment }: RunContext, threads: number): Promise<RunningSystem> {
  const port = await freePorts(3)
  const start = async (own: number, ...ofLeader: number[]): Promise<ChildProcess> => {
    const args = [
      fileURLToPath(new URL('../floor/main.ts', import.meta.url)),
      join(dir, `${own}.log`),
      own,
      ...ofLeader,
    ]
    const child = children.start(process.execPath, args.map(String), {
      env: { ...process.env, ...environment, UV_THREADPOOL_SIZE: String(WRITES_IN_FLIGHT_MAX) },
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    await Promise.race([once(child.stdout ?? child, 'data'), once(child, 'exit')])
    if (child.exitCode !== null) throw new Error(`a node of the floor exited with code ${child.exitCode}`)
    return child
  }
  const followers = await Promise.all([start(port + 1), start(port + 2)])
  const nodes = [await start(port, threads, port + 1, port + 2), ...followers]
  const pids = nodes.flatMap(({ pid }) => pid ?? [])
  const address = `127.0.0.1:${port}`
  const admin = new AdminConnection({ namesrv: address })
  return {
    admin,
    brokers: ['broker-a'],
    pids,
    allPids: () => pids,
    leaderPids: () => Promise.resolve(pids.slice(0, 1)),
    endpoint: () => Promise.resolve({ address, proxyPids: [] }),
    // It does nothing without clients.
    suspend: () => {},
    resume: () => Promise.resolve(),
    output: () => '',
    async close() {
      admin.close()
      for (const node of nodes) node.kill('SIGKILL')
      await Promise.all(nodes.map((node) => children.stop(node)))
    },
  }
}
