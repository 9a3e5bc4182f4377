import { expect, test } from 'vitest'
import { systemClock as clock } from '../../../src/lib/clock.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { ReplicaReader } from '../../../src/tools/load/read-replicas.ts'
import { readTopic } from '../../../testkit/read-topic.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'

test('reads from the middle of a queue in which the broker validates positions', async () => {
  const fake = opened(await FakeCluster.start())
  const { namesrv } = fake
  fake.createTopic('T', 1)
  for (const body of ['a', 'b', 'c', 'd']) fake.put('T', 0, body)
  const reader = new ReplicaReader()
  const subject = { clock, topic: 'T', group: 'G' }
  await readTopic({ ...subject, namesrv, onMessage: (message) => message.queueOffset < 2 || reader.include(message) })

  let hasRead = false
  fake.fault = ({ code, fields }) => {
    if (code !== RequestCode.PULL_MESSAGE) return undefined
    hasRead ||= fields.get('queueOffset') === '0'
    const header = { suggestWhichBrokerId: 0, nextBeginOffset: 0, minOffset: 0, maxOffset: 4 }
    return hasRead ? undefined : { code: ResponseCode.PULL_OFFSET_MOVED, header }
  }
  const bodies: string[] = []
  const reads = await reader.read({
    ...subject,
    access: { namesrv },
    idleTimeoutMs: 5_000,
    onMessage: (_replica, { body }) => void bodies.push(body.toString()),
  })
  expect([reads.map(({ error }) => error), bodies]).toEqual([[null], ['c', 'd']])
})
