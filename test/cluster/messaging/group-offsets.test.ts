import { expect, test } from 'vitest'
import { Admin, AdminConnection, GroupOffsets, Producer, PullConsumer } from '../../../src/client/index.ts'
import { opened } from '../../support/open.ts'
import { startCluster } from '../../support/cluster.ts'
import { until } from '../../support/until.ts'

test('an offset committed by an admin overrides a pending reset', async () => {
  const { namesrv } = opened(await startCluster({ nodes: 1 }))
  const admin = opened(new Admin({ namesrv }))
  await admin.createTopic({ topic: 'T', queues: 1 })
  await admin.createGroup('readers')
  const producer = opened(new Producer({ namesrv }))
  await producer.start()
  const { queue } = await producer.send({ topic: 'T', body: 'one' })
  await producer.send({ topic: 'T', body: 'two' })
  const offsets = new GroupOffsets(opened(new AdminConnection({ namesrv })))
  await offsets.reset({ group: 'readers', topic: 'T', to: 'last' })
  await offsets.commit('readers', { queue, queueOffset: 1 })
  expect(await offsets.committed('readers', queue)).toBe(1)
})

test('commit() rejects if a reset has overridden it, and a later seek is committed', async () => {
  const { namesrv } = opened(await startCluster({ nodes: 1 }))
  const admin = opened(new Admin({ namesrv }))
  await admin.createTopic({ topic: 'T', queues: 1 })
  await admin.createGroup('readers')
  const producer = opened(new Producer({ namesrv }))
  await producer.start()
  const { queue } = await producer.send({ topic: 'T', body: 'one' })
  for (const body of ['two', 'three']) await producer.send({ topic: 'T', body })
  const offsets = new GroupOffsets(opened(new AdminConnection({ namesrv })))
  const open = () => opened(new PullConsumer({ namesrv, group: 'readers', autoCommit: false })).assign([queue])
  const overridden = { code: 'CLIENT_OFFSET_RESET' }
  const consumer = open()
  const next = () => until('a message', async () => (await consumer.poll())[0]?.body.toString())

  await offsets.reset({ group: 'readers', topic: 'T', to: 'first' })
  await consumer.seek(queue, 2)
  await expect(consumer.commit()).rejects.toMatchObject(overridden)
  expect(await next()).toBe('one')

  await offsets.reset({ group: 'readers', topic: 'T', to: 1, queue })
  await expect(consumer.commit()).rejects.toMatchObject(overridden)
  expect([await next(), await offsets.committed('readers', queue)]).toEqual(['two', 1])
  await consumer.close()

  const other = open()
  await other.seek(queue, 2)
  await other.commit()
  expect(await offsets.committed('readers', queue)).toBe(2)
})
