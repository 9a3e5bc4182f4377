import { expect, test } from 'vitest'
import { type CostEstimate, startLeaderCost } from '../../../src/tools/load/leader-cost.ts'

type Leaders = Readonly<Record<string, Readonly<Record<string, number | undefined>> | Error>>

const IDLE = {
  bootTimestamp: 1,
  'raftmq.term': 1,
  'raftmq.nowMs': 5_000,
  'raftmq.mainThreadCpuMs': 700,
  putMessageTimesTotal: 50,
  getTransferredMsgCount: 20,
}
const BUSY = {
  'raftmq.nowMs': 7_000,
  'raftmq.mainThreadCpuMs': 1_700,
  putMessageTimesTotal: 10_050,
  getTransferredMsgCount: 40_020,
}

/** Each argument has, by a leader's address, how its runtime information differs from `IDLE`. */
async function estimate(before: Leaders, after: Leaders, counted: 'sent' | 'consumed' = 'sent'): Promise<CostEstimate> {
  let leaders = before
  const admin: Parameters<typeof startLeaderCost>[0] = {
    route(topic) {
      const groups = Object.keys(leaders).map((at) => ({
        brokerName: at,
        cluster: 'C',
        addresses: new Map([
          [0, at],
          [1, 'follower'],
        ]),
      }))
      const brokers = new Map(groups.map((group) => [group.brokerName, group]))
      return Promise.resolve({ topic, brokers, writeQueues: [], readQueues: [] })
    },
    runtimeInfo(address) {
      const changes = leaders[address] ?? new Error(`${address} is not a leader`)
      if (changes instanceof Error) return Promise.reject(changes)
      const rows = Object.entries({ ...IDLE, ...changes }).filter(([, value]) => value !== undefined)
      return Promise.resolve(new Map(rows.map(([key, value]) => [key, String(value)])))
    },
  }
  const end = await startLeaderCost(admin, 'T', counted)
  leaders = after
  return end()
}

test("divides the CPU time of the leader's main thread by the messages of the run", async () => {
  expect(await estimate({ a: {} }, { a: BUSY })).toEqual({
    microsPerMessage: 100,
    busyPercent: 50,
    messagesPerSecondPerCore: 10_000,
  })
  expect(await estimate({ a: {} }, { a: BUSY }, 'consumed')).toMatchObject({ microsPerMessage: 25 })
})

test('estimates one group if the topic has several', async () => {
  expect(await estimate({ a: {}, b: {} }, { b: BUSY, a: BUSY })).toEqual(await estimate({ a: {} }, { a: BUSY }))
})

test.each<[string, Leaders, Leaders, RegExp]>([
  ['another node leads', { a: {} }, { b: BUSY }, /a leader changed/],
  ['the leader was elected again', { a: {} }, { a: { ...BUSY, 'raftmq.term': 3 } }, /a leader changed/],
  ['the leader restarted', { a: {} }, { a: { ...BUSY, bootTimestamp: 2 } }, /a leader changed/],
  ['the topic has no leader', {}, { a: BUSY }, /topic T has no leader/],
  ['the user lacks the permission', { a: new Error('NO_PERMISSION') }, { a: BUSY }, /NO_PERMISSION/],
  ['the leader is gone', { a: {} }, { a: new Error('connection refused') }, /connection refused/],
  ['one leader has no CPU time', { a: {}, b: { 'raftmq.mainThreadCpuMs': undefined } }, {}, /^b does not report/],
  ['no message was counted', { a: {} }, { a: { 'raftmq.mainThreadCpuMs': 710 } }, /counted 0 messages/],
])('says why there is no estimate if %s', async (_, before, after, reason) => {
  expect(await estimate(before, after)).toEqual({ unavailable: expect.stringMatching(reason) })
})
