/** Memory bounds and shutdown of the ready queue. Message ordering is covered by the scripts. */
import { expect, test } from 'vitest'
import type { AppendReply, Message } from '../../../src/raft/protocol/message.ts'
import { ReadyQueue } from '../../../src/raft/driver/ready-queue.ts'

interface Fixture {
  readonly readyQueue: ReadyQueue
  readonly save: PromiseWithResolvers<void>
  readonly sync: PromiseWithResolvers<void>
  readonly fatal: unknown[]
  readonly sent: Message[]
  /** The indexes reported as stable. */
  readonly stable: number[]
}

/** Creates a ready queue with one save and one sync in flight. */
function busyReadyQueue(): Fixture {
  const save = Promise.withResolvers<void>()
  const sync = Promise.withResolvers<void>()
  const fatal: unknown[] = []
  const sent: Message[] = []
  const stable: number[] = []
  const readyQueue = new ReadyQueue({
    stableStore: {
      load: () => ({ term: 0, vote: null, isSynced: false, trusted: true, clusterId: null }),
      save: () => save.promise,
    },
    syncLog: () => sync.promise,
    send: (message) => sent.push(message),
    stable: (index) => stable.push(index),
    released: () => undefined,
    fatal: (error) => fatal.push(error),
  })
  const hardState = { term: 1, vote: null, isSynced: true, trusted: true, clusterId: null }
  readyQueue.put({ hardState, messages: [], afterStable: [], lastIndex: 1 }, true)
  return { readyQueue, save, sync, fatal, sent, stable }
}

test('close waits for in-flight operations and resolves even if they fail', async () => {
  const { readyQueue, save, sync, fatal } = busyReadyQueue()
  let isClosed = false
  const closed = readyQueue.close().then(() => {
    isClosed = true
  })
  save.reject(new Error('save failed'))
  await Promise.resolve()
  await Promise.resolve()
  expect(isClosed).toBe(false)
  sync.reject(new Error('sync failed'))
  await closed
  expect(fatal.map(String)).toEqual(['Error: save failed', 'Error: sync failed'])
})

test('keeps only the latest acknowledgement while a sync is blocked', async () => {
  const { readyQueue, save, sync, sent, stable } = busyReadyQueue()
  save.resolve()
  await turns()
  const to = { from: 'a', to: 'b', term: 1, session: 1 }
  const commit = { type: 'commit', commit: 1, ...to } as const
  const ack = (match: number): AppendReply => {
    return { type: 'appendReply', match, end: match, durable: match, syncIncarnation: 0, ...to }
  }
  for (let round = 1; round <= 1_000; round++) {
    const afterStable = round % 10 === 0 ? [ack(round)] : []
    readyQueue.put({ hardState: undefined, messages: [commit], afterStable, lastIndex: 1 }, false)
  }
  expect(sent).toHaveLength(1_000)
  expect(stable).toEqual([])
  sync.resolve()
  await turns()
  expect(sent.slice(1_000)).toEqual([ack(1_000)])
  expect(stable).toEqual([1])
})

test('bounds queued messages while a hard state save is blocked, keeping the latest', async () => {
  const { readyQueue, save, sync, sent, stable } = busyReadyQueue()
  sync.resolve()
  const to = { from: 'a', to: 'b', term: 1, session: 1 }
  for (let round = 1; round <= 10_000; round++) {
    const afterStable = [{ type: 'appendReply', match: 1, end: 1, durable: 1, syncIncarnation: 0, ...to } as const]
    readyQueue.put(
      { hardState: undefined, messages: [{ type: 'commit', commit: round, ...to }], afterStable, lastIndex: 1 },
      false,
    )
  }
  await turns()
  expect([sent, stable]).toEqual([[], []])
  save.resolve()
  await turns()
  expect(sent.length).toBeLessThan(1_100)
  expect(sent.findLast(({ type }) => type === 'commit')).toMatchObject({ commit: 10_000 })
  expect(sent.at(-1)).toMatchObject({ type: 'appendReply', match: 1 })
  expect(stable).toEqual([1])
})

async function turns(): Promise<void> {
  for (let turn = 0; turn < 10; turn++) await Promise.resolve()
}
