/** The machines of a group get other addresses, all at once. */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startBroker } from '../../src/server/main.ts'
import { readBrokerOptions } from '../../src/broker/config/options.ts'
import type { RunningBroker } from '../../src/server/running-broker.ts'
import { unusedPorts } from '../../src/cluster/free-ports.ts'
import { thisMachine } from '../../src/host/machine.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import { propertiesOf } from '../../src/lib/properties.ts'
import { opened } from '../support/open.ts'
import { temporaryFolder } from '../support/temporary-folder.ts'
import { until } from '../support/until.ts'

const ids = ['n0', 'n1', 'n2']

/** Three nodes, with ports that none of them had before. */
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
    return opened(await startBroker(readBrokerOptions(propertiesOf(properties, 'a test'), thisMachine()), parts))
  })
  return Promise.all(starting)
}

const leader = (nodes: readonly RunningBroker[]): RunningBroker | undefined =>
  nodes.find(({ status }) => status.role === 'leader')

test('a group whose machines have other addresses finds itself by those that the files say', {
  timeout: 60_000,
}, async () => {
  const dir = temporaryFolder()
  const before = await startAll(dir)
  await until('one leads', () => leader(before))
  await until('all follow it', () => before.every(({ status }) => status.leader !== null))
  await Promise.all(before.map((node) => node.close()))
  const after = await startAll(dir)
  const first = await until('one leads again', () => leader(after))
  // By now all know what the log says of their addresses.
  await first.close()
  const left = after.filter((node) => node !== first)
  await until('another one takes over', () => leader(left))
  await until('and is followed', () => left.every(({ status }) => status.leader === leader(left)?.status.leader))
  expect(leader(left)?.status.leader).not.toBeNull()
})
