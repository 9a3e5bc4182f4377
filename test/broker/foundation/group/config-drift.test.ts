import { expect, test } from 'vitest'
import { ConfigDrift } from '../../../../src/broker/foundation/group/config-drift.ts'
import { LiveConfiguration } from '../../../../src/broker/foundation/config/live-configuration.ts'
import { readBrokerOptions } from '../../../../src/broker/foundation/config/options.ts'
import type { ServiceHandler } from '../../../../src/broker/foundation/peers/service-handlers.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { parseProperties } from '../../../../src/lib/properties.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { RecordedLog } from '../../../support/recorded-log.ts'
import { machine } from '../../../support/machine.ts'
import { testTasks } from '../../../support/tasks.ts'

/** Nodes n0 (the leader if `isReady`) and n1, with the given configuration file contents. */
function group(isReady: boolean, own: string, other: string) {
  const [clock, log] = [new ManualClock(), new RecordedLog()]
  const read = (lines: string): LiveConfiguration =>
    new LiveConfiguration(readBrokerOptions(parseProperties(lines, 'f'), machine), { clock, log: silentLog })
  const [local, remote] = [read(own), read(other)]
  let registered: ServiceHandler | undefined
  const common = { leadership: { isReady }, tasks: testTasks({ clock }) }
  const noPeers = { ids: [], sendRequest: () => Promise.reject(new Error('no peers')) }
  const peers = { ...noPeers, handle: (_method: string, handler: ServiceHandler) => void (registered = handler) }
  void new ConfigDrift({ ...common, log: silentLog, configuration: remote, peers })
  const sendRequest = async () => ({
    meta: (await registered?.('n0', null, Buffer.alloc(0)))?.meta,
    payload: Buffer.alloc(0),
  })
  void new ConfigDrift({
    ...common,
    log,
    configuration: local,
    peers: { ids: ['n1'], handle: () => undefined, sendRequest },
  })
  const check = async (times: number): Promise<readonly object[]> => {
    for (let checks = 0; checks < times; checks++) {
      clock.advance(120_000)
      await new Promise((resolve) => setImmediate(resolve))
    }
    return log.warnings.map(({ fields }) => fields)
  }
  return { check, remote }
}

test('the leader warns once about a member whose group-wide settings differ', async () => {
  const { check, remote } = group(true, 'fileReservedTime=1\nflushDiskType=ASYNC_FLUSH', 'maxMessageSize=1000')
  expect(await check(1)).toEqual([])
  const size = { member: 'n1', differs: 'maxMessageSize is 4194304 on this node and 1000 on the member' }
  expect(await check(3)).toEqual([size])
  remote.update('maxMessageSize=4194304\nautoCreateTopicEnable=false')
  expect(await check(3)).toEqual([
    size,
    { member: 'n1', differs: 'autoCreateTopicEnable is true on this node and false on the member' },
  ])
})

test('a follower does not compare settings', async () => {
  expect(await group(false, '', 'maxMessageSize=1000').check(3)).toEqual([])
})
