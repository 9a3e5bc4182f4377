/** What a producer stores may not take the room of other producers. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { BudgetUsage } from '../../../src/domain/contracts/usage.ts'
import { present } from '../../../src/lib/assert.ts'
import { RaftmqCode, RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { parseJson } from '../../../testkit/json.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { type GrpcCluster, grpcCluster } from '../../gateway/grpc/harness.ts'
import { sendHeader } from '../../gateway/remoting/bindings/request-headers.ts'
import { until } from '../../support/until.ts'

const MiB = 2 ** 20
let servers: GrpcCluster

beforeEach(async () => {
  servers = await grpcCluster({ nodes: 1, properties: { maxPendingMessageBytes: `${16 * MiB}` } })
})

afterEach(() => servers.close())

const node = () => present(servers.cluster.nodes[0], 'the cluster has a node')
const send = (topic: string, body: Buffer, fields: Parameters<typeof sendHeader>[1] = {}) =>
  sendRaw(node().address, RequestCode.SEND_MESSAGE, sendHeader(topic, { properties: '', ...fields }), body)

async function fill(topic: string, properties: string, bytes: number): Promise<{ stored: number; remark: string }> {
  for (let stored = 0; stored < 40; stored++) {
    const { code, remark } = await send(topic, Buffer.alloc(bytes), { properties })
    if (code !== ResponseCode.SUCCESS) return { stored, remark: remark ?? '' }
  }
  return { stored: Infinity, remark: '' }
}

test('a new leader finds the timers, delayed messages and open transactions of its predecessor', async () => {
  const topic = await servers.topic()
  const timer = 'TIMER_DELAY_SEC\u00013600\u0002'
  const half = 'TRAN_MSG\u0001true\u0002PGROUP\u0001PG\u0002'
  expect((await send(topic, Buffer.alloc(MiB), { properties: 'DELAY\u000118\u0002' })).code).toBe(ResponseCode.SUCCESS)
  const timers = await fill(topic, timer, MiB)
  const halves = await fill(topic, half, 100_000)
  expect(timers.remark).toContain('the scheduledMessages budget')
  expect(halves.remark).toContain('the openTransactions budget')
  await servers.cluster.restart(node())
  // Any such send starts the measurement, even one that is too large for its budget.
  await send(topic, Buffer.alloc(MiB), { properties: half })
  await until(
    'the leader has measured',
    async () => {
      const { body } = await sendRaw(node().address, RaftmqCode.GET_USAGE, {}, '{"maxOwners":0}')
      const { budgets } = parseJson<{ budgets: BudgetUsage[] }>(body.toString())
      const rows = new Map(budgets.map((budget) => [budget.name, budget.rows]))
      return rows.get('scheduledMessages') === timers.stored + 1 && rows.get('openTransactions') === halves.stored
    },
    60_000,
  )
  expect([await fill(topic, timer, MiB), await fill(topic, half, 100_000)]).toMatchObject([
    { stored: 0 },
    { stored: 0 },
  ])
  expect((await send(topic, Buffer.alloc(MiB))).code).toBe(ResponseCode.SUCCESS)
})

test('scheduled messages are limited until they are delivered', async () => {
  const topic = await servers.topic()
  const { stored, remark } = await fill(topic, 'TIMER_DELAY_MS\u00012000\u0002', MiB)
  expect([stored >= 10, remark]).toEqual([true, expect.stringContaining('the scheduledMessages budget is exhausted')])
  const properties = 'TIMER_DELAY_MS\u00011\u0002'
  await until(
    'they are delivered',
    async () => (await send(topic, Buffer.alloc(MiB), { properties })).code === 0,
    60_000,
  )
})
