import { expect, test } from 'vitest'
import { proposalOptionsOf, raftConfigOf, slaveAckOptionsOf } from '../../src/server/core-options.ts'
import { readBrokerOptions } from '../../src/broker/foundation/config/options.ts'
import { LiveConfiguration } from '../../src/broker/foundation/config/live-configuration.ts'
import { LogBacklog } from '../../src/broker/foundation/replication/log-backlog.ts'
import { silentLog } from '../../src/lib/log.ts'
import { parseProperties } from '../../src/lib/properties.ts'
import { machine } from '../support/machine.ts'
import { ManualClock } from '../support/manual-clock.ts'

test.each([
  ['', 20],
  ['raftSpareDelayMs=0', 0],
  ['raftSpareDelayMs=50', 50],
])('the configuration "%s" delays entries to a spare voter by %i ms', (line, spareDelayMs) => {
  const { options } = readBrokerOptions(parseProperties(`brokerName=broker-a\n${line}\n`, 'broker.conf'), machine)
  expect(raftConfigOf(options)).toMatchObject({ spareDelayMs })
})

test('the send queue and the wait for slaves follow a change at run time', () => {
  const file = readBrokerOptions(parseProperties('brokerName=b\nbrokerRole=SYNC_MASTER\n', 'broker.conf'), machine)
  const configuration = new LiveConfiguration(file, { clock: new ManualClock(), log: silentLog })
  const backlog = new LogBacklog(proposalOptionsOf(configuration.options))
  const slaveAcks = slaveAckOptionsOf(configuration.options)
  configuration.update(
    'waitTimeMillsInSendQueue=2200\nslaveTimeout=700\nhaMaxGapNotInSync=5\nhaHousekeepingInterval=4000',
  )
  expect(backlog.queueTimeoutMs).toBe(2_200)
  expect({ ...slaveAcks }).toMatchObject({ timeoutMs: 700, maxGapBytes: 5, contactTimeoutMs: 4_000 })
  configuration.update('brokerFastFailureEnable=false')
  expect(backlog.queueTimeoutMs).toBe(Infinity)
})
