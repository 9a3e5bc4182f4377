/** A local cluster as data: who it is made of, where each node listens, and where its data is. Pure. */
import { inspect } from 'node:util'
import { promptness } from '../broker/metadata/group-mode.ts'
import { defineErrors } from '../lib/errors.ts'

export const planErrors = defineErrors({
  CLUSTER_INVALID: {
    doc: 'A local cluster cannot be started as asked: an option is none, a number is out of its range, or the folder holds another one.',
    retriable: false,
  },
})

export interface ClusterRequest {
  readonly nodes: number
  readonly brokers: number
  /** See `ClusterShape`. */
  readonly removed?: readonly string[]
  readonly dir: string
  /** Of a new group; undefined: the files say nothing, and a new group is sync. */
  readonly flush: 'sync' | 'async' | undefined
  readonly replication: 'sync' | 'async' | undefined
  readonly clusterName: string
  /** Path of the cluster secret; undefined: the nodes get none. */
  readonly clusterSecretFile?: string
  /** Client port and peer port of node `node` of group `group`, both from 0. */
  readonly ports: (group: number, node: number) => NodePorts
}

export interface NodePorts {
  readonly client: number
  readonly peer: number
  /** Nobody else of this cluster has the second port below `client`, where clients with a VIP channel connect. */
  readonly hasVip?: boolean
}

export interface NodePlan {
  readonly broker: string
  readonly id: string
  readonly ports: NodePorts
  readonly dir: string
  /** The node's `.properties`, but for the name servers. */
  readonly properties: ReadonlyMap<string, string>
}

export const HOST = '127.0.0.1'
export const MAX_NODES = 7
export const MAX_BROKERS = 26
const PORT_STEP_PER_NODE = 10
const PORT_STEP_PER_BROKER = 100
/** Of those that left, too: an id is used once, and the ports of the next one would be those of another group. */
const MAX_IDS = PORT_STEP_PER_BROKER / PORT_STEP_PER_NODE

/** Keys that a plan alone says, whatever else a node's file held. */
export const plannedKeys: ReadonlySet<string> = new Set([
  'brokerClusterName',
  'brokerName',
  'brokerIP1',
  'bindAddress',
  'listenPort',
  'haListenPort',
  'storePathRootDir',
  'namesrvAddr',
  'clusterSecretFile',
  'flushDiskType',
  'raftReplication',
  'enableDLegerCommitLog',
  'dLegerGroup',
  'dLegerPeers',
  'dLegerSelfId',
])

/** `raftmq up`: client ports `base + 10·node + 100·group`, the peer port is the next one. */
export function portsFrom(base: number): (group: number, node: number) => NodePorts {
  return (group, node) => {
    const client = base + PORT_STEP_PER_BROKER * group + PORT_STEP_PER_NODE * node
    return { client, peer: client + 1, hasVip: true }
  }
}

/** @throws `CLUSTER_INVALID` with what is allowed. */
export function planCluster(request: ClusterRequest): readonly NodePlan[] {
  const { nodes, brokers, flush, replication, removed = [] } = request
  const most = removed.length === 0 ? MAX_NODES : MAX_IDS
  if (!isCount(nodes, most)) throw invalid(`a group has 1 to ${most} nodes, not ${inspect(nodes)}`)
  if (!isCount(brokers, MAX_BROKERS)) throw invalid(`a cluster has 1 to ${MAX_BROKERS} groups, not ${inspect(brokers)}`)
  // Whoever writes JavaScript may say anything, and what is not sync would be async.
  for (const [name, value] of Object.entries({ flush, replication })) {
    if (value !== undefined && promptness(value) === undefined) throw invalid(`${name} is sync or async, not ${value}`)
  }
  return range(brokers).flatMap((group) => planGroup(request, group))
}

function planGroup(request: ClusterRequest, group: number): readonly NodePlan[] {
  const broker = brokerName(group)
  const members = range(request.nodes)
    .map((node) => ({ id: `n${node}`, ports: request.ports(group, node) }))
    .filter(({ id }) => request.removed?.includes(nodeKey({ broker, id })) !== true)
  const highest = Math.max(...members.map(({ ports }) => Math.max(ports.client, ports.peer)))
  if (highest > 65_535) throw invalid(`port ${highest} of ${broker} does not exist; choose a lower --port`)
  const peers = members.map(({ id, ports }) => `${id}-${HOST}:${ports.peer}`).join(';')
  return members.map(({ id, ports }) => {
    const dir = joinPath(request.dir, broker, id)
    const properties = new Map([
      ['brokerClusterName', request.clusterName],
      ['brokerName', broker],
      ['brokerIP1', HOST],
      ['bindAddress', HOST],
      ['listenPort', String(ports.client)],
      ['storePathRootDir', joinPath(dir, 'store')],
      // Off in RocketMQ unless set; a local cluster is there to try things.
      ['enablePropertyFilter', 'true'],
    ])
    if (ports.hasVip !== true) properties.set('vipChannel', 'false')
    const { flush, replication, clusterSecretFile } = request
    if (clusterSecretFile !== undefined) properties.set('clusterSecretFile', clusterSecretFile)
    if (flush !== undefined) properties.set('flushDiskType', flush === 'sync' ? 'SYNC_FLUSH' : 'ASYNC_FLUSH')
    if (replication !== undefined) properties.set('raftReplication', replication)
    if (request.nodes > 1) {
      properties.set('enableDLegerCommitLog', 'true').set('dLegerGroup', broker)
      properties.set('dLegerPeers', peers).set('dLegerSelfId', id)
    } else properties.set('haListenPort', String(ports.peer))
    return { broker, id, ports, dir, properties }
  })
}

/**
 * One more node for the group that `members` are the plans of: its file names them and itself, the log will say more.
 * @throws `CLUSTER_INVALID` for a group of one, which is a master: it takes slaves, and nobody who votes.
 */
export function planJoining(members: readonly NodePlan[], id: string, ports: NodePorts): NodePlan {
  const [first] = members
  if (first?.properties.has('dLegerPeers') !== true) throw invalid('a group of one node cannot be joined')
  const peers = [...members, { id, ports }].map((member) => `${member.id}-${HOST}:${member.ports.peer}`).join(';')
  const dir = joinPath(first.dir.slice(0, -first.id.length - 1), id)
  const properties = new Map(first.properties)
    .set('listenPort', String(ports.client))
    .set('storePathRootDir', joinPath(dir, 'store'))
    .set('dLegerPeers', peers)
    .set('dLegerSelfId', id)
  return { broker: first.broker, id, ports, dir, properties }
}

/** @throws `CLUSTER_INVALID` when the name server would take the port of a node. */
export function checkNamesrvPort(plans: readonly NodePlan[], namesrvPort: number): void {
  const taken = plans.find(({ ports }) => ports.client === namesrvPort || ports.peer === namesrvPort)
  if (taken === undefined) return
  const whose = `${taken.broker} ${taken.id}`
  throw invalid(`port ${namesrvPort} of the name server is one of ${whose}: choose another --namesrv-port or --port`)
}

export interface ClusterShape {
  /** Ids that each group was planned with, those of `removed` included. */
  readonly nodes: number
  readonly brokers: number
  /** `broker-a/n1`: nodes that are out of their group for good, or that it never needed. They are not started. */
  readonly removed: readonly string[]
}

export const nodeKey = ({ broker, id }: Pick<NodePlan, 'broker' | 'id'>): string => `${broker}/${id}`

/**
 * What to start in a folder that may hold a cluster already: its shape where nothing else is asked for. More nodes than
 * its groups have now may be asked for: new ones join them.
 * @throws `CLUSTER_INVALID` when another shape is asked for: members are not lost by starting anew.
 */
export function chooseShape(
  asked: { readonly nodes?: number | undefined; readonly brokers?: number | undefined },
  found: ClusterShape | undefined,
  dir: string,
): ClusterShape {
  if (found === undefined) return { nodes: asked.nodes ?? 3, brokers: asked.brokers ?? 1, removed: [] }
  const most = found.nodes - Math.min(...goneOf(found).map(({ gone }) => gone))
  const { nodes = most, brokers = found.brokers } = asked
  if (brokers !== found.brokers || nodes < most || (nodes > most && found.nodes === 1)) {
    const holds = `--nodes ${most} --brokers ${found.brokers}`
    const how = 'start it so (nodes leave with raftmq member remove), choose another --dir, or delete the folder'
    throw invalid(`${dir} holds a cluster of ${holds}: ${how}`)
  }
  return asked.nodes === undefined ? found : grown(found, nodes, dir)
}

/** Every group with `nodes` that are not gone. One that lost fewer than another leaves the last of the new ids out. */
function grown(found: ClusterShape, nodes: number, dir: string): ClusterShape {
  const groups = goneOf(found)
  const planned = nodes + Math.max(...groups.map(({ gone }) => gone))
  if (planned > MAX_IDS) {
    const why = `those that left included, a group has at most ${MAX_IDS} in its life here`
    throw invalid(`${dir} has no room for ${nodes} nodes of a group: ${why}`)
  }
  const unneeded = groups.flatMap(({ broker, gone }) =>
    range(planned)
      .slice(nodes + gone)
      .map((node) => nodeKey({ broker, id: `n${node}` })),
  )
  return { ...found, nodes: planned, removed: [...found.removed, ...unneeded] }
}

/** How many ids of each group are not started. */
function goneOf({ brokers, removed }: ClusterShape): readonly { readonly broker: string; readonly gone: number }[] {
  return range(brokers).map((group) => {
    const broker = brokerName(group)
    return { broker, gone: removed.filter((key) => key.startsWith(`${broker}/`)).length }
  })
}

function joinPath(...parts: readonly string[]): string {
  return parts.join('/')
}

const isCount = (count: number, max: number): boolean => Number.isInteger(count) && count >= 1 && count <= max
const invalid = (message: string): Error => planErrors.create('CLUSTER_INVALID', message)
const brokerName = (group: number): string => `broker-${String.fromCharCode('a'.charCodeAt(0) + group)}`
const range = (length: number): readonly number[] => Array.from({ length }, (_, index) => index)
