/** A lite key whose gateway has failed is released before its invisible time ends. */
import { expect, test } from 'vitest'
import { callAsGateway } from '../../sim/node/features/gateway-call.ts'
import { subscriptionGroup } from '../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../src/broker/foundation/metadata/topics.ts'
import { present } from '../../src/lib/assert.ts'
import { encodeBatch } from '../../src/message/batch.ts'
import { decodeRecords } from '../../src/message/record.ts'
import type { OperationName, RequestOf } from '../../testkit/operations.ts'
import { idleGroup } from './scripted-requests.ts'

const HOUR_MS = 3_600_000
const topic = 'parent'
const binding = { topic, group: 'readers' }

test('releases the keys of a holder that no gateway reports, and only those', async () => {
  const { cluster, host, run, wait } = await idleGroup({ nodes: 3 })
  const call = <Name extends OperationName>(name: Name, request: RequestOf<Name>) =>
    run(callAsGateway(host, cluster.leader, name, request))
  async function pop(more: Partial<RequestOf<'popLite'>> = {}) {
    const request = { ...binding, clientId: 'one', maxCount: 32, invisibleMs: HOUR_MS, ...more }
    const { slices, deliveries, popTimeMs } = await call('popLite', request)
    const bodies = decodeRecords(Buffer.concat(slices)).map(({ body }) => String(body))
    return {
      received: bodies.map((body, at) => `${body}:${deliveries[at]?.reconsumeTimes}`),
      first: () => ({ ...present(deliveries[0], 'a message'), ...binding, popTimeMs }),
    }
  }
  const take = (response: string, consumer: string, more = {}) =>
    pop({ maxCount: 1, holder: { response, consumer }, ...more })
  const alive = ['alive', 'retry']

  await call('updateTopics', { topics: [topicConfig(topic, { attributes: { '+message.type': 'LITE' } })] })
  const members = ['lost', 'gone', 'kept', 'delayed', 'acked', 'sibling', 'repeated'].flatMap((key) =>
    (key === 'acked' ? [0] : [0, 1]).map((at) => ({
      flag: 0,
      body: Buffer.from(`${key}.${at}`),
      properties: `__LITE_TOPIC\u0001${key}\u0002`,
    })),
  )
  await call('send', { topic, queueId: 0, body: encodeBatch(members), isBatch: true, bornMs: 0 })
  const attributes = { '+lite.bind.topic': topic, '+lite.sub.wildcard': 'true' }
  await call('updateGroups', { groups: [subscriptionGroup(binding.group, { attributes })] })

  await take('lost', 'alive')
  const gone = await take('gone', 'dead')
  await call('keepOrderedPops', { alive, received: ['gone'] })
  await call('changeLiteInvisibility', { ...gone.first(), invisibleMs: HOUR_MS, isRenewal: true })
  await take('kept', 'alive')
  await call('keepOrderedPops', { alive, received: ['kept'] })
  await call('changeLiteInvisibility', { ...(await take('delayed', 'dead')).first(), invisibleMs: HOUR_MS })
  await call('ackLite', { ...binding, acks: [(await take('acked', 'alive', { maxCount: 2 })).first()] })
  await take('first', 'alive', { attemptId: 'attempt' })
  expect((await take('retry', 'alive', { attemptId: 'attempt' })).received).toEqual(['repeated.0:0'])

  for (let round = 0; round < 50; round++) {
    await call('keepOrderedPops', { alive, received: [] })
    await wait(100)
  }
  expect((await pop()).received.sort()).toEqual(['gone.0:1', 'lost.0:0'])
  expect((await pop({ waitMs: 500 })).received).toEqual([])
})
