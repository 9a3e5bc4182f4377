import { expect, test } from 'vitest'
import { Admin } from '../../../src/client/index.ts'
import { localSecretFile } from '../../../src/local-cluster/cluster-directory.ts'
import { unusedPorts } from '../../../src/local-cluster/free-ports.ts'
import { loadClusterSecret } from '../../../src/process/cluster-secret-file.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { systemRandom } from '../../../src/lib/prng.ts'
import { startBroker } from '../../../src/server/main.ts'
import { machine } from '../../support/machine.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { startCluster, nodeConfiguration } from '../../support/cluster.ts'

function saveSettings(): never {
  throw new Error('read-only file system')
}

test('a configuration change that cannot be saved is reported as a failure', async () => {
  const dir = temporaryDirectory()
  const { namesrv } = opened(await startCluster({ nodes: 1, dir }))
  const [port, peerPort] = await unusedPorts(2, systemRandom)
  const properties = {
    brokerName: 'read-only',
    namesrvAddr: namesrv,
    brokerIP1: '127.0.0.1',
    bindAddress: '127.0.0.1',
    listenPort: String(port),
    haListenPort: String(peerPort),
    storePathRootDir: `${dir}/read-only`,
  }
  const clusterSecret = loadClusterSecret({ clusterSecretFile: localSecretFile(dir) })
  const parts = { log: silentLog, clock: systemClock, random: systemRandom, pid: process.pid, clusterSecret }
  const configuration = nodeConfiguration(properties, machine)
  const broker = opened(await startBroker(configuration, { ...parts, saveSettings }))
  await until('the broker is registered', () => broker.status.isReady)
  await expect(opened(new Admin({ namesrv })).updateConfig('read-only', { slaveReadEnable: 'true' })).rejects.toThrow(
    'lost on restart: read-only file system',
  )
})
