import { describe, expect, test, vi } from 'vitest'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import type { SlaveAckResult } from '../../../../src/broker/foundation/replication/slave-acks.ts'
import type { Proposals } from '../../../../src/broker/foundation/common/ports.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import type { MessagesDraft } from '../../../../src/message/batch-draft.ts'
import { compressBody, compressionSysFlag } from '../../../../src/message/compression.ts'
import {
  decodePartResults,
  encodeSendParts,
  type PartResponse,
  sendPartLength,
} from '../../../../src/message/send-parts.ts'
import { RaftmqCode } from '../../../../src/remoting/codes.ts'
import { collectGarbage } from '../../../support/collect-garbage.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { createHarness, type Harness, sendHeader, type TestReply } from './harness.ts'
import type { MemoryLog } from './memory-log.ts'

const CODE = RaftmqCode.SEND_TO_MANY_QUEUES
/** The size of a batched message without a body or properties. */
const EMPTY_BYTES = 22
const HEADER = { producerGroup: 'PG', defaultTopic: 'TBW102', defaultTopicQueueNums: 4 }

function withTopics(overrides: Parameters<typeof createHarness>[0] = {}): Harness {
  const harness = createHarness(overrides)
  for (const row of [topicConfig('T'), topicConfig('U'), topicConfig('SCHEDULE_TOPIC_XXXX')]) {
    harness.topics.apply('create', [row], { timestampMs: 1 })
  }
  return harness
}

function partsOf(...messagesToSend: readonly (readonly [topic: string, queueId: number, body: string])[]): Buffer {
  const parts = messagesToSend.map(([topic, queueId, body]) => ({
    queue: { queueId },
    request: {
      topic,
      bornMs: 5,
      isBatch: false,
      flag: 3,
      body: Buffer.from(body),
      properties: `UNIQ_KEY\u0001${body}\u0002`,
    },
  }))
  return encodeSendParts(
    parts,
    parts.reduce((sum, part) => sum + sendPartLength(part), 0),
  )
}

/** Encodes a batch of `count` empty messages. */
function emptyMessages(count: number): Buffer {
  const batch = Buffer.alloc(count * EMPTY_BYTES)
  for (let at = 0; at < batch.length; at += EMPTY_BYTES) batch.writeInt32BE(EMPTY_BYTES, at)
  return batch
}

const partResultsOf = (reply: TestReply | undefined, count: number): PartResponse[] =>
  decodePartResults(reply?.bytes ?? Buffer.alloc(0), count)

const codesOf = (reply: TestReply | undefined, count: number): number[] =>
  partResultsOf(reply, count).map(({ code }) => code)

describe('SEND_TO_MANY_QUEUES', () => {
  test('stores each part and returns its offsets', async () => {
    const harness = withTopics()
    const reply = await harness.sendRequest(CODE, HEADER, partsOf(['T', 1, 'a'], ['U', 0, 'b'], ['T', 1, 'c']))
    expect(reply).toMatchObject({ code: 0, fields: { storeHost: '7F00000100002A9F' } })
    const [a, b, c] = partResultsOf(reply, 3)
    expect(a).toMatchObject({ code: 0, queueId: 1, queueOffset: 0, offsets: [0] })
    expect(b).toMatchObject({ code: 0, queueId: 0, queueOffset: 0 })
    expect(c).toMatchObject({ code: 0, queueId: 1, queueOffset: 1 })
    const messages = harness.log.messages('T', 1)
    expect(messages.map(({ body, flag, bornTimestampMs }) => [body.toString(), flag, bornTimestampMs])).toEqual([
      ['a', 3, 5],
      ['c', 3, 5],
    ])
    expect(messages.map(({ offset }) => [offset])).toEqual(
      [a, c].map((one) => one !== undefined && 'offsets' in one && one.offsets),
    )
    expect(harness.log.messages('U', 0)[0]?.properties.toString()).toBe('UNIQ_KEY\u0001b\u0002')
  })

  test('rejects more messages than a log entry can hold, as a batch send does', async () => {
    const harness = withTopics()
    const header = sendHeader('T', { batch: true, properties: '' })
    expect((await harness.sendRequest(10, header, emptyMessages(65_536))).code).toBe(13)
    const request = { topic: 'T', bornMs: 5, isBatch: true, flag: 0, body: emptyMessages(40_000), properties: '' }
    const parts = [0, 1].map((queueId) => ({ queue: { queueId }, request }))
    const body = encodeSendParts(
      parts,
      parts.reduce((sum, part) => sum + sendPartLength(part), 0),
    )
    expect((await harness.sendRequest(CODE, HEADER, body)).code).toBe(13)
    expect(harness.log.queues.size).toBe(0)
    expect((await harness.sendRequest(10, header, emptyMessages(65_535))).code).toBe(0)
  })

  test('applies maxMessageSize to each part rather than to the request', async () => {
    const harness = withTopics()
    harness.options.maxMessageSize = 100
    const body = partsOf(['T', 0, 'a'.repeat(100)], ['U', 0, 'b'.repeat(100)], ['U', 1, 'c'.repeat(101)])
    expect(codesOf(await harness.sendRequest(CODE, HEADER, body), 3)).toEqual([0, 0, 13])
    const batch = { topic: 'T', bornMs: 5, isBatch: true, flag: 0, body: emptyMessages(5), properties: '' }
    const part = { queue: { queueId: 1 }, request: batch }
    const both = encodeSendParts([part], sendPartLength(part))
    expect(codesOf(await harness.sendRequest(CODE, HEADER, both), 1)).toEqual([13])
  })

  test('accepts an empty request as a capability probe', async () => {
    expect(await withTopics().sendRequest(CODE, HEADER, '')).toMatchObject({ code: 0, bytes: Buffer.alloc(0) })
  })

  test('rejects invalid parts individually', async () => {
    const harness = withTopics({ autoCreate: false })
    const body = partsOf(
      ['T', 0, 'a'],
      ['SCHEDULE_TOPIC_XXXX', 0, 'b'],
      ['NONE', 0, 'c'],
      ['T', 99, 'd'],
      ['%RETRY%CG', 0, 'e'],
    )
    const reply = await harness.sendRequest(CODE, HEADER, body)
    expect(codesOf(reply, 5)).toEqual([0, 16, 17, 29, 13])
    expect(partResultsOf(reply, 5)[1]).toMatchObject({
      remark: 'Sending message to topic[SCHEDULE_TOPIC_XXXX] is forbidden.',
    })
    expect(harness.log.all()).toHaveLength(1)
  })

  test('stores 4,096 parts, and refuses a request with more', async () => {
    const harness = withTopics()
    const send = (count: number) =>
      harness.sendRequest(CODE, HEADER, Buffer.concat(Array<Buffer>(count).fill(partsOf(['T', 0, 'a']))))
    expect(await send(4_097)).toMatchObject({ code: 13, remark: expect.stringContaining('more than 4096 parts') })
    expect(new Set(codesOf(await send(4_096), 4_096))).toEqual(new Set([0]))
    expect(harness.log.all()).toHaveLength(4_096)
  })

  test('limits the batches that wait for the creation of a topic, and accepts them afterwards', async () => {
    const harness = withTopics()
    const send = () =>
      harness.sendRequest(
        10,
        sendHeader('NEW', { batch: true, properties: '', sysFlag: compressionSysFlag('zlib'), raftmqPack: true }),
        compressBody(emptyMessages(3), 'zlib'),
      )
    const codes = async () => (await Promise.all([send(), send(), send()])).map(({ code }) => code)
    expect(await codes()).toEqual([0, 2, 2])
    expect(await codes()).toEqual([0, 0, 0])
  })

  test('creates at most 512 topics at a time', async () => {
    const body = partsOf(...Array.from({ length: 514 }, (_, at) => [`NEW${at}`, 0, 'a'] as const))
    expect(codesOf(await withTopics().sendRequest(CODE, HEADER, body), 514).slice(511)).toEqual([0, 2, 2])
  })

  test('auto-creates topics', async () => {
    const harness = withTopics()
    const reply = await harness.sendRequest(CODE, HEADER, partsOf(['NEW', 1, 'a'], ['T', 0, 'b'], ['NEW', 1, 'c']))
    expect(codesOf(reply, 3)).toEqual([0, 0, 0])
    expect(harness.topics.get('NEW')?.writeQueueNums).toBe(4)
    expect(harness.log.messages('NEW', 1).map(({ body }) => body.toString())).toEqual(['a', 'c'])
  })

  test('reports an unknown outcome only for the part whose topic creation times out', async () => {
    const clock = new ManualClock()
    const never = new Promise<never>(() => {})
    const harness = withTopics({
      clock,
      proposals: (log) => ({
        admissionError: () => undefined,
        records: (drafts, done, when) => log.records(drafts, done, when),
        command: () => never,
        commandWithRecords: () => never,
      }),
    })
    const replies = harness.send(CODE, HEADER, partsOf(['NEW', 1, 'a'], ['T', 0, 'b']))
    clock.advance(2_499)
    expect(replies).toHaveLength(0)
    clock.advance(1)
    expect(codesOf(replies[0], 2)).toEqual([1, 0])
    expect(partResultsOf(replies[0], 2)[0]).toMatchObject({ remark: expect.stringMatching(/^UNKNOWN/) })
  })

  test('does not retain messages while waiting for the commit', async () => {
    const sent: WeakRef<MessagesDraft>[] = []
    const waiting: unknown[] = []
    const proposals = (log: MemoryLog): Proposals => ({
      admissionError: () => undefined,
      records: (drafts, done) => {
        sent.push(...drafts.map((draft) => new WeakRef(draft)))
        waiting.push(done)
      },
      command: (command) => log.command(command),
      commandWithRecords: (command, drafts) => log.commandWithRecords(command, drafts),
    })
    const replies = withTopics({ proposals }).send(CODE, HEADER, partsOf(['T', 0, 'a'], ['U', 0, 'b']))
    await collectGarbage()
    expect([replies.length, waiting.length]).toEqual([0, 1])
    expect(sent.map((draft) => draft.deref())).toEqual([undefined, undefined])
  })

  test.each([
    ['replicated', 0],
    ['unavailable', 11],
    ['timeout', 12],
  ] as const)('on a SYNC_MASTER maps the slave outcome %s to code %i', async (outcome, code) => {
    const slaveAcks = { confirm: (_index: number, done: (outcome: SlaveAckResult) => void): void => done(outcome) }
    const reply = await withTopics({ slaveAcks }).sendRequest(CODE, HEADER, partsOf(['T', 0, 'a'], ['U', 0, 'b']))
    expect(codesOf(reply, 2)).toEqual([code, code])
  })

  test.each([
    ['BROKER_NOT_LEADER', 14],
    ['BROKER_BUSY', 2],
    ['BROKER_OUTCOME_UNKNOWN', 1],
  ] as const)('fails as a whole if every part fails with %s', async (error, code) => {
    const harness = withTopics()
    harness.log.failure = brokerError(error, 'no')
    expect((await harness.sendRequest(CODE, HEADER, partsOf(['T', 0, 'a'], ['U', 0, 'b']))).code).toBe(code)
  })

  test('is rejected before parsing while the log is full', async () => {
    const harness = withTopics()
    harness.log.full = brokerError('BROKER_BUSY', 'full')
    expect(
      (await harness.sendRequest(CODE, HEADER, partsOf(['SCHEDULE_TOPIC_XXXX', 0, 'a'], ['T', 0, 'b']))).code,
    ).toBe(2)
  })

  test.each([
    ['BROKER_BUSY', 'full', 1],
    ['BROKER_BUSY', 'failure', 1],
    // These are forwarded to the leader, which still needs the buffer.
    ['BROKER_NOT_LEADER', 'full', 0],
    ['BROKER_NOT_LEADER', 'failure', 0],
  ] as const)('on %s (%s) releases its buffer %i times', async (code, when, times) => {
    const harness = withTopics()
    harness.log[when] = brokerError(code, 'no')
    const release = vi.fn<() => void>()
    await harness.sendRequest(CODE, HEADER, partsOf(['T', 0, 'a'], ['U', 0, 'b']), { release })
    expect(release).toHaveBeenCalledTimes(times)
  })

  test('reports both a rejected part and the later failure of the others', async () => {
    const harness = withTopics()
    harness.log.failure = brokerError('BROKER_BUSY', 'no')
    const reply = await harness.sendRequest(CODE, HEADER, partsOf(['SCHEDULE_TOPIC_XXXX', 0, 'a'], ['T', 0, 'b']))
    expect(codesOf(reply, 2)).toEqual([16, 2])
  })

  test('counts as one send for admission control', async () => {
    const harness = withTopics({ maxSends: 1 })
    harness.log.isHolding = true
    const first = harness.send(CODE, HEADER, partsOf(['T', 0, 'a'], ['U', 0, 'b']))
    const second = harness.send(CODE, HEADER, partsOf(['T', 0, 'c'], ['U', 0, 'd']))
    expect(second[0]?.code).toBe(2)
    harness.log.release()
    expect(codesOf(first[0], 2)).toEqual([0, 0])
  })
})

describe('a malformed SEND_TO_MANY_QUEUES request', () => {
  const whole = partsOf(['T', 0, 'a'], ['T', 0, 'b'])
  test.each([
    ['that is truncated', whole.subarray(0, -1)],
    ['with arbitrary bytes', Buffer.from('no parts at all')],
    ['with an oversized first part length', Buffer.concat([Buffer.of(0x7f, 0xff, 0xff, 0xff), whole.subarray(4)])],
    ['that exceeds the maximum message size', Buffer.alloc(4_194_305)],
  ])('%s is rejected entirely with MESSAGE_ILLEGAL', async (_what, body) => {
    const harness = withTopics()
    expect((await harness.sendRequest(CODE, HEADER, body)).code).toBe(13)
    expect(harness.log.all()).toHaveLength(0)
  })

  test('with one malformed message returns MESSAGE_ILLEGAL for that part', async () => {
    const harness = withTopics()
    const parts = Buffer.concat([partsOf(['T', 0, 'a']), partsOf(['T', 0, 'b'])])
    // Overstates the body length of the second message.
    parts.writeInt32BE(1_000, parts.length / 2 + 18 + 1 + 16)
    expect(codesOf(await harness.sendRequest(CODE, HEADER, parts), 2)).toEqual([0, 13])
    expect(harness.log.messages('T', 0).map(({ body }) => body.toString())).toEqual(['a'])
  })
})
