/** Members, or copies of them, start at new addresses while the others keep running. */
import { existsSync } from 'node:fs'
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startBroker } from '../../../../src/server/main.ts'
import { unusedPorts } from '../../../../src/local-cluster/free-ports.ts'
import { localSecretFile } from '../../../../src/local-cluster/cluster-directory.ts'
import { loadClusterSecret } from '../../../../src/process/cluster-secret-file.ts'
import { Admin } from '../../../../src/client/index.ts'
import { systemClock } from '../../../../src/lib/clock.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import { opened } from '../../../support/open.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { until } from '../../../support/until.ts'
import { startCluster, nodeConfiguration } from '../../../support/cluster.ts'

test('a member rejoins at a new address after a move, without restarting the others', async () => {
  const cluster = opened(await startCluster())
  const admin = opened(new Admin({ namesrv: cluster.namesrv }))
  const { members } = await admin.members('broker-a')
  const moved = cluster.nodes.find(({ id }) => id !== cluster.leader()?.id)
  if (moved === undefined) throw new Error('expected three nodes')
  const { id, dir } = moved
  cluster.kill(moved)
  await until('its data directory is unlocked', () => !existsSync(join(dir, 'store', 'lock', 'holder')))

  const [listenPort = 0, peerPort = 0] = await unusedPorts(2, systemRandom)
  const peerAddress = `127.0.0.1:${peerPort}`
  const properties = {
    brokerName: 'broker-a',
    enableDLegerCommitLog: 'true',
    dLegerSelfId: id,
    dLegerPeers: members
      .map((member) => `${member.id}-${member.id === id ? peerAddress : member.peerAddress}`)
      .join(';'),
    storePathRootDir: join(dir, 'store'),
    namesrvAddr: cluster.namesrv,
    brokerIP1: '127.0.0.1',
    bindAddress: '127.0.0.1',
    vipChannel: 'false',
    listenPort: String(listenPort),
  }
  const clusterSecret = loadClusterSecret({ clusterSecretFile: localSecretFile(join(dir, '..', '..')) })
  const parts = { clusterSecret, log: silentLog, clock: systemClock, random: systemRandom, pid: process.pid }
  const node = opened(await startBroker(nodeConfiguration(properties), parts))
  expect(node.status.leader).toBeNull()
  await admin.changeMembers('broker-a', { change: 'move', id, peerAddress })
  await until('it follows the leader', () => node.status.leader === cluster.leader()?.id)
  await until('it has caught up', async () => {
    const row = (await admin.members('broker-a')).members.find((member) => member.id === id)
    return (
      row?.peerAddress === peerAddress && row.isInitialSyncComplete && row.lagEntries === 0 && row.lastContactMs < 1_000
    )
  })
})

const stop = (nodes: readonly { close(): Promise<void> }[]) => Promise.all(nodes.map((node) => node.close()))

test('copies at new addresses form their own group, and one that dials the originals is told what to do', async () => {
  const dir = temporaryDirectory()
  const ids = ['n0', 'n1', 'n2']
  const ports = await unusedPorts(12, systemRandom)
  const warnings: string[] = []
  const log = { ...silentLog, warn: (fields: object) => void warnings.push(JSON.stringify(fields)) }
  /** Slots 0 to 2 have the ports and directories of the originals, and 3 to 5 those of their copies. */
  const start = async (slot: number, peerSlots: readonly number[]) => {
    const configuration = nodeConfiguration({
      brokerName: 'broker-a',
      enableDLegerCommitLog: true,
      dLegerSelfId: `n${slot % 3}`,
      dLegerPeers: peerSlots.map((peer, at) => `${ids[at]}-127.0.0.1:${ports[peer]}`).join(';'),
      storePathRootDir: join(dir, String(slot)),
      brokerIP1: '127.0.0.1',
      bindAddress: '127.0.0.1',
      vipChannel: false,
      listenPort: String(ports[slot + 6]),
    })
    return opened(await startBroker(configuration, { log, clock: systemClock, random: systemRandom, pid: process.pid }))
  }
  const startGroup = async (slots: readonly number[]) => {
    const nodes = await Promise.all(slots.map((slot) => start(slot, slots)))
    await until(
      'the group has a leader',
      () =>
        nodes.some(({ status }) => status.role === 'leader') &&
        nodes.every(({ isHealthy, status }) => isHealthy && status.mode !== null),
    )
    return nodes
  }
  const isRejected = (): boolean => warnings.some((text) => text.includes('is already running at'))
  await stop(await startGroup([0, 1, 2]))
  for (const slot of [0, 1, 2]) await cp(join(dir, String(slot)), join(dir, String(slot + 3)), { recursive: true })
  await startGroup([0, 1, 2])
  await stop(await startGroup([3, 4, 5]))
  expect(isRejected()).toBe(false)
  await start(3, [3, 1, 2])
  await until('the originals reject the copy', isRejected)
})
