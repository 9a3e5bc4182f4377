/** All members of a group change their addresses at the same time. */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startBroker } from '../../../../src/server/main.ts'
import type { RunningBroker } from '../../../../src/server/running-broker.ts'
import { unusedPorts } from '../../../../src/local-cluster/free-ports.ts'
import { systemClock } from '../../../../src/lib/clock.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import { opened } from '../../../support/open.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { until } from '../../../support/until.ts'
import { nodeConfiguration } from '../../../support/cluster.ts'

const ids = ['n0', 'n1', 'n2']

/** Starts three nodes on previously unused ports. */
async function startAll(dir: string): Promise<readonly RunningBroker[]> {
  const ports = await unusedPorts(2 * ids.length, systemRandom)
  const peers = ids.map((id, at) => `${id}-127.0.0.1:${ports[at]}`).join(';')
  const parts = { log: silentLog, clock: systemClock, random: systemRandom, pid: process.pid }
  const starting = ids.map(async (id, at) => {
    const properties = {
      brokerName: 'broker-a',
      brokerIP1: '127.0.0.1',
      bindAddress: '127.0.0.1',
      vipChannel: 'false',
      listenPort: String(ports[ids.length + at]),
      enableDLegerCommitLog: 'true',
      dLegerGroup: 'broker-a',
      dLegerSelfId: id,
      dLegerPeers: peers,
      storePathRootDir: join(dir, id),
    }
    return opened(await startBroker(nodeConfiguration(properties), parts))
  })
  return Promise.all(starting)
}

const leader = (nodes: readonly RunningBroker[]): RunningBroker | undefined =>
  nodes.find(({ status }) => status.role === 'leader')

test('a group restarted on new addresses uses the peers from its configuration files', async () => {
  const dir = temporaryDirectory()
  const before = await startAll(dir)
  await until('a leader is elected', () => leader(before))
  await until('all nodes follow the leader', () => before.every(({ status }) => status.leader !== null))
  await Promise.all(before.map((node) => node.close()))
  const after = await startAll(dir)
  const first = await until('a leader is elected after the move', () => leader(after))
  // By now every node has applied the old addresses from the log.
  await first.close()
  const left = after.filter((node) => node !== first)
  await until('another leader is elected', () => leader(left))
  await until('the remaining node follows it', () =>
    left.every(({ status }) => status.leader === leader(left)?.status.leader),
  )
  expect(leader(left)?.status.leader).not.toBeNull()
})
