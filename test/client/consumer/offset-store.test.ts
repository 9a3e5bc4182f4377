import { readFileSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { LocalOffsetStore } from '../../../src/client/consumer/local-offset-store.ts'
import { ABANDONED_MS } from '../../../src/client/consumer/offset-file.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const queue = { topic: 'T', brokerName: 'broker-a', queueId: 0 }
let directory = ''
let path = ''
let nowMs = 0
let members = 0
beforeEach(() => {
  directory = temporaryDirectory()
  path = join(directory, 'deep', 'offsets.json')
  nowMs = 1_700_000_000_000
})

const startIfNewer = () => Promise.resolve(undefined)

function member(): LocalOffsetStore {
  const clock = { ...systemClock, nowMs: () => nowMs }
  const store = new LocalOffsetStore({ path, clientId: `m@${members++}`, clock, log: silentLog, startIfNewer })
  onTestFinished(() => store.close())
  return store
}

/** Members that run together and commit these offsets. */
async function running(...queueOffsets: number[]): Promise<LocalOffsetStore[]> {
  const stores = queueOffsets.map(member)
  await Promise.all(stores.map((store, at) => store.commit([{ queue, queueOffset: queueOffsets[at] ?? 0 }])))
  return stores
}

async function stopped(...queueOffsets: number[]): Promise<void> {
  for (const store of await running(...queueOffsets)) await store.close()
}

const editFile = (edit: (text: string) => string): void => writeFileSync(path, edit(readFileSync(path, 'utf8')))

test('persists commits and leaves no other file', async () => {
  const store = member()
  expect(await store.read(queue)).toBeUndefined()
  await Promise.all([1, 2, 3].map((queueOffset) => store.commit([{ queue, queueOffset }])))
  await store.close()
  expect(await member().read(queue)).toBe(3)
  expect(readdirSync(join(directory, 'deep'))).toEqual(['offsets.json'])
})

test('concurrent first commits do not overwrite each other', async () => {
  const store = member()
  const queues = [0, 1, 2, 3].map((queueId) => ({ ...queue, queueId }))
  await Promise.all(queues.map((each) => store.commit([{ queue: each, queueOffset: 5 }])))
  await store.close()
  const next = member()
  expect(await Promise.all(queues.map((each) => next.read(each)))).toEqual([5, 5, 5, 5])
})

test('shows the lowest offsets to a client that knows no members', async () => {
  await running(9, 7)
  expect(JSON.parse(readFileSync(path, 'utf8'))).toMatchObject({ version: 1, offsets: { 'T@broker-a@0': 7 } })
})

describe('members that share a file', () => {
  test('continue where they stopped while the others run', async () => {
    const [first, second] = await running(100, 100)
    await second?.close()
    await first?.commit([{ queue, queueOffset: 200 }])
    expect(await member().read(queue)).toBe(100)
  })

  test('all continue where the slowest stopped, even if one gets ahead before the next starts', async () => {
    await stopped(200, 100, 300)
    for (let n = 0; n < 3; n++) {
      const store = member()
      expect(await store.read(queue)).toBe(100)
      await store.commit([{ queue, queueOffset: 400 }])
    }
  })

  test('all continue there if they start at once', async () => {
    await stopped(200, 100)
    expect(await Promise.all([member().read(queue), member().read(queue)])).toEqual([100, 100])
  })

  test('start no later than a place that another has taken', async () => {
    await stopped(100)
    await running(300)
    const returning = member()
    expect([await returning.read(queue), returning.latestStart(queue)]).toEqual([undefined, 100])
  })

  test.each([
    ['has exited', /"pid":\d+/, '"pid":2147483646', 0],
    ['had the same PID', /"startedMs":[\d.]+/, '"startedMs":1', 0],
    ['has been silent on another host', /"host":"[^"]*"/, '"host":"elsewhere"', 61_000],
  ])('take the place of a process that %s', async (_, field, crashed, laterMs) => {
    await running(100)
    editFile((text) => text.replace(field, crashed))
    nowMs += laterMs
    expect(await member().read(queue)).toBe(100)
  })

  test('remove a lock that a crash has left', async () => {
    await stopped(100)
    writeFileSync(`${path}.lock`, '')
    expect(await member().read(queue)).toBe(100)
  })

  test('forget a member only after the others have run for a week without it', async () => {
    await stopped(200, 100)
    nowMs += 2 * ABANDONED_MS
    const store = member()
    expect(await store.read(queue)).toBe(100)
    await store.commit([{ queue, queueOffset: 500 }])
    await store.close()
    expect(await member().read(queue)).toBe(500)
  })
})

test('every member continues at the offsets of a file without members', async () => {
  path = join(directory, 'offsets.json')
  writeFileSync(path, '{"version":1,"offsets":{"T@broker-a@0":50},"storedMs":{}}')
  for (let n = 0; n < 3; n++) {
    const store = member()
    expect(await store.read(queue)).toBe(50)
    await store.commit([{ queue, queueOffset: 90 }])
  }
})

test.each(['', '{', '[]', '{"version":2,"offsets":{}}', '{"version":1,"offsets":{"T@b@0":-1}}'])(
  'rejects an invalid file (%s) without overwriting it',
  async (text) => {
    path = join(directory, 'offsets.json')
    writeFileSync(path, text)
    await expect(member().commit([{ queue, queueOffset: 1 }])).rejects.toMatchObject({ code: 'CLIENT_OFFSET_FILE' })
    expect(readFileSync(path, 'utf8')).toBe(text)
  },
)
