/** Consumers that keep running across a leader kill. */
import assert from 'node:assert/strict'
import { sendRaw } from '../../../../testkit/raw-request.ts'
import { untilCommitted } from '../../support/committed.ts'
import type { Driver, Received } from '../../support/driver.ts'
import { leaderAddress } from '../../support/raftmq.ts'
import { broadcasting, pause, until } from '../../support/scenario.ts'
import { bodiesOf, untilReceived, numbered, retry, type Row, sendEach, storedTwice, type KillFixture } from './row.ts'

/** Sends to a filtering push consumer before and after the kill. */
function filtered(options: {
  readonly name: string
  readonly prefix: string
  readonly subscription: Readonly<Record<string, string>>
  /** The attributes of each message and whether the filter matches it. */
  readonly drafts: readonly {
    readonly isExpected: boolean
    readonly carries: Readonly<Record<string, string | number>>
  }[]
}): Row {
  return {
    name: options.name,
    async begin({ context, one }) {
      const topic = context.name(`kill-${options.prefix}`)
      const wanted: string[] = []
      const send = async (when: string): Promise<void> => {
        for (const [at, { isExpected, carries }] of options.drafts.entries()) {
          const body = `${when}-${at}`
          await sendEach(one, [body], { topic, ...carries })
          if (isExpected) wanted.push(body)
        }
      }
      await send('before')
      const group = context.name(`c-kill-${options.prefix}`)
      await one.call('push', { id: options.prefix, group, topic, ...options.subscription })
      await untilReceived(one, options.prefix, wanted)
      return async () => {
        await send('after')
        await untilReceived(one, options.prefix, wanted)
        await pause(1_000)
        assert.deepEqual([...new Set(bodiesOf(one.received(options.prefix)))], wanted.toSorted())
      }
    },
  }
}

export const consumers: readonly Row[] = [
  {
    name: 'broadcast',
    async begin({ context, one, two }) {
      const topic = context.name('kill-broadcast')
      const group = context.name('c-kill-broadcast')
      await sendEach(one, numbered('before', 20), { topic })
      for (const [at, driver] of [one, two].entries()) {
        await driver.call('push', { id: 'broadcast', group, topic, ...broadcasting(at) })
      }
      for (const driver of [one, two]) await untilReceived(driver, 'broadcast', numbered('before', 20))
      return async () => {
        await sendEach(one, numbered('after', 20), { topic })
        for (const driver of [one, two]) {
          const received = await untilReceived(driver, 'broadcast', numbered('after', 20))
          // A stock producer that retries after a timeout may store a body twice, so count queue positions.
          const positions = received.map(({ queueId, queueOffset }) => `${queueId}@${queueOffset}`)
          const repeated = positions.filter((position, at) => positions.indexOf(position) !== at)
          assert.deepEqual(repeated, [], 'each consumer receives every stored message once')
        }
      }
    },
  },
  filtered({
    name: 'filters by tag',
    prefix: 'tags',
    subscription: { tags: 'A || C' },
    drafts: ['A', 'B', 'C', 'D'].map((tags) => ({ isExpected: 'AC'.includes(tags), carries: { tags } })),
  }),
  filtered({
    name: 'filters by SQL92',
    prefix: 'sql',
    subscription: { sql: "amount BETWEEN 100 AND 300 AND country IN ('CH', 'AT') OR country STARTSWITH 'F'" },
    drafts: [
      { isExpected: false, carries: { 'prop.amount': 50, 'prop.country': 'CH' } },
      { isExpected: true, carries: { 'prop.amount': 150, 'prop.country': 'CH' } },
      { isExpected: true, carries: { 'prop.amount': 350, 'prop.country': 'FR' } },
      { isExpected: false, carries: {} },
    ],
  }),
  {
    name: 'retries and dead letters',
    async begin({ context, one }) {
      const topic = context.name('kill-retry')
      const group = context.name('c-kill-retry')
      const all = numbered('again', 20)
      const sent = await sendEach(one, all, { topic })
      await one.call('push', { id: 'retry', group, topic, failBelow: 99, maxReconsumeTimes: 1 })
      await untilReceived(one, 'retry', all)
      const again = (): Received[] => one.received('retry').filter(({ reconsumeTimes }) => reconsumeTimes === 1)
      return async () => {
        await until(
          'all redeliveries',
          () => new Set(bodiesOf(again())).size === all.length,
          () => bodiesOf(again()),
        )
        assert.deepEqual(storedTwice(again()), [], 'the broker stored each retry once')
        const dead = { id: 'p', topic: `%DLQ%${group}`, broker: sent[0]?.broker ?? '', queueId: 0, of: 'max' }
        let count = 0
        for (let tries = 0; tries < 600 && count < all.length; tries++) {
          count = await one.call<number>('offset', dead).catch(() => 0)
          if (count < all.length) await pause(200)
        }
        // If the kill interrupts a send-back, the stock client sends the message again.
        assert.ok(count >= all.length, `${count} of ${all.length} dead letters`)
      }
    },
  },
  {
    name: 'lite pulls',
    async begin({ context, one }) {
      const topic = context.name('kill-lite')
      const group = context.name('c-kill-lite')
      await sendEach(one, numbered('before', 20), { topic })
      await one.call('pull', { id: 'lite', group, topic, manual: 1 })
      const polled = new Set<string>()
      const poll = async (least: number): Promise<void> => {
        for (let tries = 0; tries < 120 && polled.size < least; tries++) {
          for (const body of bodiesOf(await one.call<Received[]>('poll', { id: 'lite', waitMs: 1_000 }))) {
            polled.add(body)
          }
        }
        assert.equal(polled.size, least)
      }
      await poll(20)
      await one.call('commit', { id: 'lite' })
      return async () => {
        await sendEach(one, numbered('after', 10), { topic })
        await poll(30)
        await retry(() => one.call('seek', { id: 'lite', topic }))
        polled.clear()
        await poll(30)
      }
    },
  },
  {
    name: 'offset resets',
    begin: (fixture) => resets(fixture),
  },
  {
    name: 'namespaces',
    async begin({ context, one, two }) {
      const topic = context.name('kill-spaced')
      const group = context.name('c-kill-spaced')
      const namespace = context.name('NS')
      await two.call('producer', { id: 'p', group: context.name('p-kill-inside'), namespace })
      const send = async (when: string): Promise<void> => {
        await sendEach(one, [`outside-${when}`], { topic })
        await sendEach(two, [`inside-${when}`], { topic })
      }
      await send('before')
      await one.call('push', { id: 'spaced', group, topic })
      await two.call('push', { id: 'spaced', group, topic, namespace })
      await untilReceived(one, 'spaced', ['outside-before'])
      await untilReceived(two, 'spaced', ['inside-before'])
      return async () => {
        await send('after')
        const outside = await untilReceived(one, 'spaced', ['outside-after'])
        const inside = await untilReceived(two, 'spaced', ['inside-after'])
        assert.ok(outside.every(({ body }) => body?.startsWith('outside')))
        assert.ok(inside.every(({ body }) => body?.startsWith('inside')))
      }
    },
  },
]

/** Resets one group before the kill while it is offline, and another after the kill while it is consuming. */
async function resets({ context, one }: KillFixture): Promise<() => Promise<void>> {
  const topic = context.name('kill-reset')
  const all = numbered('again', 12)
  const leader = (): Promise<string> => leaderAddress(context.target.namesrv)
  const reset = async (group: string): Promise<void> => {
    const request = { topic, group, timestamp: '0', isForce: 'true' }
    await retry(async () => {
      const { code, remark } = await sendRaw(await leader(), 222, request)
      assert.equal(code, 0, remark ?? '')
    })
  }
  const consume = async (driver: Driver, id: string, group: string): Promise<void> => {
    await driver.call('push', { id, group, topic, instance: id })
    await untilReceived(driver, id, all)
    await untilCommitted(await leader(), topic, group, all.length / 4)
  }
  await one.send('p', { topic, body: 'again', count: all.length, shards: 4 })
  const offline = context.name('c-kill-offline')
  const online = context.name('c-kill-online')
  await Promise.all([consume(one, 'offline', offline), consume(one, 'online', online)])
  await one.call('close', { id: 'offline' })
  await pause(500)
  await reset(offline)
  return async () => {
    await one.call('push', { id: 'offline again', group: offline, topic, instance: 'offline again' })
    assert.equal((await untilReceived(one, 'offline again', all)).length, all.length)
    await reset(online)
    await until(
      'all redeliveries',
      () => one.received('online').length >= 2 * all.length,
      () => one.received('online').length,
    )
    assert.equal(new Set(bodiesOf(one.received('online'))).size, all.length)
  }
}
