import { expect, test } from 'vitest'
import { LATEST_LEVEL } from '../../src/domain/feature-levels.ts'
import { MetadataInit } from '../../src/server/metadata-init.ts'
import { readBrokerOptions } from '../../src/broker/foundation/config/options.ts'
import { silentLog } from '../../src/lib/log.ts'
import { parseProperties } from '../../src/lib/properties.ts'
import { createHarness } from '../gateway/remoting/bindings/harness.ts'
import { machine } from '../support/machine.ts'

test('a new leader updates the system topics to match a changed configuration', async () => {
  const { topics, users, featureLevel, log, clock, leadership, turn } = createHarness()
  expect(topics.get('TBW102')).toMatchObject({ readQueueNums: 8, writeQueueNums: 8, perm: 7 })
  const properties = 'brokerName=broker-a\ndefaultTopicQueueNums=3\nclusterTopicEnable=false\n'
  const { options } = readBrokerOptions(parseProperties(properties, 'broker.conf'), machine)
  const lead = async (): Promise<boolean> => {
    const tables = { topics, users, featureLevel }
    const deps = { tables, proposals: log, leadership, clock, log: silentLog, options, done() {} }
    const init = new MetadataInit({
      definesUsers: () => true,
      commonLevel: () => LATEST_LEVEL,
      ...deps,
    })
    init.roleChanged()
    await turn()
    return init.isDone
  }
  expect(await lead()).toBe(true)
  expect(topics.get('TBW102')).toMatchObject({ readQueueNums: 3, writeQueueNums: 3, perm: 7 })
  expect(topics.get('DefaultCluster')?.perm).toBe(1)
  const { counter } = topics.version
  expect(await lead()).toBe(true)
  expect(topics.version.counter).toBe(counter)
})
