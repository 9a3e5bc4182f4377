/** RaftMQ as the system under test: `raftmq up` with leader kills, leadership transfers and rolling restarts. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseJson } from '../../../testkit/json.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { raftmqUp, runRaftmq, type NodeStatus, type UpCluster, type UpNode } from '../../../testkit/raftmq-up.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { until } from './scenario.ts'
import type { Target } from './target.ts'
import { TOLERATE_STALLS_LINES } from '../../support/tolerate-stalls.ts'

export { raftmqProgram } from '../../../testkit/raftmq-up.ts'

const GET_ROUTEINFO_BY_TOPIC = 105
const RESTART_TIMEOUT_MS = 120_000
/** Stock clients refresh routes every 30 s and send to the old leader until then. */
const ROUTE_REFRESH_MS = 32_000

/** The leader as the name server knows it: broker ID 0 in the route. */
export async function leaderAddress(namesrv: string): Promise<string> {
  const { body } = await sendRaw(namesrv, GET_ROUTEINFO_BY_TOPIC, {
    topic: 'TBW102',
    acceptStandardJsonOnly: 'true',
    raftmqNodeAddrs: 'true',
  })
  const route = parseJson<{ brokerDatas: { brokerAddrs: Record<string, string> }[] }>(body.toString())
  const address = route.brokerDatas[0]?.brokerAddrs['0']
  if (address === undefined) throw new Error('the route has no leader')
  return address
}

export interface RaftmqOptions {
  /** Fills every node's log to this size first. */
  readonly fillBytes?: number
  /** Additional lines of every node's `broker.properties`. */
  readonly settings?: readonly string[]
}

export async function startRaftmq({ fillBytes = 0, settings = [] }: RaftmqOptions = {}): Promise<Target> {
  const dir = temporaryDirectory('interop')
  let cluster: UpCluster | undefined
  const close = async (): Promise<void> => {
    await cluster?.stop()
    rmSync(dir, { recursive: true, force: true })
  }
  try {
    cluster = await raftmqUp({ dir, settings: [...TOLERATE_STALLS_LINES, ...settings] })
    if (fillBytes > 0) await fill(cluster, fillBytes)
    return { ...targetOf(cluster), clusterSecretFile: join(dir, 'cluster.secret'), close }
  } catch (error) {
    await close()
    throw error
  }
}

function targetOf(cluster: UpCluster): Omit<Target, 'close' | 'clusterSecretFile'> {
  const { namesrv, nodes } = cluster
  const transferTo = async (node: UpNode | undefined): Promise<void> => {
    if (node === undefined) throw new Error('the group has no follower')
    await runRaftmq(['member', 'transfer-leader', '-n', namesrv, '--broker', node.broker, '--to-node', node.id])
  }
  let transfers = 0
  return {
    name: 'raftmq',
    namesrv,
    grpc: cluster.grpc,
    cluster: 'DefaultCluster',
    brokers: [...new Set(nodes.map(({ broker }) => broker))],
    nodes: nodes.length,
    output: () => cluster.stderr(),
    async moveLeader() {
      const leader = await leaderAddress(namesrv)
      await transferTo(nodes.filter(({ address }) => address !== leader)[transfers++ % (nodes.length - 1)])
    },
    async restartAll() {
      const leader = await leaderAddress(namesrv)
      const followers = nodes.filter(({ address }) => address !== leader)
      for (const { address } of followers) await restart(cluster, address)
      await transferTo(followers[0])
      await sleep(ROUTE_REFRESH_MS)
      await restart(cluster, leader)
    },
    async killLeader() {
      const pid = await healthyLeaderPid(cluster)
      process.kill(pid, 'SIGKILL')
    },
  }
}

/** Waits until the group has recovered from earlier kills, so that it survives the next one. */
async function healthyLeaderPid(cluster: UpCluster): Promise<number> {
  let nodes: readonly NodeStatus[] = []
  const leaders = (): NodeStatus[] => nodes.filter(({ role }) => role === 'leader')
  const isHealthy = async (): Promise<boolean> => {
    nodes = await cluster.status().catch(() => [])
    // A secured cluster rejects `status` without credentials. Its scenarios kill only one leader.
    if (nodes.some(({ role }) => role === 'rejected')) {
      const leader = await leaderAddress(cluster.namesrv)
      nodes = cluster.nodes.map((node) => ({
        ...node,
        role: node.address === leader ? 'leader' : 'follower',
        bytesOnDisk: null,
      }))
    }
    return leaders().length === 1 && nodes.filter(({ pid }) => typeof pid === 'number').length === cluster.nodes.length
  }
  await until('a leader and all its followers', isHealthy, () => nodes)
  return leaders()[0]?.pid ?? Number.NaN
}

async function pidOf(cluster: UpCluster, address: string): Promise<number> {
  const nodes = await cluster.status()
  const pid = nodes.find((node) => node.address === address)?.pid
  if (typeof pid !== 'number') throw new Error(`raftmq status has no pid for ${address}: ${JSON.stringify(nodes)}`)
  return pid
}

/** Stops a node and waits until the supervisor has restarted it and the group has a leader. */
async function restart(cluster: UpCluster, address: string): Promise<void> {
  const oldPid = await pidOf(cluster, address)
  process.kill(oldPid, 'SIGTERM')
  for (const deadlineMs = Date.now() + RESTART_TIMEOUT_MS; Date.now() < deadlineMs; await sleep(100)) {
    const nodes = await cluster.status().catch(() => [])
    const isHealthy = nodes.every(({ pid }) => typeof pid === 'number') && nodes.some(({ role }) => role === 'leader')
    if (isHealthy && nodes.some((node) => node.address === address && node.pid !== oldPid)) return
  }
  throw new Error(`${address} did not restart within ${RESTART_TIMEOUT_MS} ms`)
}

async function fill(cluster: UpCluster, bytes: number): Promise<void> {
  const load = ['-t', 'Filling', '--size', '16384', '--in-flight', '256', '--seconds', '5']
  for (;;) {
    const smallest = Math.min(...(await cluster.status()).map(({ bytesOnDisk }) => bytesOnDisk ?? 0))
    console.log(`${(smallest / 1e9).toFixed(1)} GB on every disk`)
    if (smallest >= bytes) return
    await runRaftmq(['bench', 'send', '-n', cluster.namesrv, ...load])
  }
}
