/** The processes of an endurance run: a secured cluster of two groups, and a standby for its mirrors. */
import { execFile, execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { withStore } from '../../src/cli/support/backup-store.ts'
import { Access, Admin, AdminConnection, type ClientOptions } from '../../src/client/index.ts'
import { silentLog } from '../../src/lib/log.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import { HOST, type NodePlan } from '../../src/local-cluster/cluster-plan.ts'
import { unusedPorts } from '../../src/local-cluster/free-ports.ts'
import { type NamesrvProcess, startNamesrvProcess } from '../../src/local-cluster/namesrv-process.ts'
import type { NodeProcess } from '../../src/local-cluster/node-process.ts'
import { ProcessCluster, type ProcessClusterOptions } from '../../src/local-cluster/process-cluster.ts'
import { extendChain } from '../../src/tools/backup/extend-chain.ts'
import { distDir } from '../../testkit/paths.ts'
import { deleteExpired, tierStateOf } from '../../testkit/tier.ts'
import { repeat, until } from '../consumer-round.ts'
import { featureRequirements } from '../features/index.ts'
import { admin as administrator, security, tls } from '../fuzz/target.ts'
import { destroy } from '../own-group.ts'
import { clockSkewSkipReason, setWallClock, wallClockEnvironment } from '../wall-clocks.ts'
import { probeEnvironment, SMALL_LIMITS } from './node-settings.ts'

export const FIRST = 'broker-a'
export const SECOND = 'broker-b'
/** The topics and groups that `application` may use begin with this. */
export const PREFIX = 'app-'
export const application = { accessKey: 'application', secretKey: 'the password of the application' } as const

const NODES = 3
const START_TIMEOUT_MS = 180_000
const GATEWAYS = { grpc: 'grpcServerPort', amqp: 'amqpPort', mqtt: 'mqttPort' } as const

/** The last node of each primary group would delete the log at any hour, if its own file counted. */
const DIFFERING_FILE = [['deleteWhen', Array.from({ length: 24 }, (_, hour) => hour).join(';')]] as const
/** In an upgrade, a chosen leader must last while other nodes start, and an open transaction must outlast a phase. */
const PATIENT_NODES = Object.entries({
  raftHeartbeatMs: '1000',
  raftElectionTimeoutMinMs: '6000',
  raftElectionTimeoutMaxMs: '9000',
  slowDiskLimitMs: '60000',
  transactionCheckInterval: '5000',
})
const PATIENT_CLIENTS = { routeRefreshMs: 20_000, connectTimeoutMs: 20_000, requestTimeoutMs: 20_000 }
const QUICK_CLIENTS = { routeRefreshMs: 2_000, heartbeatIntervalMs: 5_000 }
/** Whether the last node of each primary group can be given a wrong clock. */
export const hasWrongClocks = clockSkewSkipReason() === undefined
/** A clock that is this far ahead shows the hour of `deleteWhen`. */
export const DELETION_AHEAD_HOURS = 23

export const storeOf = ({ dir }: NodePlan): string => join(dir, 'store')

const isOwn = (name: string): boolean => name.includes(PREFIX)

/** One cluster, and its administrator. */
export class Site {
  readonly groups: readonly [ProcessCluster, ProcessCluster]
  readonly access: Omit<ClientOptions, 'namesrv'>
  readonly namesrv: string
  readonly connection: AdminConnection
  readonly admin: Admin
  /** Kills the name server, and starts that of a compiled package in its place. */
  readonly restartNamesrv: (build: string) => Promise<void>

  constructor(
    groups: readonly [ProcessCluster, ProcessCluster],
    access: Site['access'],
    restartNamesrv: Site['restartNamesrv'],
  ) {
    this.groups = groups
    this.restartNamesrv = restartNamesrv
    this.namesrv = groups[0].namesrv
    this.access = { ...administrator, log: silentLog, ...access }
    this.connection = new AdminConnection({ ...this.access, namesrv: this.namesrv })
    this.admin = new Admin(this.connection)
  }

  get nodes(): readonly NodeProcess[] {
    return this.groups.flatMap(({ nodes }) => nodes)
  }

  /**
   * Resolves when every node serves and `raftmq status` would report no problem. Nothing is done to bring that about.
   */
  async recovered(withinMs: number): Promise<void> {
    await Promise.all(this.groups.map((group) => group.waitUntilServing(withinMs)))
    await repeat('the cluster is healthy', async () => {
      const { groups, problems } = await this.admin.health()
      if (problems.length > 0 || groups.length !== this.groups.length) {
        throw new Error(problems.map(({ problem }) => problem).join('; ') || 'a group has not joined')
      }
    })
  }

  /** Like `recovered`, and also waits for the moves of static queues. */
  async settled(withinMs: number): Promise<void> {
    const { admin } = this
    await this.recovered(withinMs)
    await repeat('the moves have finished', async () => {
      const queues = (await admin.staticTopics()).flatMap((topic) => topic.queues)
      const pending = [...queues.filter(({ movingTo }) => movingTo !== undefined), ...(await admin.queueMoves())]
      if (pending.length > 0) throw new Error(JSON.stringify(pending))
    })
  }

  /** Deletes every sealed segment once it is uploaded, as the hour of `deleteWhen` would. */
  async expireLog(): Promise<void> {
    const expire = async (group: ProcessCluster): Promise<boolean> => {
      const { broker, ports } = (await group.waitForLeader()).plan
      const address = `${HOST}:${ports.client}`
      const { pendingBytes, otherWriters } = tierStateOf(await this.admin.runtimeInfo(address))
      // The last step of a restore: the group that was replaced needs its objects no longer.
      for (const { writer } of otherWriters) await this.admin.call(broker, 'releaseTierWriter', { writer, force: true })
      if (pendingBytes === 0) await deleteExpired(this.connection.invoke, address)
      return pendingBytes === 0
    }
    await Promise.all(this.groups.map((group) => until('the log is uploaded and expires', () => expire(group))))
  }

  /** Deletes the topics, groups and quotas of the application. */
  async clear(): Promise<void> {
    const { admin } = this
    await until('the topics, groups and quotas are deleted', async () => {
      const groups = (await admin.groups()).map(({ group }) => group).filter(isOwn)
      await Promise.all(groups.map((group) => admin.deleteGroup(group)))
      const topics = (await admin.topics()).filter(isOwn)
      await Promise.all(topics.map((topic) => admin.deleteTopic(topic)))
      const quotas = await admin.quotas()
      for (const { type, name } of quotas) await admin.deleteQuota({ type, name })
      return groups.length + topics.length + quotas.length === 0
    })
  }

  /** Adds to the chain of the second group in the directory `backups`. */
  async backUp(backups: string): Promise<void> {
    const { connection } = this
    const group = await connection.brokerOf(SECOND)
    const chain = { connection, group, passphrase: undefined, isIncremental: true }
    await withStore(backups, (store) => extendChain({ ...chain, store, storeName: backups }))
  }

  /** Destroys the second group, and builds it again from its latest backup. */
  async restore(backups: string, ...flags: string[]): Promise<void> {
    const { nodes } = this.groups[1]
    await destroy(nodes)
    const restored = nodes.map(({ plan }) => {
      const args = ['backup', 'restore', backups, '-c', join(plan.dir, 'broker.properties'), ...flags]
      return promisify(execFile)(process.execPath, [join(distDir, 'cli/main.js'), ...args])
    })
    await Promise.all(restored)
    for (const node of nodes) node.start({ distDir })
  }
}

export interface Sites {
  readonly primary: Site
  /** Has groups of one node. */
  readonly standby: Site
  /** The certificate of every server. */
  readonly ca: string
  readonly caPath: string
  /** The gateway ports of the primary's nodes. */
  readonly ports: Readonly<Record<keyof typeof GATEWAYS, readonly number[]>>
  readonly tierDir: string
  /** The settings of TLS and authentication that all servers share. */
  readonly secured: Readonly<Record<string, string>>
}

/**
 * `diskHook` is the option `--disk-hook`. What must be undone is added to `cleanups`, also if the start fails. With
 * `release`, the servers run that compiled package. They then keep their files, and have no wrong clock or differing
 * file, which it may not tolerate.
 */
export async function startSites(
  dir: string,
  diskHook: string | undefined,
  cleanups: (() => unknown)[],
  release?: string,
): Promise<Sites> {
  const certificate = tls(dir)
  const caPath = certificate['tls.server.certPath']
  const ca = readFileSync(caPath, 'utf8')
  const secured = {
    ...security(dir),
    ...certificate,
    'tls.server.mode': 'enforcing',
    'tls.server.trustCertPath': caPath,
  }
  const tierDir = join(dir, 'tier')
  const common = [
    ...Object.entries({
      ...secured,
      authorizationEnabled: 'true',
      autoCreateTopicEnable: 'false',
      grpcMessageTypeCheck: 'false',
      tierUrl: tierDir,
      mappedFileSizeCommitLog: '131072',
      // Segments go only in `expireLog`, so that no message expires before its consumer has had it.
      fileReservedTime: '0',
      deleteWhen: String((new Date().getHours() + DELETION_AHEAD_HOURS) % 24),
      diskMaxUsedSpaceRatio: '95',
      diskSpaceCleanForciblyRatio: '99',
    }),
    ...(['transactions', 'filters'] as const).flatMap((name) => featureRequirements[name]?.properties ?? []),
  ]
  const free = await unusedPorts(3 * 2 * NODES, systemRandom)
  const [grpc = [], amqp = [], mqtt = []] = [0, 1, 2].map((at) => free.filter((_, index) => index % 3 === at))
  const ports = { grpc, amqp, mqtt }
  const gatewaysOf = (node: number) =>
    Object.entries({
      enableProxy: 'true',
      enableAmqp: 'true',
      enableMqtt: 'true',
      [GATEWAYS.grpc]: String(grpc[node]),
      [GATEWAYS.amqp]: String(amqp[node]),
      [GATEWAYS.mqtt]: String(mqtt[node]),
    })

  const mounted = new Set<string>()
  function runHook(action: 'mount' | 'cut' | 'unmount', store: string): void {
    // The output is not captured, because a file system that keeps running would hold the pipe open.
    execFileSync('sh', ['-c', `${diskHook} "$@"`, 'sh', action, store], { stdio: ['ignore', 'ignore', 'inherit'] })
  }
  cleanups.push(() => mounted.forEach((store) => runHook('unmount', store)))
  /** Nothing writes between the end of a process and the next start, so a cut now loses what a cut then would have. */
  function cutPower(plan: NodePlan): void {
    const store = storeOf(plan)
    mkdirSync(store, { recursive: true })
    runHook(mounted.has(store) ? 'cut' : 'mount', store)
    mounted.add(store)
  }

  async function start(name: string, isPrimary: boolean): Promise<Site> {
    const hasOddNodes = isPrimary && release === undefined
    const options: ProcessClusterOptions = {
      nodes: isPrimary ? NODES : 1,
      dir: join(dir, name),
      flush: 'sync',
      replication: 'sync',
      distDir: release ?? distDir,
      keepsSettings: release !== undefined,
      startTimeoutMs: START_TIMEOUT_MS,
      ...(isPrimary && diskHook !== undefined
        ? { disk: 'external', beforeEachStart: cutPower }
        : { disk: 'write-back' }),
      properties(id, plans) {
        const node = plans.findIndex((plan) => plan.id === id) + (plans[0]?.broker === FIRST ? 0 : NODES)
        const differences = hasOddNodes && plans.at(-1)?.id === id ? DIFFERING_FILE : []
        const limits = release === undefined ? SMALL_LIMITS : PATIENT_NODES
        return [...common, ...limits, ...(isPrimary ? gatewaysOf(node) : []), ...differences]
      },
      environment(plan) {
        if (release !== undefined) return {}
        if (!hasOddNodes || !plan.id.endsWith(String(NODES - 1)) || !hasWrongClocks) return probeEnvironment(plan)
        mkdirSync(plan.dir, { recursive: true })
        setWallClock(plan, 0)
        return { ...probeEnvironment(plan), ...wallClockEnvironment(plan) }
      },
    }
    mkdirSync(options.dir)
    let running = await startNamesrvProcess(options.dir, Object.entries(secured), options.distDir)
    const namesrv: NamesrvProcess = { port: running.port, pid: () => running.pid(), close: () => running.close() }
    async function restartNamesrv(build: string): Promise<void> {
      await running.close()
      running = await startNamesrvProcess(options.dir, Object.entries(secured), build, namesrv.port)
    }
    cleanups.push(() => namesrv.close())
    async function startGroup(group: number): Promise<ProcessCluster> {
      const cluster = await ProcessCluster.start({ ...options, shared: { group, namesrv } })
      cleanups.push(() => cluster.kill())
      return cluster
    }
    const groups = [startGroup(0), startGroup(1)] as const
    await Promise.allSettled(groups)
    const timing = release === undefined ? QUICK_CLIENTS : PATIENT_CLIENTS
    const site = new Site(await Promise.all(groups), { tls: { ca }, ...timing }, restartNamesrv)
    cleanups.push(() => site.connection.close())
    await site.recovered(START_TIMEOUT_MS)
    return site
  }

  const starting = [start('primary', true), start('standby', false)] as const
  await Promise.allSettled(starting)
  const [primary, standby] = await Promise.all(starting)
  await createApplication(new Access(primary.connection))
  return { primary, standby, ca, caPath, ports, tierDir, secured }
}

async function createApplication(access: Access): Promise<void> {
  const { accessKey, secretKey: password } = application
  const rules = [
    `Topic:${PREFIX}*`,
    `Group:${PREFIX}*`,
    `Topic:%LMQ%${PREFIX}*`,
    'Topic:MQTT',
    `Topic:MQTT/${PREFIX}*`,
  ].map((resource) => ({
    resource,
    actions: ['Pub', 'Sub', 'Get'],
    sourceIps: [],
    decision: 'Allow' as const,
  }))
  await repeat('the user exists', async () => {
    if ((await access.user(accessKey)) === undefined) {
      await access.createUser(accessKey, { password, userType: 'Normal' })
    }
    await access.setAcl(accessKey, rules)
  })
}
