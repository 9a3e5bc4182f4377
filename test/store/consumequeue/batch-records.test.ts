/** The messages of batch records behave like ordinary records in every operation of the store. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { checkReceived } from '../../../src/broker/foundation/replication/received-entries.ts'
import { ReceivedMessage, receivedMessages } from '../../../src/client/core/received-message.ts'
import { errorCode } from '../../../src/lib/errors.ts'
import { present } from '../../../src/lib/assert.ts'
import { BatchRecord, unpackedRecords } from '../../../src/message/batch-record.ts'
import { decodeBatch, encodeBatch } from '../../../src/message/batch.ts'
import { frameCrc, frameOffset, frameRecordsStart } from '../../../src/message/entry-frame.ts'
import { decodeRecord, decodeRecords, recordBodyStart, recordQueueOffset } from '../../../src/message/record.ts'
import { recordLength, writeRecord } from '../../../src/message/record-writer.ts'
import { SysFlag } from '../../../src/message/sys-flag.ts'
import { tagsCode } from '../../../src/message/tags-code.ts'
import { lostFrames } from '../../../src/store/commitlog/lost-frames.ts'
import type { PullResult } from '../../../src/store/index.ts'
import { LostMessages } from '../../../src/store/recovery/lost-messages.ts'
import { FaultyFileSystem } from '../../../testkit/disk/faulty-file-system.ts'
import { batchRecordDraft, draft, host } from '../../message/drafts.ts'
import { MemoryLog } from './memory-log.ts'
import { expectEqualToModel, expectKey, readAll } from './model-assertions.ts'
import { type MessageSpec, SMALL, StoreHarness } from './store-harness.ts'

const LONG_TOPIC = 't'.repeat(200)
const ALL_TIME = { maxCount: 64, beginMs: 0, endMs: Number.MAX_SAFE_INTEGER }
const accept = (record: Buffer): boolean => recordQueueOffset(record, 0) % 3 !== 0

const decode = ({ slices }: PullResult): string => (decodeRecords(Buffer.concat(slices)).length > 0 ? 'read' : 'empty')

function fill(harness: StoreHarness, entries: number): void {
  const { random } = harness
  const batch = (): MessageSpec[] => {
    const queue = { topic: random.next() < 0.8 ? 'a' : LONG_TOPIC, queueId: random.integer(0, 1) }
    // Some batches span whole pages of units.
    const length = random.next() < 0.03 ? 600 : random.integer(1, 8)
    return Array.from({ length }, () => ({
      ...queue,
      tag: ['red', 'blue', undefined][random.integer(0, 2)],
      keys: [`k${random.integer(0, 200)}`],
      bodyBytes: random.integer(0, 40),
    }))
  }
  for (let entry = 0; entry < entries; entry++) {
    harness.batchCompression = ([undefined, 'lz4', 'zstd'] as const)[entry % 3]
    harness.sendBatches(...Array.from({ length: random.integer(1, 4) }, batch))
  }
}

test('queues equal the model after a crash, a rebuild, retention and page repair', async () => {
  const harness = await StoreHarness.create(2, { ...SMALL, tailBytes: 0 })
  const zeroPages = async (): Promise<void> => {
    await harness.restart()
    for (const path of harness.disk.paths()) if (path.endsWith('.pages')) harness.disk.inode(path).bytes.fill(0)
  }
  for (const step of [() => harness.crash(3), () => harness.moveStart(0.3), () => harness.rebuild(), zeroPages]) {
    fill(harness, 15)
    await step()
    harness.log.coldBelow = harness.random.integer(0, harness.log.endOffset)
    await expectEqualToModel(harness)
    await expectKey(harness, 'a', 'k7')
  }
  expect((await harness.store.stats()).repairedPages).toBeGreaterThan(0)
})

test('a pull starts at any message, and respects its filter and limits', async () => {
  const harness = await StoreHarness.create()
  const batch = Array.from({ length: 10 }, () => ({ topic: 'a', queueId: 0 }))
  harness.sendBatches(batch, batch.slice(0, 1), batch)
  const records = harness.modelQueue('a', 0).messages.map(({ record }) => record)
  const size = present(records[0], 'a record').length
  for (let queueOffset = 0; queueOffset < records.length; queueOffset++) {
    const request = { topic: 'a', queueId: 0, queueOffset, maxCount: 5, maxBytes: 1e6 }
    const pulled = async (changes = {}): Promise<Buffer> =>
      Buffer.concat((await harness.store.pull({ ...request, ...changes })).slices)
    const rest = records.slice(queueOffset)
    expect(await pulled()).toEqual(Buffer.concat(rest.slice(0, 5)))
    expect(await pulled({ maxBytes: 3 * size - 1 })).toEqual(Buffer.concat(rest.slice(0, 2)))
    expect(await pulled({ accept })).toEqual(Buffer.concat(rest.filter(accept).slice(0, 5)))
  }
})

test.each([undefined, 'lz4'] as const)(
  'only the offsets of messages can be looked up, and the id of a batch finds the whole batch (%s)',
  async (compression) => {
    const harness = await StoreHarness.create()
    harness.batchCompression = compression
    harness.sendBatches(Array.from({ length: 3 }, () => ({ topic: 'a', queueId: 0 })))
    const { messages } = harness.modelQueue('a', 0)
    for (let offset = 0; offset <= harness.log.endOffset; offset++) {
      expect(await harness.store.recordAt(offset)).toEqual(
        messages.find((message) => message.offset === offset)?.record,
      )
    }
    const together = await harness.store.recordsAt(messages.map(({ offset }) => offset))
    expect(together).toEqual(new Map(messages.map(({ offset, record }) => [offset, record])))
    const { records } = await harness.store.byKey({ topic: 'a', key: 'batch-id', ...ALL_TIME })
    const found = records.map((record) => decodeRecord(record, 0))
    expect(found.map(({ sysFlag, properties }) => [sysFlag, properties.toString()])).toEqual([
      [SysFlag.innerBatch | SysFlag.needUnwrap, 'UNIQ_KEY\u0001batch-id\u0002INNER_NUM\u00013\u0002'],
    ])
    expect(decodeBatch(present(found[0], 'a batch').body)).toHaveLength(3)
  },
)

test('a record with the batch bits of sysFlag remains one message', async () => {
  const harness = await StoreHarness.create()
  const body = encodeBatch([0, 1].map((flag) => ({ flag, body: Buffer.from('x'), properties: '' })))
  const properties = Buffer.from('INNER_NUM\u00012\u0002')
  const old = draft({ topic: 'a', queueId: 0, sysFlag: SysFlag.innerBatch | SysFlag.needUnwrap, body, properties })
  harness.store.apply(harness.log.append([old, old], [0, 1]))
  expect(decodeRecords(await readAll(harness, 'a', 0, 0, undefined)).map((message) => message.body)).toEqual([
    body,
    body,
  ])
})

test('the marker of a lost entry lists messages that are smaller than their rows', async () => {
  const harness = await StoreHarness.create()
  harness.batchCompression = 'zstd'
  const batch = Array.from({ length: 300 }, () => ({ topic: LONG_TOPIC, queueId: 0, bodyBytes: 0, tag: 'a long hash' }))
  harness.sendBatches(batch, [{ topic: 'a', queueId: 0 }], batch)
  const frame = present(harness.log.frame(1), 'a frame')
  const range = { offset: 0, end: frame.length, first: 1, last: 1 }
  const context = {
    previousCrc: 0,
    crc: frameCrc(frame, 0),
    timestampMs: 1,
    segmentCrc: () => undefined,
    termAt: () => 1,
  }
  const log = new MemoryLog()
  log.endOffset = frame.length
  log.frames = [...present(lostFrames(range, await harness.store.messagesIn(range), context), 'a marker')]
  const replica = await StoreHarness.replicaOf(harness, new FaultyFileSystem(), log)
  const all = { from: 0, count: 1_000 }
  expect(await replica.store.units(LONG_TOPIC, 0, all)).toEqual(await harness.store.units(LONG_TOPIC, 0, all))
  expect(replica.store.nextQueueOffset(LONG_TOPIC, 0)).toBe(600)
})

test('a truncated batch is archived as separate messages, also with IPv6 hosts', async () => {
  const bornHost = host(...Array.from({ length: 16 }, (_, at) => at))
  const drafts = ['one', 'two'].map((body) => draft({ bornHost, body: Buffer.from(body) }))
  const frame = new MemoryLog().append([batchRecordDraft(drafts)], [5, 6])
  const lost = new LostMessages(new FaultyFileSystem().process(), '/lost')
  await lost.archiveCommitted(frameOffset(frame, 0), [frame], 1)
  await lost.resolvePending(() => true)
  const messages = (await lost.list()).flatMap((file) => file.messages)
  expect(messages.map(({ queueOffset, body }) => `${queueOffset} ${body.toString()}`)).toEqual(['5 one', '6 two'])
})

test('a record that a producer has forged at the offset of a message is not served', async () => {
  const harness = await StoreHarness.create()
  const forged = draft({ topic: 'a', queueId: 0, properties: Buffer.from('POP_CK\u0001forged\u0002') })
  const second = (body: Buffer) =>
    batchRecordDraft([body, Buffer.alloc(0)].map((one) => ({ ...forged, body: one, properties: Buffer.alloc(0) })))
  // The first message has no properties, so the range of the second one starts in its body and is as long as the
  // forgery.
  const body = Buffer.alloc(4_000, 1)
  const trial = new MemoryLog().append([second(body)], [0, 1])
  const record = new BatchRecord(trial, frameRecordsStart(trial, 0))
  const offset = record.offsetOf(1)
  const size = record.sizeOf(1)
  const bodyAt = trial.indexOf(body)
  // The forgery ends with the record: its properties are the rest of the batch record.
  const tail = offset + size - (bodyAt + body.length)
  const sized = { ...forged, properties: Buffer.alloc(tail) }
  const whole = Buffer.alloc(size)
  const stamp = { queueOffset: 1, offset, storeTimestampMs: 1 }
  writeRecord({ ...sized, body: Buffer.alloc(size - recordLength(sized) + forged.body.length) }, whole, 0, stamp)
  whole.copy(body, offset - bodyAt)
  const frame = harness.log.append([second(body)], [0, 1])
  expect(decodeRecord(frame, offset)).toMatchObject({ topic: 'a', queueOffset: 1, size })
  harness.store.apply(frame)
  const { slices } = await harness.store.pull({ topic: 'a', queueId: 0, queueOffset: 1, maxCount: 1, maxBytes: 1e6 })
  expect(decodeRecords(Buffer.concat(slices)).map((message) => message.body.length)).toEqual([0])
  expect(await harness.store.recordAt(offset)).toEqual(slices[0])
})

test.each([undefined, 'lz4', 'zstd'] as const)(
  'a follower rejects a damaged batch record, or applies it and survives reading it (%s)',
  async (compression) => {
    const drafts = ['one', 'two', 'three'].map((body) => draft({ topic: 'a', queueId: 0, body: Buffer.from(body) }))
    const original = new MemoryLog().append([batchRecordDraft(drafts, compression)], [0, 1, 2])
    const record = frameRecordsStart(original, 0)
    const body = recordBodyStart(original, record)
    const outcomes = new Set<string | undefined>()
    // The message count, the transaction type, the header, the index section and the first message.
    for (const at of [15, record + 39, ...Array.from({ length: 86 }, (_, n) => body + n)]) {
      const frame = Buffer.from(original)
      frame[at] = (frame[at] ?? 0) ^ 0x84
      const read = async (): Promise<string> => {
        checkReceived([frame], [], new Set())
        const { store, log } = await StoreHarness.create()
        log.frames = [frame]
        log.endOffset = frame.length
        store.apply(frame)
        const pulled = store.pull({ topic: 'a', queueId: 0, queueOffset: 0, maxCount: 3, maxBytes: 1e6 })
        return Promise.resolve(pulled).then(decode, () => 'failed read')
      }
      outcomes.add(await read().catch(errorCode))
    }
    expect(outcomes).toEqual(new Set(['RAFT_BAD_ENTRIES', 'failed read', 'read']))
  },
)

test('applying a compressed batch does not decompress it, and reading it message by message does so once', async () => {
  const harness = await StoreHarness.create()
  const open = vi.spyOn(BatchRecord.prototype, 'open')
  onTestFinished(() => open.mockRestore())
  harness.batchCompression = 'lz4'
  harness.sendBatches(Array.from({ length: 20 }, () => ({ topic: 'a', queueId: 0, keys: ['k'], tag: 'red' })))
  const request = { topic: 'a', queueId: 0, queueOffset: 0, maxCount: 20, maxBytes: 1e6 }
  await harness.store.pull({ ...request, keepsBatches: true })
  await harness.store.pull({ ...request, tagsCodes: new Set([tagsCode('blue')]) })
  expect(open).not.toHaveBeenCalled()
  for (const { queueOffset, offset, record } of harness.modelQueue('a', 0).messages) {
    expect((await harness.store.pull({ ...request, queueOffset, maxCount: 1 })).slices).toEqual([record])
    expect(await harness.store.recordAt(offset)).toEqual(record)
  }
  await expectKey(harness, 'a', 'k')
  expect(open).toHaveBeenCalledOnce()
})

test('highly compressible batches take 1/32 of their size in the log, and count in full towards the limits of a pull', async () => {
  const harness = await StoreHarness.create()
  const half = draft({ topic: 'a', queueId: 0, body: Buffer.alloc(1 << 20) })
  const bomb = batchRecordDraft([half, half], 'zstd')
  const frame = harness.log.append(
    Array.from({ length: 6 }, () => bomb),
    Array.from({ length: 12 }, (_, n) => n),
  )
  expect(Math.floor(frame.length / 6 / 1_024)).toBe(64)
  harness.store.apply(frame)
  const request = { topic: 'a', queueId: 0, queueOffset: 0, maxCount: 99, maxBytes: 5 << 20 }
  expect(await harness.store.pull({ ...request, keepsBatches: true })).toMatchObject({ count: 4 })
  expect(await harness.store.pull({ ...request, accept: () => false })).toMatchObject({ count: 0, nextQueueOffset: 8 })
})

test('a reader of batch records gets the same messages as one that has them unpacked', async () => {
  const harness = await StoreHarness.create(4)
  fill(harness, 40)
  harness.log.coldBelow = harness.log.endOffset / 2
  const { random } = harness
  const records = harness.modelQueue('a', 0).messages.map(({ record }) => record)
  let batchRecords = 0
  for (let round = 0; round < 300; round++) {
    const queueOffset = random.integer(0, records.length - 1)
    const limits = { maxCount: random.integer(1, round % 10 === 0 ? 1_000 : 30), maxBytes: random.integer(1, 80_000) }
    const result = await harness.store.pull({ topic: 'a', queueId: 0, queueOffset, keepsBatches: true, ...limits })
    const body = Buffer.concat(result.slices)
    const expected = Buffer.concat(records.slice(queueOffset, result.nextQueueOffset))
    expect(result).toMatchObject({ count: result.nextQueueOffset - queueOffset, bytes: body.length })
    expect(result.count).toBeGreaterThan(0)
    expect(result.count).toBeLessThanOrEqual(limits.maxCount)
    expect(result.count === 1 || result.bytes <= limits.maxBytes).toBe(true)
    expect(Buffer.concat([...unpackedRecords(body)]).equals(expected)).toBe(true)
    if (round % 5 === 0) expect(asReceived(body)).toEqual(asReceived(expected))
    if (body.length < expected.length) batchRecords++
  }
  expect(batchRecords).toBeGreaterThan(50)
})

test('batch records are unpacked for a reader with a filter', async () => {
  const harness = await StoreHarness.create()
  harness.sendBatches(['red', 'blue', 'red'].map((tag) => ({ topic: 'a', queueId: 0, tag })))
  const request = { topic: 'a', queueId: 0, queueOffset: 0, maxCount: 9, maxBytes: 1e6, keepsBatches: true }
  const offsets = async (filter: object): Promise<number[]> => {
    const { slices } = await harness.store.pull({ ...request, ...filter })
    return decodeRecords(Buffer.concat(slices)).map(({ queueOffset }) => queueOffset)
  }
  expect(await offsets({ tagsCodes: new Set([tagsCode('red')]) })).toEqual([0, 2])
  expect(await offsets({ accept })).toEqual([1, 2])
})

test('the client rejects a corrupt batch record', () => {
  const drafts = ['one', 'two'].map((body) => draft({ body: Buffer.from(body) }))
  const frame = new MemoryLog().append([batchRecordDraft(drafts)], [0, 1])
  const record = frame.subarray(frameRecordsStart(frame, 0))
  const member = record.indexOf('one') - 20
  // A message's size and body length are checked even without the checksum.
  for (const [at, checkCrc] of [
    [member + 21, true],
    [member + 3, false],
    [member + 19, false],
  ] as const) {
    const changed = Buffer.from(record)
    changed[at] = (changed[at] ?? 0) ^ 4
    expect(() => receivedMessages(changed, { brokerName: 'b' }, checkCrc)).toThrow(
      /corrupt message|cannot read a received batch/,
    )
  }
})

/** Every field and accessor of each message that the client decodes from a pull response. */
function asReceived(body: Buffer): unknown[] {
  const accessors = Object.entries(Object.getOwnPropertyDescriptors(ReceivedMessage.prototype))
  return receivedMessages(body, { brokerName: 'b' }, true).map((message) => [
    Object.entries(message),
    accessors.map(([name, descriptor]): unknown => [name, descriptor.get?.call(message)]),
  ])
}
