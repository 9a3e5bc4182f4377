import { expect, test } from 'vitest'
import { raftConfigOf } from '../../src/server/core-options.ts'
import { readBrokerOptions } from '../../src/broker/foundation/config/options.ts'
import { parseProperties } from '../../src/lib/properties.ts'
import { machine } from '../support/machine.ts'

test.each([
  ['', 20],
  ['raftSpareDelayMs=0', 0],
  ['raftSpareDelayMs=50', 50],
])('the configuration "%s" delays entries to a spare voter by %i ms', (line, spareDelayMs) => {
  const { options } = readBrokerOptions(parseProperties(`brokerName=broker-a\n${line}\n`, 'broker.conf'), machine)
  expect(raftConfigOf(options)).toMatchObject({ spareDelayMs })
})
