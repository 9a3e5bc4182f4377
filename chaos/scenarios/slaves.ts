/** Scenarios of a master and a slave, checked against the guarantees in docs/concepts/durability.md. */
import { readNodes } from '../../src/client/admin/base/node-statuses.ts'
import { Admin } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { writeNodeProperties } from '../../src/local-cluster/cluster-directory.ts'
import { HOST, type NodePlan } from '../../src/local-cluster/cluster-plan.ts'
import { NodeProcess } from '../../src/local-cluster/node-process.ts'
import { DataDirectory, nodeFileSystem } from '../../src/store/index.ts'
import { distDir } from '../../testkit/paths.ts'
import { until } from '../consumer-round.ts'
import { destroy, type OwnGroup, raftmq, storeOf, WITHOUT_PLAIN_TRAFFIC, withOwnGroup } from '../own-group.ts'
import { outageMs, type Scenario } from '../scenario.ts'
import { kill } from './processes.ts'

type Role = 'SYNC_MASTER' | 'ASYNC_MASTER'

const ACKS = 25
const mode = { flush: 'sync', replication: 'sync' } as const

/** The first node is the master. */
function propertiesOf(role: Role, id: string, plans: readonly NodePlan[]): [string, string][] {
  const at = plans.findIndex((plan) => plan.id === id)
  return Object.entries({
    enableDLegerCommitLog: 'false',
    brokerId: String(at),
    brokerRole: at === 0 ? role : 'SLAVE',
    haListenPort: String(plans[at]?.ports.peer),
    slaveTimeout: '300',
  })
}

async function haveSameCommitIndex(namesrv: string): Promise<boolean> {
  const admin = new Admin({ namesrv })
  const nodes = await readNodes(admin).finally(() => admin.close())
  const [first, second] = nodes.map(({ status }) => status?.commitIndex)
  return first !== undefined && first === second
}

async function loseMaster(group: OwnGroup, role: Role): Promise<void> {
  const { cluster, load, note, acknowledged } = group
  const master = present(cluster.nodes[0], 'the master')
  const slave = present(cluster.nodes[1], 'the slave')
  const untilConfirmed = async (): Promise<void> => {
    await cluster.waitUntilServing()
    const sinceMs = systemClock.nowMs()
    await until('a send returns SEND_OK', () => load.lastConfirmedMs > sinceMs)
    await acknowledged(ACKS)
  }

  await load.start()
  await untilConfirmed()
  note('the master loses power')
  await master.kill()
  master.start()
  await untilConfirmed()
  note("the slave's disk is lost")
  await destroy([slave])
  const goneMs = systemClock.nowMs()
  await acknowledged(ACKS)
  if (load.lastConfirmedMs > goneMs !== (role === 'ASYNC_MASTER')) {
    throw new Error(`without its slave, the ${role} ${role === 'SYNC_MASTER' ? 'returned' : 'never returned'} SEND_OK`)
  }
  slave.start()
  await untilConfirmed()
  await load.stop()
  // The master has kept what it acknowledged with any status.
  await group.recover({ acknowledgedBeforeMs: Infinity }, () => Promise.resolve())

  const copiedMs = systemClock.nowMs()
  note('a new consumer reads while the master is down')
  await until('the slave has caught up', () => haveSameCommitIndex(cluster.namesrv))
  await master.kill()
  await load.expectServed()
  if (cluster.leader !== undefined) throw new Error('the slave was promoted')
  master.start()
  await cluster.waitUntilServing()
  await load.start()
  await untilConfirmed()

  note("the slave stalls and loses power, and the master's disk is lost")
  slave.signal('SIGSTOP')
  await acknowledged(ACKS / 5)
  await Promise.all([slave.kill(), destroy([master])])
  await load.stop()
  await takeOver(group, slave, role === 'SYNC_MASTER' ? load.lastConfirmedMs : copiedMs, role)
}

/** Follows docs/operations/membership.md. */
async function takeOver(group: OwnGroup, slave: NodeProcess, acknowledgedBeforeMs: number, role: Role): Promise<void> {
  const { nodeId } = present(await DataDirectory.ownerOf(nodeFileSystem, storeOf(slave.plan)), "the slave's identity")
  const properties = new Map(slave.plan.properties)
    .set('enableDLegerCommitLog', 'true')
    .set('dLegerSelfId', nodeId)
    .set('dLegerPeers', `${nodeId}-${HOST}:${slave.ports.peer}`)
  const plan = { ...slave.plan, properties }
  const writeConfig = (): string => writeNodeProperties(plan, group.cluster.namesrv)
  const node = new NodeProcess(plan, { writeConfig, disk: 'plain', distDir })
  try {
    await group.recover({ acknowledgedBeforeMs, includesConfirmed: role === 'SYNC_MASTER' }, async () => {
      await raftmq('recover', '--force-single-node', '-c', writeConfig(), '--yes')
      node.start()
      await until('the former slave leads', () => node.status?.role === 'leader' && node.status.isReady)
    })
  } finally {
    await node.kill()
  }
}

export const slaveScenarios: readonly Scenario[] = [
  {
    name: 'power-master-and-slave',
    family: 'power',
    number: '5',
    hypothesis:
      'A SYNC_MASTER that loses power, alone or with its slave, loses no message, topic or offset, and both end with the same log.',
    nodes: 2,
    properties: (id, plans) => propertiesOf('SYNC_MASTER', id, plans),
    features: ['delayed', 'retries', 'pops'],
    skipsFeatures: true,
    mode,
    discardUnsynced: true,
    fault: (context) => kill(context, context.cluster.nodes.slice(0, 1 + (context.round % 2))),
    holdMs: 500,
    recoverWithinMs: 30_000,
    maxGapMs: outageMs(500),
  },
  {
    name: 'slave-replaces-master',
    family: 'damage',
    number: '5',
    hypothesis:
      'A master keeps what it acknowledged, and its slave serves consumers while it is down. When its disk is lost, the recovered slave has every message for which a SYNC_MASTER returned SEND_OK. Every other round has an ASYNC_MASTER, whose slave keeps what it had copied.',
    mode,
    ownRound(context) {
      const role = context.round % 2 === 0 ? 'SYNC_MASTER' : 'ASYNC_MASTER'
      const options = {
        nodes: 2,
        properties: (id: string, plans: readonly NodePlan[]) => propertiesOf(role, id, plans),
      }
      return withOwnGroup(context, options, (group) => loseMaster(group, role))
    },
    ...WITHOUT_PLAIN_TRAFFIC,
  },
]
