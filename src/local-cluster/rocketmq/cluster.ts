/** A RocketMQ name server and one broker group, as JVMs on this machine. */
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as z from 'zod/mini'
import { AdminConnection } from '../../client/admin/base/connection.ts'
import { succeeded } from '../../client/core/broker-client.ts'
import { LEADER_ID } from '../../domain/rocketmq-constants.ts'
import { present } from '../../lib/assert.ts'
import type { Clock } from '../../lib/clock.ts'
import { silentLog } from '../../lib/log.ts'
import { renameSync } from '../../lib/platform.ts'
import { RequestCode } from '../../remoting/codes.ts'
import { HOST } from '../cluster-plan.ts'
import { type JavaServer, type Jvm, type Settings, startJavaServer, untilReady } from './java-server.ts'
import {
  BROKER,
  brokersIn,
  controllerSettings,
  failsOver,
  memberSettings,
  modeSettings,
  type Ports,
  portsFrom,
  type RocketmqMode,
} from './modes.ts'
import { Relay } from './relay.ts'

export interface RocketmqClusterDeps {
  readonly clock: Clock
  readonly jvm: Jvm
  readonly dir: string
  readonly mode: RocketmqMode
  /** The first of `PORT_COUNT` free ones. */
  readonly firstPort: number
  /** They override those of the mode, but no address or path. */
  readonly brokerSettings: Settings
  readonly namesrvSettings?: Settings
  /** If defined, the brokers replicate through a `Relay` that adds this to each round trip. */
  readonly rttMs?: number | undefined
  /** Ends every wait. */
  readonly signal?: AbortSignal
}

export const HEAP_MEGABYTES = 1_024
const NAMESRV_HEAP_MEGABYTES = 256

const members = z.array(z.unknown())
/** The second form is that of RocketMQ 5.0. */
const InSync = z.union([
  z.object({ replicasInfoTable: z.object({ [BROKER]: z.object({ inSyncReplicas: members }) }) }),
  z.object({ inSyncStateTable: z.object({ [BROKER]: z.object({ inSyncMembers: members }) }) }),
])

export class RocketmqCluster {
  readonly namesrv: string
  /** Of the brokers, for clients. */
  readonly addresses: readonly string[]
  readonly relay: Relay | undefined
  readonly #deps: RocketmqClusterDeps
  readonly #ports: Ports
  readonly #namesrv: JavaServer
  readonly #brokers: JavaServer[] = []
  /** The processes that tell their slaves of the relay. */
  readonly #redirected = new WeakSet<JavaServer>()
  #isClosed = false

  /** @throws as `untilReady` does. */
  static async start(deps: RocketmqClusterDeps): Promise<RocketmqCluster> {
    const cluster = new RocketmqCluster(deps)
    try {
      await cluster.#startBrokers()
      return cluster
    } catch (error) {
      await cluster.close()
      throw error
    }
  }

  private constructor(deps: RocketmqClusterDeps) {
    const { jvm, dir, mode, rttMs } = deps
    const ports = portsFrom(deps.firstPort)
    const numbers = Array.from({ length: brokersIn(mode) }, (_, n) => n)
    this.#deps = deps
    this.#ports = ports
    this.namesrv = `${HOST}:${ports.namesrv}`
    this.addresses = numbers.map((n) => `${HOST}:${ports.broker(n)}`)
    this.#namesrv = startJavaServer(jvm, {
      home: join(dir, 'namesrv'),
      main: 'org.apache.rocketmq.namesrv.NamesrvStartup',
      heapMegabytes: NAMESRV_HEAP_MEGABYTES,
      settings: {
        ...deps.namesrvSettings,
        ...(mode === 'controller' && controllerSettings(`${HOST}:${ports.controller}`)),
        listenPort: ports.namesrv,
        bindAddress: HOST,
      },
    })
    const routes = numbers.map((n) => [ports.relay(n), ports.peer(n)] as const)
    this.relay = rttMs === undefined ? undefined : new Relay({ host: HOST, routes, rttMs })
  }

  /** In the order of `addresses`. */
  get brokers(): readonly JavaServer[] {
    return this.#brokers
  }

  get servers(): readonly JavaServer[] {
    return [this.#namesrv, ...this.#brokers]
  }

  /** Starts broker `n`, or starts it again on its store, without waiting for it. */
  startBroker(n: number): void {
    const { jvm, dir, mode, brokerSettings } = this.#deps
    if (this.#isClosed) return
    this.#brokers[n] = startJavaServer(jvm, {
      home: join(dir, `broker-${n}`),
      main: 'org.apache.rocketmq.broker.BrokerStartup',
      heapMegabytes: HEAP_MEGABYTES,
      settings: {
        ...modeSettings(mode),
        ...brokerSettings,
        ...memberSettings(mode, n, this.#ports, this.relay !== undefined),
        brokerClusterName: 'DefaultCluster',
        brokerName: BROKER,
        listenPort: this.#ports.broker(n),
        bindAddress: HOST,
        brokerIP1: HOST,
        brokerIP2: HOST,
        namesrvAddr: this.namesrv,
        // Relative to its home, because Java reads the file as Latin-1.
        storePathRootDir: 'store',
        storePathCommitLog: 'store/commitlog',
      },
    })
  }

  /** The number of the broker that the name server lists as the master. */
  async master(): Promise<number | undefined> {
    using connection = this.#connect()
    const n = this.addresses.indexOf((await registered(connection)).get(LEADER_ID) ?? '')
    return n < 0 ? undefined : n
  }

  /**
   * Waits until all brokers are registered and replicate, and until `obstacle` returns null.
   * @throws as `untilReady` does.
   */
  async untilReady(obstacle?: (connection: AdminConnection) => Promise<string | null>): Promise<void> {
    using connection = this.#connect()
    await untilReady(
      this.#deps,
      this.servers,
      async () => (await this.#obstacle(connection)) ?? obstacle?.(connection) ?? null,
    )
  }

  /** Kills all processes, and leaves the directory. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all([...this.servers.map((server) => server.kill()), this.relay?.close()])
  }

  /** Call it after `close`. RocketMQ 5 writes log files, and 4.9 only errors to its output. */
  moveLogsTo(target: string): void {
    for (const [at, server] of this.servers.entries()) {
      const name = at === 0 ? 'namesrv' : `broker-${at - 1}`
      const logs = join(this.#deps.dir, name, 'logs')
      if (existsSync(logs)) renameSync(logs, join(target, name))
      writeFileSync(join(target, `${name}.out`), server.output())
    }
  }

  async #startBrokers(): Promise<void> {
    using connection = this.#connect()
    await untilReady(this.#deps, this.servers, () => registered(connection).then(() => null))
    for (const n of this.addresses.keys()) {
      this.startBroker(n)
      if (n === 0 && this.#redirects) await this.untilReady()
    }
    await this.untilReady()
  }

  /** In controller mode, a slave always replicates from the port that its master names, so the master starts first. */
  get #redirects(): boolean {
    return this.#deps.mode === 'controller' && this.relay !== undefined
  }

  async #obstacle(connection: AdminConnection): Promise<string | null> {
    const { length } = this.#brokers
    const listed = await registered(connection)
    if (!listed.has(LEADER_ID)) return 'no master is registered'
    if (new Set(listed.values()).size < length) return `only ${listed.size} of ${length} brokers are registered`
    if (this.#redirects) await this.#redirect(connection)
    if (((await this.relay?.order('count')) ?? Infinity) < length - 1) {
      if (!failsOver(this.#deps.mode)) await this.#pointSlaveAtRelay(connection)
      return 'a slave has not connected to its master'
    }
    if (this.#deps.mode !== 'controller') return null
    const request = { code: RequestCode.CONTROLLER_GET_SYNC_STATE_DATA, body: Buffer.from(JSON.stringify([BROKER])) }
    const { body } = succeeded(await connection.namesrvAt(`${HOST}:${this.#ports.controller}`, request))
    const state = InSync.parse(JSON.parse(body.toString()))
    const inSync =
      'inSyncStateTable' in state
        ? state.inSyncStateTable[BROKER].inSyncMembers
        : state.replicasInfoTable[BROKER].inSyncReplicas
    return inSync.length < length ? `only ${inSync.length} of ${length} brokers are in sync` : null
  }

  /** A running broker keeps its socket, but names the new port. Setting its permission makes it register again. */
  async #redirect(connection: AdminConnection): Promise<void> {
    for (const [n, server] of this.#brokers.entries()) {
      if (this.#redirected.has(server)) continue
      const body = Buffer.from(`haListenPort=${this.#ports.relay(n)}\nbrokerPermission=6\n`)
      const address = present(this.addresses[n], 'the address of a broker')
      succeeded(await connection.invoke(address, { code: RequestCode.UPDATE_BROKER_CONFIG, body }))
      this.#redirected.add(server)
    }
  }

  /** RocketMQ 5 reads `haMasterAddress` too early, and forgets it. 4.9 needs no help, and does not respond. */
  async #pointSlaveAtRelay(connection: AdminConnection): Promise<void> {
    const [masterAddress, slave = ''] = this.addresses
    const header = { masterHaAddress: `${HOST}:${this.#ports.relay(0)}`, masterAddress }
    const request = { code: RequestCode.EXCHANGE_BROKER_HA_INFO, header }
    await connection.invoke(slave, request, { timeoutMs: 500 }).catch(() => undefined)
  }

  #connect(): AdminConnection {
    return new AdminConnection({ namesrv: this.namesrv, clock: this.#deps.clock, log: silentLog })
  }
}

/** The addresses of the brokers, by their ID. */
const registered = async (connection: AdminConnection): Promise<ReadonlyMap<number, string>> =>
  (await connection.brokers())[0]?.addresses ?? new Map()
