/** The groups of the scenario `scaling`, with TLS and ACLs. They start once, and a measurement uses some of them. */
import { startNamesrvProcess } from '../../src/local-cluster/namesrv-process.ts'
import { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { distDir } from '../../testkit/paths.ts'
import { freePorts } from '../../testkit/ports.ts'
import { createApplicationUser } from './resources.ts'
import type { Point } from './rows.ts'
import type { System } from './system.ts'
import { ACCESS_CONTROL, connectToRaftmq, securedProperties } from '../security.ts'
import { checkIoThreads } from './systems.ts'

const NODES = 3
/** A thread with a small share of a core pauses as many times longer, for example to collect garbage. */
const SLOWED = { raftElectionTimeoutMinMs: '5000', raftElectionTimeoutMaxMs: '7000', brokerFastFailureEnable: 'false' }

export interface Cluster {
  at(point: Point): System
  close(): Promise<void>
}

interface Group {
  readonly ioThreads: number
  readonly processes: ProcessCluster
  readonly grpcPortOf: (id: string) => number
}

const pidsOf = (some: readonly Group[]): number[] =>
  some.flatMap(({ processes }) => processes.nodes.flatMap(({ pid }) => pid ?? []))

/** Points with the same number of I/O threads share their groups. */
export async function startCluster(dir: string, points: readonly Point[]): Promise<Cluster> {
  const threadCounts = [...Map.groupBy(points, ({ ioThreads }) => ioThreads)].flatMap(([ioThreads, some]) =>
    Array.from({ length: Math.max(...some.map((point) => point.groups)) }, () => ioThreads),
  )
  const secured = securedProperties(dir)
  const namesrv = await startNamesrvProcess(dir, Object.entries(secured), distDir)
  const address = `127.0.0.1:${namesrv.port}`
  const admin = connectToRaftmq(address, true)
  const groups: Group[] = []
  const close = async (): Promise<void> => {
    admin.close()
    await Promise.all([namesrv.close(), ...groups.map(({ processes }) => processes.kill())])
  }
  const firstGrpcPort = await freePorts(threadCounts.length * NODES)
  const startGroup = async (ioThreads: number, group: number): Promise<void> => {
    const grpcPortOf = (id: string): number => firstGrpcPort + group * NODES + Number(id.slice(1))
    const properties = (id: string): [string, string][] =>
      Object.entries({
        ...secured,
        ...ACCESS_CONTROL,
        ...SLOWED,
        enableProxy: 'true',
        grpcServerPort: String(grpcPortOf(id)),
        ioThreads: String(ioThreads),
      })
    const modes = { flush: 'sync', replication: 'sync', disk: 'plain' } as const
    const shared = { group, namesrv }
    const processes = await ProcessCluster.start({ nodes: NODES, dir, distDir, properties, shared, ...modes })
    groups.push({ ioThreads, processes, grpcPortOf })
    await checkIoThreads(processes, ioThreads)
  }
  try {
    for (const [group, ioThreads] of threadCounts.entries()) await startGroup(ioThreads, group)
    await createApplicationUser(admin)
  } catch (error) {
    await close()
    throw error
  }
  const at = (point: Point): System => {
    const used = groups.filter(({ ioThreads }) => ioThreads === point.ioThreads).slice(0, point.groups)
    const gateways = (): string[] =>
      used.flatMap(({ processes: { leader }, grpcPortOf }) => (leader ? `127.0.0.1:${grpcPortOf(leader.id)}` : []))
    return {
      admin,
      brokers: used.flatMap(({ processes }) => processes.nodes[0]?.plan.broker ?? []),
      pids: pidsOf(used),
      allPids: () => pidsOf(groups),
      leaderPids: () => Promise.resolve(used.flatMap(({ processes }) => processes.leader?.pid ?? [])),
      endpoint: (client) =>
        Promise.resolve({ address: client === 'grpc' ? gateways().join() : address, proxyPids: [] }),
    }
  }
  return { at, close }
}
