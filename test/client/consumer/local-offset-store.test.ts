import { readFileSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { localOffsetStore } from '../../../src/client/consumer/local-offset-store.ts'
import { temporaryFolder } from '../../support/temporary-folder.ts'

const queue = { topic: 'T', brokerName: 'broker-a', queueId: 0 }
let folder = ''
beforeEach(() => {
  folder = temporaryFolder()
})

test('what is committed is read back by the next store, and no half-written file stays', async () => {
  const path = join(folder, 'deep', 'offsets.json')
  const store = localOffsetStore(path)
  expect(await store.read(queue)).toBeUndefined()
  await Promise.all([1, 2, 3].map((queueOffset) => store.commit([{ queue, queueOffset }])))
  expect(await localOffsetStore(path).read(queue)).toBe(3)
  expect(readdirSync(join(folder, 'deep'))).toEqual(['offsets.json'])
})

test('a commit leaves the offsets of other queues as they are', async () => {
  const path = join(folder, 'offsets.json')
  await localOffsetStore(path).commit([{ queue, queueOffset: 7 }])
  await localOffsetStore(path).commit([{ queue: { ...queue, queueId: 1 }, queueOffset: 9 }])
  expect(JSON.parse(readFileSync(path, 'utf8'))).toEqual({
    version: 1,
    offsets: { 'T@broker-a@0': 7, 'T@broker-a@1': 9 },
  })
})

test('queues that begin at the same time keep the offsets of each other', async () => {
  const path = join(folder, 'offsets.json')
  const store = localOffsetStore(path)
  const queues = [0, 1, 2, 3].map((queueId) => ({ ...queue, queueId }))
  await Promise.all(queues.map((each) => store.commit([{ queue: each, queueOffset: 5 }])))
  const next = localOffsetStore(path)
  expect(await Promise.all(queues.map((each) => next.read(each)))).toEqual([5, 5, 5, 5])
})

test('two members that were given one file leave a whole one', async () => {
  const path = join(folder, 'offsets.json')
  const stores = ['a@1', 'b@2'].map((clientId) => localOffsetStore(path, { clientId }))
  for (let queueOffset = 1; queueOffset <= 20; queueOffset++) {
    await Promise.all(stores.map((store) => store.commit([{ queue, queueOffset }])))
  }
  expect(await localOffsetStore(path).read(queue)).toBe(20)
  expect(readdirSync(folder)).toEqual(['offsets.json'])
})

test.each(['', '{', '[]', '{"version":2,"offsets":{}}', '{"version":1,"offsets":{"T@b@0":-1}}'])(
  'a file that is none of ours (%s) is refused, not overwritten',
  async (text) => {
    const path = join(folder, 'offsets.json')
    writeFileSync(path, text)
    await expect(localOffsetStore(path).commit([{ queue, queueOffset: 1 }])).rejects.toMatchObject({
      code: 'CLIENT_OFFSET_FILE',
    })
    expect(readFileSync(path, 'utf8')).toBe(text)
  },
)
