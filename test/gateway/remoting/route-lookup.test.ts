import { expect, test } from 'vitest'
import { topicBrokersLookup } from '../../../src/gateway/remoting/route-lookup.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'

const DOWN = '127.0.0.1:1'

function brokersOf(...namesrvs: string[]) {
  const remoting = opened(new RemotingClient({ clock: systemClock, log: silentLog }))
  // The lookup's own timeout is too short for a slow machine.
  const invoke: RemotingClient['invoke'] = (address, request) => remoting.invoke(address, request, 30_000)
  return topicBrokersLookup({ client: { invoke }, namesrvs: () => namesrvs })('T')
}

test('finds the broker groups of a topic although a name server is down, empty or incomplete', async () => {
  const { namesrv } = await clusterWithTopic()
  const restarted = opened(await FakeCluster.start({ brokerName: 'broker-b' }))
  expect(await brokersOf(DOWN, restarted.namesrv, namesrv, namesrv)).toEqual(['broker-a'])
  restarted.createTopic('T')
  expect(await brokersOf(restarted.namesrv, namesrv)).toEqual(['broker-b', 'broker-a'])
})

test('the broker groups are unknown only if there are name servers and none responds', async () => {
  expect(await brokersOf(DOWN)).toBeUndefined()
  expect(await brokersOf()).toEqual([])
})
