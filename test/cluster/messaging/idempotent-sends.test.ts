/** Retries are stored once: by send id, and within a topic's deduplication window. */
import { describe, expect, test, vi } from 'vitest'
import {
  Admin,
  AdminConnection,
  DeadLetters,
  Producer,
  type ProducerOptions,
  type SendResult,
  TransactionProducer,
} from '../../../src/client/index.ts'
import type { Cluster, ClusterNode } from '../../../src/index.ts'
import { present } from '../../../src/lib/assert.ts'
import { encodeBatch } from '../../../src/message/batch.ts'
import { SystemTopic } from '../../../src/message/topic-name.ts'
import { nodeSockets, type Sockets } from '../../../src/net/sockets.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { opened } from '../../support/open.ts'
import { startCluster } from '../../support/cluster.ts'

const PATIENT = { timeout: 60_000, interval: 20 }
const leaderOf = (cluster: Cluster): ClusterNode => present(cluster.leader(), 'a leader')

async function setUp(options: Parameters<typeof startCluster>[0] = {}) {
  const cluster = opened(await startCluster(options))
  const admin = opened(new Admin({ namesrv: cluster.namesrv }))
  await admin.createTopic({ topic: 'plain', queues: 4 })
  await admin.createTopic({ topic: 'windowed', queues: 4, deduplicationWindowMs: 3_600_000 })
  const count = async (topic: string): Promise<number> =>
    (await admin.topicStats(topic)).reduce((sum, { maxOffset }) => sum + maxOffset, 0)
  await vi.waitFor(() => count('windowed'), PATIENT)
  return { cluster, admin, count }
}

interface RawSend {
  readonly topic: string
  readonly body: string | Buffer
  readonly properties?: Readonly<Record<string, string>>
  readonly fields?: Readonly<Record<string, string>>
}

const encoded = (properties: Readonly<Record<string, string>>): string =>
  Object.entries(properties)
    .map(([name, value]) => `${name}\u0001${value}\u0002`)
    .join('')

/** Sends as a stock client does, and returns the position without the address of the node. */
async function send({ address }: ClusterNode, { topic, body, properties = {}, fields }: RawSend) {
  const header = { b: topic, e: '-1', f: '0', g: String(Date.now()), h: '0', i: encoded(properties), ...fields }
  const { code, remark, extFields } = await sendRaw(address, RequestCode.SEND_MESSAGE_V2, header, body)
  const { msgId = '', queueId, queueOffset, transactionId, recallHandle } = extFields ?? {}
  const offsets = msgId.split(',').map((id) => id.slice(-16))
  return { code, remark, offsets, queueId, queueOffset, transactionId, recallHandle }
}

const sendBy = (producer: Producer | undefined, more = {}) =>
  present(producer, 'a producer').send({ topic: 'windowed', body: 'a', idempotencyKey: 'order-1', ...more })

/** Sockets that can lose the next response, together with its connection. */
function lossySockets() {
  const state = { toLose: 0 }
  const sockets: Sockets = {
    ...nodeSockets,
    connect(...args) {
      const socket = nodeSockets.connect(...args)
      const emit = socket.emit.bind(socket)
      socket.emit = (event: string, ...values: unknown[]) => {
        const [chunk] = values
        const isSendResponse = Buffer.isBuffer(chunk) && chunk.includes('queueOffset')
        const isPartsResponse = Buffer.isBuffer(chunk) && chunk.includes('storeHost') && chunk.includes('idempotent')
        if (state.toLose === 0 || !(isSendResponse || isPartsResponse)) return emit(event, ...values)
        state.toLose--
        socket.destroy()
        return true
      }
      return socket
    },
  }
  return { state, sockets }
}

describe('send ids', () => {
  test('a retry returns the original result after a failover and after a restart of the group', async () => {
    const { cluster, count } = await setUp()
    const sends: RawSend[] = [
      { topic: 'plain', body: 'now', fields: { sendId: 'p:0:0' } },
      { topic: 'plain', body: 'later', properties: { TIMER_DELAY_SEC: '3600' }, fields: { sendId: 'p:1:0' } },
      { topic: 'plain', body: 'half', properties: { TRAN_MSG: 'true', PGROUP: 'g' }, fields: { sendId: 'p:2:0' } },
    ]
    const sendAll = (): Promise<unknown[]> => Promise.all(sends.map((one) => send(leaderOf(cluster), one)))
    // Concurrent copies wait for the proposal of the first one.
    const [originals, concurrent] = await Promise.all([sendAll(), sendAll()])
    expect(originals).toMatchObject([{ code: 0 }, { code: 0, recallHandle: expect.any(String) }, { code: 0 }])
    expect(concurrent).toEqual(originals)

    cluster.kill(leaderOf(cluster))
    await cluster.ready()
    expect(await sendAll()).toEqual(originals)

    for (const node of cluster.nodes) await cluster.stop(node)
    await Promise.all(cluster.nodes.map((node) => cluster.restart(node)))
    await cluster.ready()
    expect(await sendAll()).toEqual(originals)
    await vi.waitFor(
      async () => expect([await count('plain'), await count(SystemTopic.timer)]).toEqual([1, 1]),
      PATIENT,
    )
  })

  test('a late copy of a finished send and a malformed id are not stored', async () => {
    const { cluster, count } = await setUp({ nodes: 1 })
    const withId = (sendId: string) => send(leaderOf(cluster), { topic: 'plain', body: 'x', fields: { sendId } })
    await withId('p:1:1')
    expect(await withId('p:0:0')).toMatchObject({ code: ResponseCode.SYSTEM_ERROR, remark: /^UNKNOWN/ })
    for (const sendId of ['p', 'p:1:2', 'p:-1:0', `${'p'.repeat(65)}:0:0`, `p:${'9'.repeat(16)}:0`]) {
      expect(await withId(sendId)).toMatchObject({ code: ResponseCode.MESSAGE_ILLEGAL })
    }
    expect(await count('plain')).toBe(1)
  })

  test.each([true, false])('a producer with idempotent: %s resends to two groups', async (idempotent) => {
    const { cluster, count } = await setUp({ nodes: 1, brokers: 2 })
    const { state, sockets } = lossySockets()
    const options: ProducerOptions = { namesrv: cluster.namesrv, sockets, idempotent, sendTimeoutMs: 60_000 }
    const producer = opened(new Producer(options))
    const transactions = opened(new TransactionProducer({ ...options, group: 'tx', check: () => 'commit' }))
    await Promise.all([producer.start(), transactions.start()])
    await vi.waitFor(async () => expect(await producer.queues('plain')).toHaveLength(8), PATIENT)
    const burst = () =>
      Promise.all(
        Array.from({ length: 40 }, (_, n) => producer.send({ topic: 'plain', body: 'x', shardingKey: `${n % 9}` })),
      )
    const rounds = [
      burst,
      burst,
      burst,
      async () => [await producer.send({ topic: 'plain', body: 'single' })],
      () => producer.sendBatch([1, 2, 3].map((n) => ({ topic: 'plain', body: `${n}` }))),
    ]
    const results = []
    for (const round of rounds) {
      state.toLose = 1
      results.push(...(await round()))
      expect(state.toLose).toBe(0)
    }
    expect(results.some(({ mayBeDuplicate }) => mayBeDuplicate)).toBe(!idempotent)
    if (!idempotent) return expect(await count('plain')).toBeGreaterThan(results.length)
    const positions = results.map(({ queue, queueOffset }) => `${queue.brokerName} ${queue.queueId} ${queueOffset}`)
    expect([new Set(positions).size, await count('plain')]).toEqual([results.length, results.length])

    state.toLose = 1
    await transactions.send({ topic: 'plain', body: 'half' }, () => 'commit')
    expect([state.toLose, await count(SystemTopic.transactionHalf)]).toEqual([0, 1])
  })

  test("a follower retries a stock client's sends when the leader falls silent", async () => {
    const { cluster, count } = await setUp({ properties: { proposalTimeoutMs: '30000' } })
    const leader = leaderOf(cluster)
    const followers = cluster.nodes.filter((node) => node !== leader)
    cluster.pause(leader)
    const results = await Promise.all(followers.map((node) => send(node, { topic: 'plain', body: node.id })))
    expect(results).toMatchObject([{ code: 0 }, { code: 0 }])
    cluster.resume(leader)
    await cluster.ready()
    await vi.waitFor(async () => expect(await count('plain')).toBe(2), PATIENT)
  })
})

describe('a deduplication window', () => {
  test('drops a message only if its id and its content are those of an earlier one', async () => {
    const { cluster, count } = await setUp()
    const message = { topic: 'windowed', body: 'a', properties: { UNIQ_KEY: 'ID', TAGS: 't' } }
    const [original, concurrent] = await Promise.all([1, 2].map(() => send(leaderOf(cluster), message)))
    expect(original).toMatchObject({ code: 0 })
    expect(concurrent).toEqual(original)
    cluster.kill(leaderOf(cluster))
    await cluster.ready()
    const leader = leaderOf(cluster)
    expect(await send(leader, { ...message, properties: { TAGS: 't', UNIQ_KEY: 'ID' } })).toEqual(original)
    const different: RawSend[] = [
      { ...message, body: 'b' },
      { ...message, properties: { UNIQ_KEY: 'ID', TAGS: 'u' } },
      { ...message, properties: { UNIQ_KEY: 'OTHER', TAGS: 't' } },
      { ...message, fields: { h: '7' } },
      { ...message, properties: {} },
      { ...message, properties: {} },
    ]
    for (const one of [...different, { ...message, topic: 'plain' }, { ...message, topic: 'plain' }]) {
      await send(leader, one)
    }
    await vi.waitFor(
      async () => expect([await count('windowed'), await count('plain')]).toEqual([1 + different.length, 2]),
      PATIENT,
    )
  })

  test('stores only the new messages of a batch', async () => {
    const { cluster, count } = await setUp({ nodes: 1 })
    const batch = (...ids: string[]) => {
      const body = encodeBatch(
        ids.map((id) => ({ flag: 0, body: Buffer.from(id), properties: encoded({ UNIQ_KEY: id }) })),
      )
      return send(leaderOf(cluster), { topic: 'windowed', body, fields: { m: 'true' } })
    }
    const first = await batch('A', 'B')
    expect(await batch('A', 'B')).toEqual(first)
    const [c, b, again, d] = (await batch('C', 'B', 'C', 'D')).offsets
    expect([b, again, d === c]).toEqual([first.offsets[1], c, false])
    expect(await count('windowed')).toBe(4)
  })

  test('recognizes an idempotency key from another producer, until the topic is deleted or the window ends', async () => {
    const { cluster, admin, count } = await setUp({ nodes: 1 })
    const [one, other] = [1, 2].map(() => opened(new Producer({ namesrv: cluster.namesrv })))
    await Promise.all([one?.start(), other?.start()])
    const original = await sendBy(one)
    expect(original.wasDeduplicated).toBeUndefined()
    expect(await sendBy(other)).toEqual({ ...original, wasDeduplicated: true })
    const delayed = await sendBy(one, { delayMs: 600_000 })
    expect(await sendBy(other, { delayMs: 600_000 })).toEqual({ ...delayed, wasDeduplicated: true })
    await sendBy(other, { body: 'b' })
    expect(await count('windowed')).toBe(2)

    await admin.deleteTopic('windowed')
    await admin.createTopic({ topic: 'windowed', deduplicationWindowMs: 3_600_000 })
    expect((await sendBy(one)).wasDeduplicated).toBeUndefined()
    await admin.createTopic({ topic: 'windowed', deduplicationWindowMs: 1 })
    await vi.waitFor(async () => expect((await sendBy(one)).wasDeduplicated).toBeUndefined(), PATIENT)
  })

  test('delivers a message once that was recalled and sent again, also after a failover', async () => {
    const { cluster, count } = await setUp()
    const producer = opened(new Producer({ namesrv: cluster.namesrv, sendTimeoutMs: 60_000 }))
    await producer.start()
    const later = { deliverAt: new Date(Date.now() + 3_600_000) }
    const recall = ({ recallHandle = '' }: SendResult) => producer.recall({ topic: 'windowed', recallHandle })
    const first = await sendBy(producer, later)
    const other = await sendBy(producer, { body: 'other', ...later })
    await recall(first)
    cluster.kill(leaderOf(cluster))
    await cluster.ready()
    const second = await sendBy(producer, later)
    expect(second.wasDeduplicated).toBeUndefined()
    await recall(first)
    expect(await sendBy(producer, later)).toMatchObject({ messageId: second.messageId, wasDeduplicated: true })
    expect(await sendBy(producer, { body: 'other', ...later })).toMatchObject({ messageId: other.messageId })

    // A stock client repeats the id of a message object, and has no key.
    const properties = { UNIQ_KEY: 'ID', TIMER_DELAY_MS: '3000' }
    const stock = () => send(leaderOf(cluster), { topic: 'windowed', body: 'b', properties })
    const original = await stock()
    await producer.recall({ topic: 'windowed', recallHandle: original.recallHandle ?? '' })
    const again = await stock()
    expect(again.offsets).not.toEqual(original.offsets)
    await vi.waitFor(async () => expect(await count('windowed')).toBe(1), PATIENT)
    expect(await stock()).toEqual(again)
  })

  test('stores a message every time that it is sent again on purpose', async () => {
    const { cluster, count } = await setUp({ nodes: 1 })
    const leader = leaderOf(cluster)
    const message = { topic: 'windowed', body: 'a', properties: { UNIQ_KEY: 'ID', IDEMPOTENCY_KEY: 'k' } }
    const { offsets } = await send(leader, message)
    const offset = String(Number.parseInt(offsets[0] ?? '', 16))
    const sendBack = { group: 'G', offset, delayLevel: '-1' }
    expect((await sendRaw(leader.address, RequestCode.CONSUMER_SEND_MSG_BACK, sendBack)).code).toBe(0)
    const producer = opened(new Producer({ namesrv: cluster.namesrv }))
    await producer.start()
    const letters = new DeadLetters(opened(new AdminConnection({ namesrv: cluster.namesrv })), 'G')
    const resend = () => letters.resend((letter) => producer.send(letter), { ids: ['ID'], toTopic: true })
    await vi.waitFor(resend, PATIENT)
    await resend()
    for (const _ of [1, 2]) await send(leader, { ...message, fields: { a: 'ReSendMsgById' } })
    expect(await count('windowed')).toBe(5)
  })

  test('stores a half message again once its transaction has ended', async () => {
    const { cluster } = await setUp({ nodes: 1 })
    const leader = leaderOf(cluster)
    const half = { topic: 'windowed', body: 'a', properties: { UNIQ_KEY: 'ID', TRAN_MSG: 'true', PGROUP: 'g' } }
    const original = await send(leader, half)
    expect(await send(leader, half)).toEqual(original)
    const rollback = await sendRaw(leader.address, RequestCode.END_TRANSACTION, {
      producerGroup: 'g',
      commitLogOffset: String(Number.parseInt(original.offsets[0] ?? '', 16)),
      tranStateTableOffset: '0',
      commitOrRollback: '12',
      msgId: 'ID',
    })
    expect(rollback.code).toBe(0)
    expect(await send(leader, half)).toMatchObject({ code: 0, queueOffset: '1' })
  })
})
