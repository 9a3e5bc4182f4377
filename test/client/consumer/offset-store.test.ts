import { readFileSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { localOffsetStore } from '../../../src/client/consumer/offset-store.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const queue = { topic: 'T', brokerName: 'broker-a', queueId: 0 }
let directory = ''
beforeEach(() => {
  directory = temporaryDirectory()
})

test('persists commits and leaves no temporary file', async () => {
  const path = join(directory, 'deep', 'offsets.json')
  const store = localOffsetStore(path)
  expect(await store.read(queue)).toBeUndefined()
  await Promise.all([1, 2, 3].map((queueOffset) => store.commit([{ queue, queueOffset }])))
  expect(await localOffsetStore(path).read(queue)).toBe(3)
  expect(readdirSync(join(directory, 'deep'))).toEqual(['offsets.json'])
})

test('a commit preserves the offsets of other queues', async () => {
  const path = join(directory, 'offsets.json')
  await localOffsetStore(path).commit([{ queue, queueOffset: 7 }])
  await localOffsetStore(path).commit([{ queue: { ...queue, queueId: 1 }, queueOffset: 9 }])
  expect(JSON.parse(readFileSync(path, 'utf8'))).toEqual({
    version: 1,
    offsets: { 'T@broker-a@0': 7, 'T@broker-a@1': 9 },
    storedMs: {},
  })
})

test('concurrent first commits do not overwrite each other', async () => {
  const path = join(directory, 'offsets.json')
  const store = localOffsetStore(path)
  const queues = [0, 1, 2, 3].map((queueId) => ({ ...queue, queueId }))
  await Promise.all(queues.map((each) => store.commit([{ queue: each, queueOffset: 5 }])))
  const next = localOffsetStore(path)
  expect(await Promise.all(queues.map((each) => next.read(each)))).toEqual([5, 5, 5, 5])
})

test('two members sharing a file do not corrupt it', async () => {
  const path = join(directory, 'offsets.json')
  const stores = ['a@1', 'b@2'].map((clientId) => localOffsetStore(path, { clientId }))
  for (let queueOffset = 1; queueOffset <= 20; queueOffset++) {
    await Promise.all(stores.map((store) => store.commit([{ queue, queueOffset }])))
  }
  expect(await localOffsetStore(path).read(queue)).toBe(20)
  expect(readdirSync(directory)).toEqual(['offsets.json'])
})

test.each(['', '{', '[]', '{"version":2,"offsets":{}}', '{"version":1,"offsets":{"T@b@0":-1}}'])(
  'rejects an invalid file (%s) without overwriting it',
  async (text) => {
    const path = join(directory, 'offsets.json')
    writeFileSync(path, text)
    await expect(localOffsetStore(path).commit([{ queue, queueOffset: 1 }])).rejects.toMatchObject({
      code: 'CLIENT_OFFSET_FILE',
    })
    expect(readFileSync(path, 'utf8')).toBe(text)
  },
)
