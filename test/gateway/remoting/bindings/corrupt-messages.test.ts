import { describe, expect, test } from 'vitest'
import { CorruptMessages } from '../../../../src/broker/foundation/maintenance/corrupt-messages.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { decodeRecords } from '../../../../src/message/record.ts'
import { storeErrors } from '../../../../src/store/common/errors.ts'
import { emptyResult, Numbering, type PullRequest } from '../../../../src/store/index.ts'
import { QueueView } from '../../../../src/store/consumequeue/queue-view.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { type Harness, pullHeader, sendHeader, type TestReply } from './harness.ts'
import { wait, withTopic } from './topic-harness.ts'

/** A queue of six messages, of which the third and fourth are corrupt. */
async function withCorruptMessages(): Promise<Harness> {
  const harness = withTopic(1)
  for (let at = 0; at < 6; at++) await harness.sendRequest(10, sendHeader('T'), `m${at}`)
  for (const { offset } of harness.log.messages('T', 0).slice(2, 4)) harness.store.corruptOffsets.add(offset)
  return harness
}

const pull = (harness: Harness, queueOffset: number, consumerGroup = 'CG'): Promise<TestReply> =>
  harness.sendRequest(11, pullHeader('T', { queueOffset, consumerGroup }))

const pop = (harness: Harness, maxMsgNums: number): Promise<TestReply> => {
  const header = { consumerGroup: 'CG', topic: 'T', queueId: -1, maxMsgNums, invisibleTime: 10_000, pollTime: 0 }
  return harness.sendRequest(200_050, { ...header, bornTime: 0, initMode: 0 })
}

const bodies = ({ bytes }: TestReply): string[] => decodeRecords(bytes).map(({ body }) => body.toString())

describe('corrupt messages', () => {
  test('on a single node are skipped after a minute of failed reads and counted once', async () => {
    const harness = await withCorruptMessages()
    expect(bodies(await pull(harness, 0))).toEqual(['m0', 'm1'])
    expect((await pull(harness, 2)).code).toBe(1)
    harness.clock.advance(59_000)
    expect((await pull(harness, 2)).code).toBe(1)
    harness.clock.advance(1_000)
    for (const group of ['CG', 'Other']) {
      expect(await pull(harness, 2, group)).toMatchObject({ code: 20, fields: { nextBeginOffset: 4, maxOffset: 6 } })
    }
    expect(bodies(await pull(harness, 4))).toEqual(['m4', 'm5'])
    expect(harness.stats.sums('CORRUPT_NUMS')).toEqual([['T', 2]])
  })

  test('on a single node block neither POP nor the completion of popped batches', async () => {
    const harness = await withCorruptMessages()
    expect(bodies(await pop(harness, 2))).toEqual(['m0', 'm1'])
    expect((await pop(harness, 2)).code).toBe(1)
    harness.store.corruptOffsets.add(harness.log.messages('T', 0)[0]?.offset ?? -1)
    await wait(harness, 75_000)
    expect(bodies(await pop(harness, 32)).sort()).toEqual(['m1', 'm4', 'm5'])
    expect(Array.from(harness.poppedBatches.all()).flatMap(({ pending }) => Array.from(pending))).toHaveLength(3)
  })

  test('after a gap are skipped in one step from a position in the gap', async () => {
    const base = 3e12
    const numbering = new Numbering([[2, base]])
    const store = {
      queue: () => new QueueView(0, base + 3, numbering),
      pull: ({ queueOffset }: PullRequest) =>
        queueOffset < base + 2
          ? Promise.reject(storeErrors.create('STORE_LOST', 'lost'))
          : emptyResult('found', 0, 0, 0),
    }
    const { stats, clock } = withTopic(1)
    const corrupt = new CorruptMessages(fakeDeps({ store, stats, clock, log: silentLog, isOnlyCopy: () => true }))
    const skip = (queueOffset: number) =>
      corrupt.pull({ topic: 'T', queueId: 0, queueOffset, maxCount: 1, maxBytes: 1 })
    expect([await skip(0), await skip(2)]).toMatchObject([{ nextQueueOffset: 2 }, { nextQueueOffset: base + 2 }])
    expect(stats.sums('CORRUPT_NUMS')).toEqual([['T', 4]])
  })

  test('are not skipped while a peer may have a valid copy', async () => {
    const harness = await withCorruptMessages()
    harness.peers.push('n1')
    expect((await pull(harness, 2)).code).toBe(1)
    harness.clock.advance(600_000)
    expect((await pull(harness, 2)).code).toBe(1)
    harness.store.corruptOffsets.clear()
    expect(bodies(await pull(harness, 2))).toEqual(['m2', 'm3', 'm4', 'm5'])
    expect(harness.stats.sums('CORRUPT_NUMS')).toEqual([])
  })
})

test('consumers immediately skip messages that no replica has a valid copy of', async () => {
  const harness = await withCorruptMessages()
  harness.peers.push('n1')
  harness.store.isUnrecoverable = true
  expect(await pull(harness, 2)).toMatchObject({ code: 20, fields: { nextBeginOffset: 4, maxOffset: 6 } })
  expect(harness.stats.sums('CORRUPT_NUMS')).toEqual([['T', 2]])
})
