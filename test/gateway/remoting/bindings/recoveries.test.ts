/** What clients hold from before a loss, after which an earlier release used the offsets of lost messages again. */
import { expect, test } from 'vitest'
import { featureLevelCommands } from '../../../../src/broker/foundation/metadata/feature-level.ts'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { RETURNS_MAX } from '../../../../src/broker/messaging/consume/reused-offsets.ts'
import { deletedQueueCommands } from '../../../../src/broker/messaging/consume/stale-range-table.ts'
import { LanguageCode } from '../../../../src/domain/client-versions.ts'
import { LATEST_LEVEL } from '../../../../src/domain/feature-levels.ts'
import { decodeRecords } from '../../../../src/message/record.ts'
import { FakeOrigin, pullHeader, sendHeader } from './harness.ts'
import { heartbeatBody } from './request-headers.ts'
import { withTopic } from './topic-harness.ts'

const HOUR_MS = 3_600_000
const QUEUE = { topic: 'T', group: 'CG', queueId: 0 }
const FIELDS = { topic: 'T', consumerGroup: 'CG', queueId: 0 }

/** The queue had three messages at the recovery, and has eight now. Consumers may have read up to 6 before it. */
async function recovered(committed?: number) {
  const harness = withTopic(1)
  harness.groups.apply('create', [subscriptionGroup('CG')], { timestampMs: 1 })
  let connections = 0
  const connect = () => new FakeOrigin(`10.0.1.${++connections}`)
  async function send(count: number): Promise<void> {
    for (let at = 0; at < count; at++) await harness.sendRequest(10, sendHeader('T'), 'body')
  }
  async function pass(ms: number): Promise<void> {
    harness.clock.advance(1_000)
    await harness.turn(5)
    harness.clock.jumpWall(ms)
  }
  /** Stores a recovery as 0.4.0 did: its term, the end of the log and the time. */
  async function recover(): Promise<void> {
    harness.elected()
    const { leadership, store, clock } = harness
    const row = [`@@recovery ${leadership.term}`, store.endOffset, Math.floor(clock.nowMs()), 0] as const
    await Promise.all([
      harness.proposals.command(deletedQueueCommands.record({ passed: [], ranges: [row] })),
      harness.turn(5),
    ])
  }
  await send(3)
  if (committed !== undefined) harness.offsets.move(QUEUE, committed)
  await pass(0)
  await recover()
  await send(5)
  return {
    harness,
    connect,
    recover,
    send,
    pass,
    /** Where the pull is redirected to, or the queueOffset of its first message. */
    pull: async (queueOffset: number, origin = connect(), more = {}) => {
      const header = pullHeader('T', { queueOffset, sysFlag: 4, ...more })
      const { code, fields, bytes } = await harness.sendRequest(11, header, '', { origin })
      return code === 21 ? `moved to ${String(fields['nextBeginOffset'])}` : decodeRecords(bytes)[0]?.queueOffset
    },
    /** Whether the commit is accepted. */
    commit: async (commitOffset: number, origin = connect()) => {
      await harness.sendRequest(15, { ...FIELDS, commitOffset }, '', { origin, oneway: true })
      await pass(0)
      return harness.offsets.get('T', 'CG', 0) === commitOffset
    },
    join: async (clientId: string, consumer: Record<string, string>, language: number = LanguageCode.JAVA) => {
      const origin = connect()
      await harness.sendRequest(34, {}, heartbeatBody(clientId, 'CG', consumer), { origin, language })
      return origin
    },
  }
}

test.each([0, 20 * 24 * HOUR_MS])('a group that returns after %i ms can neither pull nor commit ahead', async (ms) => {
  const { harness, pull, commit, pass, connect } = await recovered(2)
  await pass(ms)
  expect([await pull(6), await pull(9), await commit(6)]).toEqual(['moved to 2', 'moved to 2', false])
  await pull(6, connect(), { sysFlag: 5, commitOffset: 6 })
  await pass(0)
  expect(harness.offsets.get('T', 'CG', 0)).toBe(2)
})

test('a stored recovery still fences its consumers after the upgrade is finalized', async () => {
  const { harness, pull, commit } = await recovered(2)
  await harness.proposals.command(featureLevelCommands.finalize(LATEST_LEVEL))
  harness.deletedQueues.load(structuredClone([...harness.deletedQueues.rows()]))
  harness.elected()
  const withoutOffset = await pull(6, undefined, { consumerGroup: 'Other' })
  expect([await pull(6), await commit(6), withoutOffset]).toEqual(['moved to 2', false, 'moved to 3'])
})

test('a stored recovery still fences its consumers after a later one that leaves a gap', async () => {
  const { harness, pull, commit, send } = await recovered(2)
  await harness.recover()
  await send(1)
  expect(harness.recoveryTable.baseOf('T')).toBeGreaterThan(8)
  expect([await pull(6), await commit(6)]).toEqual(['moved to 2', false])
})

test('a group without an offset continues where the queue ended', async () => {
  const { pull, commit } = await recovered()
  expect([await pull(6), await commit(6), await pull(3), await pull(1)]).toEqual(['moved to 3', false, 3, 1])
})

test('another member stays guarded for an hour after its group has committed', async () => {
  const { pull, commit, pass, connect } = await recovered(2)
  const reader = connect()
  await pull(2, reader)
  expect([await commit(4, reader), await pull(6)]).toEqual([true, 'moved to 4'])
  await pass(HOUR_MS)
  expect([await pull(6), await commit(7)]).toEqual([6, true])
})

test('a reader cannot pull ahead after the next recovery', async () => {
  const { recover, pull, connect, send } = await recovered(2)
  const reader = connect()
  expect(await pull(2, reader)).toBe(2)
  await recover()
  await send(5)
  expect(await pull(10, reader)).toBe('moved to 2')
})

test('a reader cannot commit its stale position before it has read that far', async () => {
  const { pull, commit, connect } = await recovered(2)
  const origin = connect()
  await pull(6, origin)
  await pull(2, origin, { maxMsgNums: 2 })
  expect([await commit(6, origin), await commit(9, origin), await commit(4, origin)]).toEqual([false, false, true])
})

test('a Java pull consumer cannot commit its stale position while it only prefetches', async () => {
  const { pull, commit, join } = await recovered(2)
  const origin = await join('c1', { consumeType: 'CONSUME_ACTIVELY' })
  await pull(6, origin, { sysFlag: 6 })
  await pull(2, origin, { sysFlag: 6 })
  expect([await commit(6, origin), await commit(6, origin), await commit(4, origin)]).toEqual([false, false, true])
})

test('asking for the offset of the group does not allow a pull ahead of it', async () => {
  const { harness, pull, connect } = await recovered(2)
  const origin = connect()
  await harness.sendRequest(14, FIELDS, '', { origin })
  expect(await pull(6, origin)).toBe('moved to 2')
})

test('a consumer with its own offsets is not redirected once it has returned, even after an election', async () => {
  const { harness, recover, pull, pass, send } = await recovered()
  await pull(3)
  await pass(0)
  expect(await pull(6)).toBe('moved to 3')
  await pass(HOUR_MS)
  harness.elected()
  expect([await pull(6), await pull(6, undefined, { consumerGroup: 'Other' })]).toEqual([6, 'moved to 3'])
  await recover()
  await send(3)
  expect([await pull(10), await pull(10, undefined, { consumerGroup: 'Other' })]).toEqual(['moved to 8', 'moved to 3'])
})

test('each broadcasting member is guarded, and a Java one is served instead of redirected', async () => {
  const { pull, pass, join } = await recovered()
  const model = { messageModel: 'BROADCASTING' }
  const first = await join('c1', model)
  expect(await pull(6, first)).toBe(3)
  await pass(HOUR_MS)
  // Its stored position is still 6.
  expect(await pull(6, await join('c1', model))).toBe(3)
  expect(await pull(7, first)).toBe(7)
  await pass(HOUR_MS)
  expect(await pull(6, await join('c1', model))).toBe(6)
  expect(await pull(6, await join('c2', model, LanguageCode.OTHER))).toBe('moved to 3')
})

test('a new group may start at the end of the queue, but nowhere else', async () => {
  const { harness, pull, connect, send } = await recovered()
  async function startAt(queueOffset: number) {
    const origin = connect()
    await harness.sendRequest(14, FIELDS, '', { origin })
    await send(1)
    return pull(queueOffset, origin)
  }
  expect([await startAt(8), await startAt(6)]).toEqual([8, 'moved to 3'])
})

test('nobody is guarded after 30 days', async () => {
  const { pull, pass } = await recovered(2)
  await pass(30 * 24 * HOUR_MS)
  expect(await pull(6)).toBe(6)
})

test('one owner cannot keep the others guarded', async () => {
  const { harness, pull, pass } = await recovered()
  for (let at = 0; at < 100_000; at++) harness.reusedOffsets.returning(`T@G${at}@0`, 'hostile')
  await pull(3)
  for (let at = 0; at < 6; at++) await pass(HOUR_MS)
  expect(await pull(6)).toBe(6)
})

test('the rows are bounded, and a consumer beyond the limits stays guarded', async () => {
  const { harness, pull, pass } = await recovered()
  for (let at = 0; at < 100_000; at++) harness.reusedOffsets.returning(`T@G${at}@0`, `user${at}`)
  await pull(3)
  for (let at = 0; at < 6; at++) await pass(HOUR_MS)
  expect([harness.deletedQueues.size, await pull(6)]).toEqual([1 + RETURNS_MAX, 'moved to 3'])
})

const POP = { ...FIELDS, maxMsgNums: 1, invisibleTime: 60_000, pollTime: 0, bornTime: 0, initMode: 1 }

test('a popping group that starts at the end gets no earlier messages', async () => {
  const { harness } = await recovered()
  harness.store.isOld = true
  const { bytes } = await harness.sendRequest(200_050, POP)
  expect(decodeRecords(bytes)[0]?.queueOffset).toBe(7)
})

const receipt = (popTime: unknown) => ({ ...FIELDS, offset: 3, extraInfo: `3 ${String(popTime)} 1 0 0 broker-a 0 3` })

test('the receipt of a lost message neither acknowledges the new one nor obtains its receipt', async () => {
  const { harness, pass } = await recovered(3)
  const stale = receipt(harness.clock.nowMs() - 100)
  await harness.sendRequest(200_050, POP)
  await pass(0)
  await harness.sendRequest(200_051, stale)
  const { fields } = await harness.sendRequest(200_053, { ...stale, invisibleTime: 60_000 })
  await harness.sendRequest(200_051, receipt(fields['popTime']))
  expect(harness.poppedBatches.inFlight(QUEUE)).toBe(1)
})

test.each([
  ['the key of a lost message', 'LOST', false, 0, true],
  ['no id', undefined, false, 0, true],
  ['no id, for a check of the lost message', undefined, true, 0, true],
  ['no id, for a check of this message', undefined, true, 10_000, false],
  ['its key', 'NEW', false, 0, false],
])('a rollback with %s at the position of a new half message', async (_what, msgId, isCheck, ms, isPending) => {
  const { harness, pass } = await recovered()
  const properties = 'TRAN_MSG\u0001true\u0002PGROUP\u0001PG\u0002UNIQ_KEY\u0001NEW\u0002'
  await harness.sendRequest(10, sendHeader('T', { sysFlag: 4, properties }), 'half')
  const [half] = harness.log.messages('RMQ_SYS_TRANS_HALF_TOPIC', 0)
  await pass(ms)
  const position = { tranStateTableOffset: 0, commitLogOffset: half?.offset }
  const end = { producerGroup: 'PG', commitOrRollback: 12, fromTransactionCheck: isCheck, msgId }
  await harness.sendRequest(37, { ...position, ...end })
  expect(harness.halfMessages.isPending(0)).toBe(isPending)
})
