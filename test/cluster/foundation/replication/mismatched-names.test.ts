import { expect, test } from 'vitest'
import { findProblems } from '../../../../src/cli/commands/cluster/status.ts'
import { readNodes } from '../../../../src/client/admin/base/node-statuses.ts'
import { Admin } from '../../../../src/client/index.ts'
import { unusedPorts } from '../../../../src/local-cluster/free-ports.ts'
import { localSecretFile } from '../../../../src/local-cluster/cluster-directory.ts'
import { loadClusterSecret } from '../../../../src/process/cluster-secret-file.ts'
import { systemClock } from '../../../../src/lib/clock.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import { startBroker } from '../../../../src/server/main.ts'
import { machine } from '../../../support/machine.ts'
import { opened } from '../../../support/open.ts'
import { RecordedLog } from '../../../support/recorded-log.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { until } from '../../../support/until.ts'
import { startCluster, nodeConfiguration } from '../../../support/cluster.ts'

test.each(['brokerName', 'brokerClusterName'])(
  'nodes of one group that differ in %s say so in their logs and in status',
  async (key) => {
    const dir = temporaryDirectory()
    const { namesrv } = opened(await startCluster({ nodes: 1, dir }))
    const ports = await unusedPorts(4, systemRandom)
    const logs = [new RecordedLog(), new RecordedLog()]
    for (const [at, log] of logs.entries()) {
      const properties = {
        brokerName: 'pair',
        [key]: `name-${at}`,
        namesrvAddr: namesrv,
        clusterSecretFile: localSecretFile(dir),
        brokerIP1: '127.0.0.1',
        bindAddress: '127.0.0.1',
        listenPort: String(ports[at]),
        storePathRootDir: `${dir}/pair-${at}`,
        enableDLegerCommitLog: 'true',
        dLegerGroup: 'pair',
        dLegerSelfId: `n${at}`,
        dLegerPeers: `n0-127.0.0.1:${ports[2]};n1-127.0.0.1:${ports[3]}`,
      }
      const configuration = nodeConfiguration(properties, machine)
      const clusterSecret = loadClusterSecret(configuration.options)
      const parts = { log, clock: systemClock, random: systemRandom, pid: process.pid, clusterSecret }
      opened(await startBroker(configuration, parts))
    }
    const error = `${key} is name-0 on n0 but name-1 on n1`
    await until('the error is logged', () => JSON.stringify(logs[0]?.warnings).includes(error))
    const admin = opened(new Admin({ namesrv }))
    const report = { tls: undefined, rejected: [], authFailures: new Map<string, number>() }
    const problems = async (): Promise<string> => findProblems(await readNodes(admin), report).join('\n')
    await until('status reports it', async () => (await problems()).includes(error))
    expect(await problems()).toContain(`failed the handshake with peer n1: ${error}`)
  },
)
