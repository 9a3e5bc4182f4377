/** One member changes its address while the others keep running. */
import { existsSync } from 'node:fs'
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
