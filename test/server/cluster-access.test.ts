import { expect, test } from 'vitest'
import { consumeOperations } from '../../src/broker/messaging/consume/operations.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import { DamagedFrames } from '../../src/net/frame-checksum.ts'
import { ClusterAccess, type ClusterAccessDeps } from '../../src/server/cluster-access.ts'
import { shaped } from '../../testkit/json.ts'
import { forwardingNode } from '../support/forwarding.ts'
import { opened } from '../support/open.ts'
import { clusterWithTopic } from '../support/sending.ts'
import { until } from '../support/until.ts'

test('a broker group that does not relay, like a stock one, is reported as refusing', async () => {
  const { namesrv } = await clusterWithTopic()
  const parts = { clock: systemClock, log: silentLog, random: systemRandom, namesrvs: () => [namesrv] }
  const network = { ...forwardingNode(), listeners: { damagedFrames: new DamagedFrames(parts) } }
  const access = opened(
    new ClusterAccess(shaped<ClusterAccessDeps>({ options: { brokerName: 'other' }, parts, network })),
  )
  const { otherGroups } = access
  const refusal = async () => {
    await otherGroups.call('broker-a', consumeOperations.listTopicConsumers, { topic: 'T' }).catch(() => undefined)
    return otherGroups.refusalOf('broker-a')
  }
  // A slow machine can reach the deadline before the refusal arrives.
  expect(await until('the refusal', refusal)).toBeTypeOf('string')
})
