/** Snapshot transfer: chunk ordering, flow control and failures on either side. */
import { describe, expect, test } from 'vitest'
import { raftErrors } from '../../../src/raft/protocol/errors.ts'
import type { Append, ResetChunk, ResetReply } from '../../../src/raft/protocol/message.ts'
import type { LogState, ResetMeta, ResetSource } from '../../../src/raft/protocol/ports.ts'
import { SnapshotReceiver } from '../../../src/raft/snapshot/snapshot-receiver.ts'
import { SnapshotSender } from '../../../src/raft/snapshot/snapshot-sender.ts'

const membership = { index: 1, membership: { voters: ['a', 'b'], outgoing: [], learners: [] } }
const meta: ResetMeta = { start: { index: 9, term: 2 }, membership, byteLength: 10 }
const restored: LogState = { start: meta.start, runs: [], memberships: [membership] }

async function settle(): Promise<void> {
  for (let round = 0; round < 20; round++) await Promise.resolve()
}

function chunk(position: number, change: Partial<ResetChunk> = {}): ResetChunk {
  return { type: 'resetChunk', from: 'a', to: 'b', term: 2, session: 1, reset: 1, meta, position, ...change }
}

const bytes = (from: number, to: number): Uint8Array => Uint8Array.from({ length: to - from }, (_, at) => from + at)

function receiver(failWith?: Error): { receiver: SnapshotReceiver; log: string[]; got: number[]; news: boolean[] } {
  const log: string[] = []
  const news: boolean[] = []
  const got: number[] = []
  return {
    log,
    got,
    news,
    receiver: new SnapshotReceiver({
      apply: async (_meta, chunks) => {
        got.length = 0
        for await (const each of chunks) got.push(...each)
        if (failWith !== undefined) throw failWith
        return restored
      },
      taken: (message, position) => log.push(`acked ${position} of transfer ${message.reset}`),
      done: (state, last) => log.push(`done ${state.start.index} with the chunk at ${last.position}`),
      refused: (_error, isNews) => {
        log.push('failed')
        news.push(isNews)
      },
      fatal: (error) => log.push(`fatal ${String(error)}`),
    }),
  }
}

describe('SnapshotReceiver', () => {
  test('acknowledges each chunk once the store consumed it, and completes with the last', async () => {
    const { receiver: end, log, got } = receiver()
    end.take(chunk(0), [bytes(0, 4)])
    await settle()
    end.take(chunk(4), [bytes(4, 8)])
    await settle()
    expect(end.isActive).toBe(true)
    end.take(chunk(8), [bytes(8, 10)])
    await settle()
    expect(got).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9])
    expect(log).toEqual(['acked 4 of transfer 1', 'acked 8 of transfer 1', 'done 9 with the chunk at 8'])
    expect(end.isActive).toBe(false)
  })

  test('replies with its position to a duplicate or out-of-order chunk', async () => {
    const { receiver: end, log, got } = receiver()
    end.take(chunk(0), [bytes(0, 4)])
    await settle()
    end.take(chunk(0), [bytes(0, 4)])
    end.take(chunk(8), [bytes(8, 10)])
    await settle()
    expect(log).toEqual(['acked 4 of transfer 1', 'acked 4 of transfer 1', 'acked 4 of transfer 1'])
    expect(got).toEqual([0, 1, 2, 3])
  })

  test('requests position 0 for an unknown transfer', () => {
    const { receiver: end, log } = receiver()
    end.take(chunk(4), [bytes(4, 8)])
    expect(log).toEqual(['acked 0 of transfer 1'])
    expect(end.isActive).toBe(false)
  })

  test('aborts for a new transfer and accepts it once the store has released the old one', async () => {
    const { receiver: end, log, got } = receiver()
    end.take(chunk(0), [bytes(0, 4)])
    await settle()
    end.take(chunk(0, { reset: 2 }), [bytes(0, 4)])
    await settle()
    expect(log).toEqual(['acked 4 of transfer 1', 'failed'])
    end.take(chunk(0, { reset: 2 }), [bytes(0, 10)])
    await settle()
    expect(got).toHaveLength(10)
    expect(log.at(-1)).toBe('done 9 with the chunk at 0')
  })

  test('aborts on a term change and on stop', async () => {
    const { receiver: end, log } = receiver()
    end.take(chunk(0), [bytes(0, 4)])
    await settle()
    end.abortUnless(2)
    await settle()
    expect(end.isActive).toBe(true)
    end.abortUnless(3)
    await settle()
    expect(end.isActive).toBe(false)
    end.take(chunk(0), [bytes(0, 4)])
    await settle()
    end.stop()
    await settle()
    expect(log.filter((line) => line === 'failed')).toHaveLength(2)
  })

  test('aborts on an append from a later session of its leader, but not on a delayed one', async () => {
    const { receiver: end, log } = receiver()
    const append: Append = {
      type: 'append',
      from: 'a',
      to: 'b',
      term: 2,
      session: 2,
      prevIndex: 9,
      prevTerm: 2,
      runs: [],
      memberships: [],
      commit: 9,
      durable: true,
    }
    end.take(chunk(0, { session: 2 }), [bytes(0, 4)])
    await settle()
    for (const late of [append, { ...append, session: 1 }, { ...append, from: 'c', session: 3 }]) end.overtakenBy(late)
    await settle()
    expect(end.isActive).toBe(true)
    end.overtakenBy({ ...append, session: 3 })
    await settle()
    expect([end.isActive, log.at(-1)]).toEqual([false, 'failed'])
  })

  test.each([
    ['an invalid snapshot', 'RAFT_BAD_ENTRIES'],
    ['a full disk', 'RAFT_LOG_FULL'],
  ] as const)('reports a retriable failure after %s', async (_what, code) => {
    const bad = receiver(raftErrors.create(code, 'no'))
    bad.receiver.take(chunk(0), [bytes(0, 10)])
    await settle()
    expect(bad.log).toEqual(['failed'])
  })

  test('flags a repeated error as new only the first time', async () => {
    const { receiver: end, news } = receiver(raftErrors.create('RAFT_LOG_FULL', 'no'))
    for (let round = 0; round < 3; round++) {
      end.take(chunk(0), [bytes(0, 10)])
      await settle()
    }
    end.take(chunk(0), [bytes(0, 4)])
    end.stop()
    await settle()
    expect(news).toEqual([true, false, false, true])
  })

  test('treats any other store error as fatal', async () => {
    const broken = receiver(new Error('disk'))
    broken.receiver.take(chunk(0), [bytes(0, 10)])
    await settle()
    expect(broken.log).toEqual(['fatal Error: disk'])
  })
})

function sender(sources: readonly (ResetSource | Error)[]): {
  sender: SnapshotSender
  sent: number[]
  failed: string[]
  go: { on: boolean }
} {
  const sent: number[] = []
  const failed: string[] = []
  const go = { on: true }
  let opened = 0
  return {
    sent,
    failed,
    go,
    sender: new SnapshotSender({
      session: 1,
      reset: 1,
      chunkBytes: 4,
      repeatMs: 100,
      open: () => {
        const source = sources[Math.min(opened++, sources.length - 1)]
        return source === undefined || source instanceof Error
          ? Promise.reject(source ?? new Error())
          : Promise.resolve(source)
      },
      send: (_meta, position) => {
        if (go.on) sent.push(position)
        return go.on
      },
      failed: (error) => failed.push(String(error)),
    }),
  }
}

function source(onClose: () => void = () => {}): ResetSource {
  return {
    meta,
    read: (position, length) => Promise.resolve(bytes(position, Math.min(position + length, 10))),
    close: onClose,
  }
}

function reply(position: number, change: Partial<ResetReply> = {}): ResetReply {
  const same = { type: 'resetReply', from: 'b', to: 'a', term: 2, session: 1, reset: 1, match: 0, filling: 0 } as const
  return { ...same, position, done: false, ...change }
}

describe('SnapshotSender', () => {
  test('sends the next chunk on acknowledgement, resends on timeout, and closes when done', async () => {
    let closed = 0
    const { sender: end, sent } = sender([source(() => closed++)])
    await settle()
    end.replied(reply(4))
    await settle()
    expect(sent).toEqual([0, 4])
    end.tick(1000)
    end.tick(1050)
    await settle()
    expect(sent).toEqual([0, 4])
    end.tick(1100)
    await settle()
    expect(sent).toEqual([0, 4, 4])
    end.replied(reply(0, { reset: 7 }))
    end.replied(reply(10, { done: true }))
    await settle()
    expect(sent).toEqual([0, 4, 4])
    expect(closed).toBe(1)
    expect(end.isClosed).toBe(true)
  })

  test('resumes from the position that the follower reports', async () => {
    const { sender: end, sent } = sender([source()])
    await settle()
    end.replied(reply(8))
    await settle()
    end.replied(reply(0))
    await settle()
    expect(sent).toEqual([0, 8, 0])
  })

  test('closes when the follower no longer needs the snapshot', async () => {
    const { sender: end, go } = sender([source()])
    go.on = false
    await settle()
    expect(end.isClosed).toBe(true)
  })

  test('retries after failing to open or read the snapshot', async () => {
    const unreadable: ResetSource = { ...source(), read: () => Promise.reject(new Error('read')) }
    const { sender: end, sent, failed } = sender([new Error('open'), unreadable, source()])
    await settle()
    expect(failed).toEqual(['Error: open'])
    end.tick(0)
    end.tick(50)
    await settle()
    expect(failed).toHaveLength(1)
    end.tick(100)
    await settle()
    expect(failed).toEqual(['Error: open', 'Error: read'])
    end.tick(200)
    end.tick(300)
    await settle()
    expect(sent).toEqual([0])
  })

  test('closes a source that opens after the sender was closed', async () => {
    let closed = 0
    const { sender: end, sent } = sender([source(() => closed++)])
    end.close()
    await settle()
    expect(closed).toBe(1)
    expect(sent).toEqual([])
  })
})
