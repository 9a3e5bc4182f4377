import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cluster, ClusterNode, StartClusterOptions } from '../../../src/index.ts'
import { type ConnectOptions, RawMqttClient } from '../../../testkit/mqtt-client.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { startCluster } from '../../support/cluster.ts'

export const eventually = { timeout: 60_000 }

/** The lease is long, so that a slow machine does not lose its sessions. */
export const startMqttCluster = ({ properties, ...options }: StartClusterOptions = {}): Promise<Cluster> =>
  startCluster({ mqtt: true, properties: { mqttNodeTimeoutMs: '60000', ...properties }, ...options })

export const addressesOf = (cluster: Cluster): string[] => cluster.mqtt?.split(';') ?? []

export const addressOf = (cluster: Cluster, node: ClusterNode | undefined): string =>
  addressesOf(cluster)[cluster.nodes.findIndex((other) => other === node)] ?? ''

export const PERSISTENT: ConnectOptions = { clean: false, properties: { sessionExpiryInterval: 600 } }

/** Opens clients at the addresses in turn, and closes them all at the end. */
export class Clients {
  readonly #addresses: readonly string[]
  readonly #all: RawMqttClient[] = []

  constructor(addresses: readonly string[]) {
    this.#addresses = addresses
  }

  open(
    version: 3 | 4 | 5 = 5,
    address = this.#addresses[this.#all.length % this.#addresses.length] ?? '',
  ): RawMqttClient {
    const client = new RawMqttClient(address, version)
    this.#all.push(client)
    return client
  }

  async connect(options: ConnectOptions = {}, version: 3 | 4 | 5 = 5, address?: string): Promise<RawMqttClient> {
    const client = this.open(version, address)
    const { reasonCode, returnCode } = await client.connect(options)
    if ((reasonCode ?? returnCode) !== 0) throw new Error(`the connection was refused with ${reasonCode ?? returnCode}`)
    return client
  }

  close(): void {
    for (const { socket } of this.#all) socket.destroy()
  }
}

/** `npm run tools -- mosquitto` installs these tools. */
export const MOSQUITTO = ['mosquitto', '/usr/sbin/mosquitto'].find(
  (path) => spawnSync(path, ['-h']).error === undefined,
)
export const hasMosquittoClients = spawnSync('mosquitto_pub', ['--help']).error === undefined
export const PYTHON = ['/usr/bin/python3', 'python3'].find(
  (path) => spawnSync(path, ['-c', 'import paho.mqtt']).status === 0,
)

/** `settings` are further lines of its configuration. */
export async function startMosquitto(settings = ''): Promise<{ readonly address: string; close(): Promise<void> }> {
  const dir = mkdtempSync(join(tmpdir(), 'mosquitto-'))
  const port = await freePorts(1)
  writeFileSync(
    join(dir, 'conf'),
    `listener ${port} 127.0.0.1\nallow_anonymous true\nset_tcp_nodelay true\n${settings}`,
  )
  const child = spawn(MOSQUITTO ?? '', ['-c', join(dir, 'conf')], { stdio: 'ignore' })
  const exited = once(child, 'exit')
  const address = `127.0.0.1:${port}`
  for (let isUp = false; !isUp; await sleep(20)) {
    if (child.exitCode !== null) throw new Error(`mosquitto exited with code ${child.exitCode}`)
    const client = new RawMqttClient(address)
    isUp = await client.connect().then(
      () => true,
      () => false,
    )
    client.socket.destroy()
  }
  return {
    address,
    async close() {
      child.kill('SIGKILL')
      await exited
      rmSync(dir, { recursive: true, force: true })
    },
  }
}
