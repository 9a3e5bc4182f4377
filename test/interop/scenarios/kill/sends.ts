/** Messages sent before a leader kill and read after it. */
import assert from 'node:assert/strict'
import type { Received, Sent } from '../../support/driver.ts'
import { pause, until } from '../../support/scenario.ts'
import { createTopic } from '../../support/topics.ts'
import { bodiesOf, untilReceived, retry, type Row, sendEach, storedTwice } from './row.ts'

const codecs = ['ZLIB', 'LZ4', 'ZSTD'] as const
const BATCH = 10

export const sends: readonly Row[] = [
  {
    name: 'batches',
    async begin({ context, one }) {
      const topic = context.name('kill-batch')
      const send = (body: string): Promise<Sent> =>
        retry(() => one.call<Sent>('batch', { id: 'p', topic, body, count: BATCH }))
      const before = await send('before')
      assert.equal(before.msgId.split(',').length, BATCH)
      return async () => {
        const after = await send('after')
        await one.call('push', { id: 'batch', group: context.name('c-kill-batch'), topic })
        // A retry after the kill may store a second copy, so check the positions that were acknowledged.
        for (const [prefix, sent] of [['before', before] as const, ['after', after] as const]) {
          for (let at = 0; at < BATCH; at++) {
            const stored = (): Received | undefined =>
              one.received('batch').find((m) => m.queueId === sent.queueId && m.queueOffset === sent.queueOffset + at)
            await until(
              `${prefix}-${at}`,
              () => stored() !== undefined,
              () => bodiesOf(one.received('batch')),
            )
            assert.equal(stored()?.body, `${prefix}-${at}`, 'consecutive queueOffsets')
          }
        }
        assert.deepEqual(storedTwice(one.received('batch').filter(({ body }) => body?.startsWith('before'))), [])
      }
    },
  },
  {
    name: 'bodies compressed with zlib, lz4 and zstd',
    async begin({ context, one }) {
      const topic = context.name('kill-compressed')
      const ids = codecs.map((codec) => `kill-${codec.toLowerCase()}`)
      for (const [at, compress] of codecs.entries()) {
        const id = ids[at] ?? ''
        await one.call('producer', { id, group: context.name(id), instance: id, compress })
        await one.send(id, { topic, bodyBytes: 100_000, tags: 'before' })
      }
      return async () => {
        for (const id of ids) await retry(() => one.send(id, { topic, bodyBytes: 100_000, tags: 'after' }))
        await one.call('push', { id: 'compressed', group: context.name('c-kill-compressed'), topic })
        const received = await untilCount(() => one.received('compressed'), 2 * codecs.length)
        assert.equal(new Set(received.map(({ bodyHash }) => bodyHash)).size, 1)
        assert.ok(received.every(({ bodyBytes }) => bodyBytes === 100_000))
      }
    },
  },
  {
    name: 'queries by key, unique id and offset id',
    async begin({ context, one }) {
      const topic = context.name('kill-query')
      const [before] = await one.send('p', { topic, body: 'before', keys: 'order', tags: 'T' })
      return async () => {
        const [after] = await sendEach(one, ['after'], { topic, keys: 'order' })
        const found = await foundBy(() => one.call<Received[]>('query', { id: 'p', topic, key: 'order' }), 2)
        assert.match(bodiesOf(found).join(), /^(after,)+before$/)
        for (const [sent, body] of [[before, 'before'] as const, [after, 'after'] as const]) {
          for (const msgId of [sent?.msgId ?? '', sent?.offsetMsgId ?? '']) {
            // An offset message id contains the address of the node that stored it, so retry until that node has
            // restarted.
            const viewed = await retry(() => one.call<Received>('view', { id: 'p', topic, msgId }))
            assert.equal(viewed.body, body)
          }
        }
      }
    },
  },
  {
    name: 'message traces',
    async begin({ context, one }) {
      const topic = context.name('kill-traced')
      await one.call('producer', { id: 'traced', group: context.name('p-kill-traced'), instance: 'traced', trace: '1' })
      const sendTraced = async (body: string): Promise<void> => {
        // The client drops a trace that it fails to send, for example to the killed leader.
        const found = await retry(async () => {
          const [sent] = await one.send('traced', { topic, body })
          const query = { id: 'p', topic: 'RMQ_SYS_TRACE_TOPIC', key: sent?.msgId ?? '' }
          return foundBy(() => one.call<Received[]>('query', query), 1)
        })
        assert.deepEqual(new Set(found.map((trace) => trace.body?.slice(0, 3))), new Set(['Pub']))
      }
      await sendTraced('before')
      return () => sendTraced('after')
    },
  },
  {
    name: 'delay levels, timers and recalls',
    async begin({ context, one }) {
      const topic = context.name('kill-timed')
      await one.send('p', { topic, body: 'first' })
      await one.call('push', { id: 'timed', group: context.name('c-kill-timed'), topic })
      await untilReceived(one, 'timed', ['first'])
      const recall = async (sent: Sent | undefined): Promise<void> => {
        const handle = sent?.recallHandle ?? ''
        assert.equal(await retry(() => one.call('recall', { id: 'p', topic, handle })), sent?.msgId)
      }
      const due = Date.now() + 60_000
      const timed = (body: string): Promise<Sent[]> => one.send('p', { topic, body, setDeliverTimeMs: due })
      const [early] = await timed('recalled before')
      const [late] = await timed('recalled after')
      await timed('timed')
      await one.send('p', { topic, body: 'level', delayLevel: 4 })
      await recall(early)
      return async () => {
        // The other rows can delay the kill until the message is almost due.
        const canRecall = Date.now() < due - 15_000
        if (canRecall) await recall(late)
        else context.note('too late for a recall after the kill')
        await untilReceived(one, 'timed', ['timed', 'level'])
        await pause(2_000)
        const received = one.received('timed').filter(({ body }) => canRecall || body !== 'recalled after')
        assert.deepEqual([...new Set(bodiesOf(received))], ['first', 'level', 'timed'])
        assert.deepEqual(storedTwice(received), [])
        const times = new Map(received.map(({ body, storeTimestamp }) => [body, storeTimestamp]))
        assert.ok((times.get('timed') ?? 0) >= due, 'not early')
      }
    },
  },
  {
    name: 'message types',
    async begin({ context, one }) {
      const topic = context.name('kill-typed')
      await createTopic(context, topic, '+message.type=NORMAL')
      const sendDelayed = (body: string): Promise<Sent[]> => retry(() => one.send('p', { topic, body, delayLevel: 1 }))
      await sendDelayed('before')
      return async () => {
        await sendDelayed('after')
        await one.call('push', { id: 'typed', group: context.name('c-kill-typed'), topic })
        await untilReceived(one, 'typed', ['before', 'after'])
      }
    },
  },
]

async function untilCount(received: () => Received[], count: number): Promise<Received[]> {
  for (let tries = 0; tries < 1_200 && received().length < count; tries++) await pause(100)
  assert.ok(received().length >= count, `received ${received().length} of ${count}`)
  return received()
}

/** Repeats a query until it returns `count` messages. */
async function foundBy(query: () => Promise<Received[]>, count: number): Promise<Received[]> {
  let found: Received[] = []
  for (let tries = 0; tries < 100 && found.length < count; tries++) {
    found = await query().catch(() => [])
    if (found.length < count) await pause(200)
  }
  assert.ok(found.length >= count, `found ${found.length} of ${count}`)
  return found
}
