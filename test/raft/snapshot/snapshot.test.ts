/** Snapshot transfer: chunk ordering, flow control and failures on either side. */
import { describe, expect, test } from 'vitest'
import { raftErrors } from '../../../src/raft/protocol/errors.ts'
import type { Append, SnapshotChunk, SnapshotReply } from '../../../src/raft/protocol/message.ts'
import type { LogState, SnapshotSource } from '../../../src/raft/protocol/ports.ts'
import type { SnapshotMeta } from '../../../src/raft/protocol/types.ts'
import { SnapshotReceiver } from '../../../src/raft/snapshot/snapshot-receiver.ts'
import { SnapshotSender } from '../../../src/raft/snapshot/snapshot-sender.ts'

const membership = { index: 1, membership: { voters: ['a', 'b'], outgoing: [], learners: [] } }
const meta: SnapshotMeta = { start: { index: 9, term: 2 }, membership, byteLength: 10 }
const restored: LogState = { start: meta.start, runs: [], memberships: [membership] }

async function settle(): Promise<void> {
  for (let round = 0; round < 20; round++) await Promise.resolve()
}

function chunk(position: number, change: Partial<SnapshotChunk> = {}): SnapshotChunk {
  return { type: 'snapshotChunk', from: 'a', to: 'b', term: 2, session: 1, transferId: 1, meta, position, ...change }
}

const bytes = (from: number, to: number): Uint8Array => Uint8Array.from({ length: to - from }, (_, at) => from + at)

function receiver(failWith?: Error): {
  receiver: SnapshotReceiver
  log: string[]
  received: number[]
  newErrorFlags: boolean[]
} {
  const log: string[] = []
  const newErrorFlags: boolean[] = []
  const received: number[] = []
  return {
    log,
    received,
    newErrorFlags,
    receiver: new SnapshotReceiver({
      install: async (_meta, chunks) => {
        received.length = 0
        for await (const part of chunks) received.push(...part)
        if (failWith !== undefined) throw failWith
        return restored
      },
      acknowledge: (message, position) => log.push(`acked ${position} of transfer ${message.transferId}`),
      done: (state, last) => log.push(`done ${state.start.index} with the chunk at ${last.position}`),
      failed: (_error, isNewError) => {
        log.push('failed')
        newErrorFlags.push(isNewError)
      },
      fatal: (error) => log.push(`fatal ${String(error)}`),
    }),
  }
}

describe('SnapshotReceiver', () => {
  test('acknowledges each chunk once the store consumed it, and completes with the last', async () => {
    const { receiver: subject, log, received } = receiver()
    subject.receive(chunk(0), [bytes(0, 4)])
    await settle()
    subject.receive(chunk(4), [bytes(4, 8)])
    await settle()
    expect(subject.isActive).toBe(true)
    subject.receive(chunk(8), [bytes(8, 10)])
    await settle()
    expect(received).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9])
    expect(log).toEqual(['acked 4 of transfer 1', 'acked 8 of transfer 1', 'done 9 with the chunk at 8'])
    expect(subject.isActive).toBe(false)
  })

  test('replies with its position to a duplicate or out-of-order chunk', async () => {
    const { receiver: subject, log, received } = receiver()
    subject.receive(chunk(0), [bytes(0, 4)])
    await settle()
    subject.receive(chunk(0), [bytes(0, 4)])
    subject.receive(chunk(8), [bytes(8, 10)])
    await settle()
    expect(log).toEqual(['acked 4 of transfer 1', 'acked 4 of transfer 1', 'acked 4 of transfer 1'])
    expect(received).toEqual([0, 1, 2, 3])
  })

  test('requests position 0 for an unknown transfer', () => {
    const { receiver: subject, log } = receiver()
    subject.receive(chunk(4), [bytes(4, 8)])
    expect(log).toEqual(['acked 0 of transfer 1'])
    expect(subject.isActive).toBe(false)
  })

  test('aborts for a new transfer and accepts it once the store has released the old one', async () => {
    const { receiver: subject, log, received } = receiver()
    subject.receive(chunk(0), [bytes(0, 4)])
    await settle()
    subject.receive(chunk(0, { transferId: 2 }), [bytes(0, 4)])
    await settle()
    expect(log).toEqual(['acked 4 of transfer 1', 'failed'])
    subject.receive(chunk(0, { transferId: 2 }), [bytes(0, 10)])
    await settle()
    expect(received).toHaveLength(10)
    expect(log.at(-1)).toBe('done 9 with the chunk at 0')
  })

  test('aborts on a term change and on stop', async () => {
    const { receiver: subject, log } = receiver()
    subject.receive(chunk(0), [bytes(0, 4)])
    await settle()
    subject.abortUnless(2)
    await settle()
    expect(subject.isActive).toBe(true)
    subject.abortUnless(3)
    await settle()
    expect(subject.isActive).toBe(false)
    subject.receive(chunk(0), [bytes(0, 4)])
    await settle()
    subject.stop()
    await settle()
    expect(log.filter((line) => line === 'failed')).toHaveLength(2)
  })

  test('aborts on an append from a later session of its leader, but not on a delayed one', async () => {
    const { receiver: subject, log } = receiver()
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
    subject.receive(chunk(0, { session: 2 }), [bytes(0, 4)])
    await settle()
    for (const late of [append, { ...append, session: 1 }, { ...append, from: 'c', session: 3 }]) {
      subject.abortIfSuperseded(late)
    }
    await settle()
    expect(subject.isActive).toBe(true)
    subject.abortIfSuperseded({ ...append, session: 3 })
    await settle()
    expect([subject.isActive, log.at(-1)]).toEqual([false, 'failed'])
  })

  test.each([
    ['an invalid snapshot', 'RAFT_BAD_ENTRIES'],
    ['a full disk', 'RAFT_LOG_FULL'],
  ] as const)('reports a retriable failure after %s', async (_what, code) => {
    const bad = receiver(raftErrors.create(code, 'no'))
    bad.receiver.receive(chunk(0), [bytes(0, 10)])
    await settle()
    expect(bad.log).toEqual(['failed'])
  })

  test('flags a repeated error as new only the first time', async () => {
    const { receiver: subject, newErrorFlags } = receiver(raftErrors.create('RAFT_LOG_FULL', 'no'))
    for (let round = 0; round < 3; round++) {
      subject.receive(chunk(0), [bytes(0, 10)])
      await settle()
    }
    subject.receive(chunk(0), [bytes(0, 4)])
    subject.stop()
    await settle()
    expect(newErrorFlags).toEqual([true, false, false, true])
  })

  test('treats any other store error as fatal', async () => {
    const broken = receiver(new Error('disk'))
    broken.receiver.receive(chunk(0), [bytes(0, 10)])
    await settle()
    expect(broken.log).toEqual(['fatal Error: disk'])
  })
})

function sender(sources: readonly (SnapshotSource | Error)[]): {
  sender: SnapshotSender
  sent: number[]
  failed: string[]
  gate: { on: boolean }
} {
  const sent: number[] = []
  const failed: string[] = []
  const gate = { on: true }
  let opened = 0
  return {
    sent,
    failed,
    gate,
    sender: new SnapshotSender({
      session: 1,
      transferId: 1,
      chunkBytes: 4,
      retryMs: 100,
      open: () => {
        const source = sources[Math.min(opened++, sources.length - 1)]
        return source === undefined || source instanceof Error
          ? Promise.reject(source ?? new Error())
          : Promise.resolve(source)
      },
      send: (_meta, position) => {
        if (gate.on) sent.push(position)
        return gate.on
      },
      failed: (error) => failed.push(String(error)),
    }),
  }
}

function source(onClose: () => void = () => {}): SnapshotSource {
  return {
    meta,
    read: (position, length) => Promise.resolve(bytes(position, Math.min(position + length, 10))),
    close: onClose,
  }
}

function reply(position: number, change: Partial<SnapshotReply> = {}): SnapshotReply {
  const same = {
    type: 'snapshotReply',
    from: 'b',
    to: 'a',
    term: 2,
    session: 1,
    transferId: 1,
    match: 0,
    syncIncarnation: 0,
  } as const
  return { ...same, position, done: false, ...change }
}

describe('SnapshotSender', () => {
  test('sends the next chunk on acknowledgement, resends on timeout, and closes when done', async () => {
    let closed = 0
    const { sender: subject, sent } = sender([source(() => closed++)])
    await settle()
    subject.handleReply(reply(4))
    await settle()
    expect(sent).toEqual([0, 4])
    subject.tick(1000)
    subject.tick(1050)
    await settle()
    expect(sent).toEqual([0, 4])
    subject.tick(1100)
    await settle()
    expect(sent).toEqual([0, 4, 4])
    subject.handleReply(reply(0, { transferId: 7 }))
    subject.handleReply(reply(10, { done: true }))
    await settle()
    expect(sent).toEqual([0, 4, 4])
    expect(closed).toBe(1)
    expect(subject.isClosed).toBe(true)
  })

  test('resumes from the position that the follower reports', async () => {
    const { sender: subject, sent } = sender([source()])
    await settle()
    subject.handleReply(reply(8))
    await settle()
    subject.handleReply(reply(0))
    await settle()
    expect(sent).toEqual([0, 8, 0])
  })

  test('closes when the follower no longer needs the snapshot', async () => {
    const { sender: subject, gate } = sender([source()])
    gate.on = false
    await settle()
    expect(subject.isClosed).toBe(true)
  })

  test('retries after failing to open or read the snapshot', async () => {
    const unreadable: SnapshotSource = { ...source(), read: () => Promise.reject(new Error('read')) }
    const { sender: subject, sent, failed } = sender([new Error('open'), unreadable, source()])
    await settle()
    expect(failed).toEqual(['Error: open'])
    subject.tick(0)
    subject.tick(50)
    await settle()
    expect(failed).toHaveLength(1)
    subject.tick(100)
    await settle()
    expect(failed).toEqual(['Error: open', 'Error: read'])
    subject.tick(200)
    subject.tick(300)
    await settle()
    expect(sent).toEqual([0])
  })

  test('closes a source that opens after the sender was closed', async () => {
    let closed = 0
    const { sender: subject, sent } = sender([source(() => closed++)])
    subject.close()
    await settle()
    expect(closed).toBe(1)
    expect(sent).toEqual([])
  })
})
