import { expect, onTestFinished, test } from 'vitest'
import { SCRIPT_FILTERS_MAX, ScriptFilters } from '../../../../src/broker/messaging/script-filters/table.ts'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { decodeRecords } from '../../../../src/message/record.ts'
import { RaftmqCode, RequestCode, ResponseCode } from '../../../../src/remoting/codes.ts'
import { until } from '../../../support/until.ts'
import { createHarness, pullHeader, sendHeader, type TestReply } from './harness.ts'

const POP = { consumerGroup: 'CG', topic: 'T', queueId: -1, maxMsgNums: 32, invisibleTime: 10_000, initMode: 0 }

/** A broker with topic `T`, whose group `CG` receives only bodies that start with `yes`. */
async function filtering(...bodies: string[]) {
  const harness = createHarness({ options: { enableScriptFilter: true } })
  onTestFinished(() => harness.reader.close())
  harness.topics.apply('create', [topicConfig('T', { readQueueNums: 1, writeQueueNums: 1 })], { timestampMs: 1 })
  harness.groups.apply('create', [subscriptionGroup('CG')], { timestampMs: 1 })
  const settled = <T>(probe: () => T | undefined | false): Promise<T> =>
    until('the broker has finished', () => harness.turn().then(probe), 80_000)
  const replyTo = (replies: readonly TestReply[]) => settled(() => replies[0])
  const setFilter = (source: string) => replyTo(harness.send(RaftmqCode.SET_SCRIPT_FILTER, { group: 'CG' }, source))
  const store = (body: string) => harness.sendRequest(RequestCode.SEND_MESSAGE, sendHeader('T'), body)
  await setFilter('(m) => m.body.startsWith("yes")')
  for (const body of bodies) await store(body)
  return {
    harness,
    settled,
    setFilter,
    store,
    pop: (more = {}) => harness.send(RequestCode.POP_MESSAGE, { ...POP, pollTime: 0, bornTime: 0, ...more }),
    rejected: () => harness.reader.allStats()[0]?.[1].rejected,
    bodiesOf: async (replies: readonly TestReply[]) =>
      decodeRecords((await replyTo(replies)).bytes).map(({ body }) => body.toString()),
  }
}

test.each(['pull', 'pop'])('a held %s waits through rejected messages', async (kind) => {
  const { harness, pop, store, settled, rejected, bodiesOf } = await filtering()
  const replies =
    kind === 'pull'
      ? harness.send(RequestCode.PULL_MESSAGE, pullHeader('T'))
      : pop({ pollTime: 15_000, bornTime: harness.clock.nowMs() })
  await harness.turn(10)
  await store('no')
  await settled(() => rejected() === 1)
  await harness.turn(10)
  expect(replies).toEqual([])
  await store('yes')
  expect(await bodiesOf(replies)).toEqual(['yes'])
})

test('peeks and ordered pops find a match behind many rejected messages', async () => {
  const { harness, pop, bodiesOf } = await filtering(...Array.from({ length: 100 }, () => 'no'), 'yes1', 'yes2')
  expect(await bodiesOf(harness.send(RequestCode.PEEK_MESSAGE, POP))).toEqual(['yes1', 'yes2'])
  expect(await bodiesOf(pop({ order: true, maxMsgNums: 1 }))).toEqual(['yes1'])
})

test('the current filter applies to POP retries', async () => {
  const { harness, pop, setFilter, settled, bodiesOf } = await filtering('yes1', 'yes2')
  expect(await bodiesOf(pop())).toEqual(['yes1', 'yes2'])
  await setFilter('(m) => m.topic === "T" && m.body === "yes2"')
  await settled(() => {
    harness.clock.advance(200)
    return harness.store.queueBounds('%RETRY%CG_T', 0)?.max === 2
  })
  expect(await bodiesOf(pop())).toEqual(['yes2'])
})

test('a pop that cannot run the filter fails and skips nothing', async () => {
  const { harness, pop, settled } = await filtering('no', 'yes')
  harness.reader.close()
  const replies = pop()
  expect(await settled(() => replies[0])).toMatchObject({ code: ResponseCode.SYSTEM_BUSY })
  expect(harness.offsets.get('T', 'CG', 0)).toBeUndefined()
})

test('the table is bounded, needs the group, and is restored from its rows', () => {
  const table = new ScriptFilters((group) => group !== 'missing')
  const set = (group: string) => table.apply('set', [group, `() => true // ${group}`], { timestampMs: 7 })
  for (let at = 0; at < SCRIPT_FILTERS_MAX; at++) set(`g${at}`)
  expect([set('missing'), set('more'), set('g0')]).toEqual(['noGroup', 'full', undefined])
  const restored = new ScriptFilters(() => false)
  restored.load(table.takeChanges())
  expect([...restored.rows()]).toEqual([...table.rows()])
  expect(restored.get('g1')).toEqual({ source: '() => true // g1', updatedAtMs: 7 })
})
