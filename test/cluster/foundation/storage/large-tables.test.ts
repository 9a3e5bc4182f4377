import { expect, test } from 'vitest'
import { allGroupConfigs } from '../../../../src/client/admin/base/config-tables.ts'
import { AdminConnection } from '../../../../src/client/index.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { opened } from '../../../support/open.ts'
import { startCluster } from '../../../support/cluster.ts'

test('the admin client reads a table of several pages', async () => {
  const { namesrv } = opened(await startCluster({ nodes: 1 }))
  const connection = opened(new AdminConnection({ namesrv }))
  const broker = await connection.brokerOf('broker-a')
  const names = Array.from({ length: 5_100 }, (_, at) => `g${at}`)
  for (let from = 0; from < names.length; from += 510) {
    const groupConfigList = names.slice(from, from + 510).map((groupName) => ({ groupName }))
    const body = Buffer.from(JSON.stringify({ groupConfigList }))
    await connection.leader(broker, { code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST, body })
  }
  const { subscriptionGroupTable } = await allGroupConfigs(connection, broker)
  expect([...subscriptionGroupTable.keys()].filter((name) => name.startsWith('g'))).toEqual(names.sort())
})
