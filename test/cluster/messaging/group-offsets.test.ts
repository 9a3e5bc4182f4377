import { expect, test } from 'vitest'
import { Admin, AdminConnection, GroupOffsets, Producer } from '../../../src/client/index.ts'
import { opened } from '../../support/open.ts'
import { startCluster } from '../../support/cluster.ts'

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
