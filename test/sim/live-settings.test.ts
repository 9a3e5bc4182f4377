import { expect, test } from 'vitest'
import { BROKER } from '../../sim/node/machine.ts'
import { namesrvAddr } from '../../sim/node/name-server.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { clusterInfoRequest } from '../../src/client/core/broker-client.ts'
import { parseBrokerGroups } from '../../src/client/core/topic-route.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { idleGroup } from './scripted-requests.ts'

test('a group moves to other name servers without a restart or an election', async () => {
  const namesrvs = namesrvAddr.split(';')
  const { cluster, host, sendRequest, wait } = await idleGroup({ nodes: 3 })
  const { terms } = cluster
  const membersAt = async (namesrv: string): Promise<number> => {
    const { body } = await runWithTimeout(cluster, 5_000, 'a response', host.invoke(namesrv, clusterInfoRequest))
    return parseBrokerGroups(body).find(({ brokerName }) => brokerName === BROKER)?.addresses.size ?? 0
  }
  for (const chosen of namesrvs) {
    for (const machine of cluster.machines) {
      const response = await sendRequest(
        RequestCode.UPDATE_BROKER_CONFIG,
        {},
        Buffer.from(`namesrvAddr=${chosen}`),
        machine,
      )
      expect([response.code, response.remark]).toEqual([ResponseCode.SUCCESS, undefined])
    }
    await wait(2_000)
    for (const namesrv of namesrvs) expect(await membersAt(namesrv)).toBe(namesrv === chosen ? 3 : 0)
  }
  expect(cluster.terms).toBe(terms)
})
