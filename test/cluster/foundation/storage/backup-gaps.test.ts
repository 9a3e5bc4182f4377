import { join } from 'node:path'
import { expect, test } from 'vitest'
import { Admin, Producer } from '../../../../src/client/index.ts'
import { GAP_STEP } from '../../../../src/domain/queue-gaps.ts'
import { startCluster } from '../../../support/cluster.ts'
import { opened } from '../../../support/open.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { PATIENT_SENDS } from '../../../support/tolerate-stalls.ts'
import { consume, raftmq, startRestored } from '../../support/restored-groups.ts'

test('a backup of a restored group keeps its gaps, and the next restore adds another', async () => {
  let { namesrv } = opened(await startCluster({ nodes: 1 }))
  await opened(new Admin({ namesrv })).createTopic({ topic: 'T', queues: 1 })
  const queueOffsets: number[] = []
  for (const body of ['first', 'second', 'third']) {
    if (queueOffsets.length > 0) {
      const path = join(temporaryDirectory(), 'backup')
      expect(await raftmq(['backup', 'create', path, '-n', namesrv])).toMatchObject({ error: undefined })
      namesrv = await startRestored(path)
    }
    const producer = opened(new Producer({ namesrv, ...PATIENT_SENDS }))
    await producer.start()
    queueOffsets.push((await producer.send({ topic: 'T', body })).queueOffset)
  }
  const [, second = 0, third = 0] = queueOffsets
  expect(Math.min(second, third - second)).toBeGreaterThanOrEqual(GAP_STEP)
  const bodies = await consume({ namesrv }, 'readers', ({ length }) => length >= 3)
  expect(bodies.toSorted()).toEqual(['first', 'second', 'third'])
})
