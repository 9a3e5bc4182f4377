/** The node that writes the fixtures, and those that read them. */
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { systemClock } from '../../src/lib/clock.ts'
import { ClusterSecret } from '../../src/domain/cluster-secret.ts'
import { silentLog } from '../../src/lib/log.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import { localNamesrvOptions } from '../../src/local-cluster/cluster-directory.ts'
import { unusedPorts } from '../../src/local-cluster/free-ports.ts'
import { startNamesrv } from '../../src/process/start-namesrv.ts'
import { startBroker } from '../../src/server/main.ts'
import { opened } from '../support/open.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { nodeConfiguration } from '../support/cluster.ts'

export const BROKER = 'broker-a'
export const SEGMENT_BYTES = 65_536
export const PASSPHRASE = 'the passphrase of the fixtures'
export const root = { accessKey: 'root', secretKey: 'root-secret' }
export const clusterSecret = new ClusterSecret('0123456789abcdef'.repeat(4), 'the fixtures')

/**
 * Sets the wall clock of all nodes and clients until the test ends, so that nothing in a fixture expires as the years
 * pass.
 */
export function setWallClock(startMs: number): void {
  const real = systemClock.nowMs.bind(systemClock)
  const shiftMs = startMs - real()
  systemClock.nowMs = () => real() + shiftMs
  onTestFinished(() => {
    systemClock.nowMs = real
  })
}

/** Starts a name server, and returns the configuration of a node whose files are in `directory`. */
export async function planNode(directory: string) {
  const { port } = opened(await startNamesrv(localNamesrvOptions(temporaryDirectory(), 0), silentLog))
  const [listenPort = 0, peerPort = 0, mqttPort = 0, amqpPort = 0] = await unusedPorts(4, systemRandom)
  const properties = {
    brokerName: BROKER,
    brokerIP1: '127.0.0.1',
    bindAddress: '127.0.0.1',
    listenPort: String(listenPort),
    // Without it, the node does not serve `pulls.resetTarget`.
    stableAddress: `127.0.0.1:${listenPort}`,
    vipChannel: 'false',
    namesrvAddr: `127.0.0.1:${port}`,
    enableDLegerCommitLog: 'true',
    dLegerSelfId: 'n0',
    dLegerPeers: `n0-127.0.0.1:${peerPort}`,
    storePathRootDir: join(directory, 'store'),
    tierUrl: join(directory, 'tier'),
    mappedFileSizeCommitLog: String(SEGMENT_BYTES),
    authenticationEnabled: 'true',
    authorizationEnabled: 'true',
    initAuthenticationUser: JSON.stringify({ username: root.accessKey, password: root.secretKey }),
    enableScriptFilter: 'true',
    enableMqtt: 'true',
    mqttPort: String(mqttPort),
    enableAmqp: 'true',
    amqpPort: String(amqpPort),
  }
  return { properties, peerPort }
}

export async function startNode({ properties, peerPort }: Awaited<ReturnType<typeof planNode>>) {
  const warnings: string[] = []
  const warn = (_fields: object, message: string): void => void warnings.push(message)
  const broker = opened(
    await startBroker(nodeConfiguration(properties), {
      log: { ...silentLog, warn, error: warn },
      clock: systemClock,
      random: systemRandom,
      pid: 1,
      bootId: () => 'fixtures',
      clusterSecret,
    }),
  )
  await until('the node to be ready', () => broker.status.isReady, 60_000)
  const [address, mqtt, amqp] = [properties.listenPort, properties.mqttPort, properties.amqpPort].map(
    (port) => `127.0.0.1:${port}`,
  )
  return { broker, warnings, peerPort, namesrv: properties.namesrvAddr, address: address ?? '', mqtt: mqtt ?? '', amqp }
}

export type Node = Awaited<ReturnType<typeof startNode>>
