import { describe, expect, test } from 'vitest'
import { ceilingOf } from '../../bench/workloads/ceilings.ts'
import type { Cell, Measurement } from '../../bench/workloads/cells.ts'
import { cpuTimesOf, type Usage } from '../../bench/workloads/cpu-times.ts'
import {
  buildsTableOf,
  ceilingsTableOf,
  deployedTableOf,
  scalingTableOf,
  sizingTableOf,
} from '../../bench/workloads/derived-tables.ts'
import { pointOf } from '../../bench/workloads/rows.ts'
import { microsOfTicks } from '../../bench/process-usage.ts'
import { cell } from './cell.ts'

/** The id of each thread is that of its process plus its position. */
function usage(role: Usage['role'], pid: number, ticks: Record<string, number>, exitedTicks = 0): Usage {
  const threads = Object.entries(ticks).map(([name, count], at) => ({ id: pid + at, name, ticks: count }))
  return { role, pid, threads, micros: microsOfTicks(threads.reduce((sum, one) => sum + one.ticks, exitedTicks)) }
}

/** With as many messages as a tick has microseconds, a tick is one microsecond per message. */
const timesOf = (before: Usage[], after: Usage[]): object => cpuTimesOf(before, after, microsOfTicks(1))

describe.skipIf(process.platform !== 'linux')('CPU times', () => {
  test('the busiest thread may be an I/O thread, and the client is no server', () => {
    const before = [usage('leader', 10, { 'node-MainThread': 500, 'io-0': 100, 'io-1': 900 })]
    const after = [
      usage('leader', 10, { 'node-MainThread': 520, 'io-0': 130, 'io-1': 910, 'libuv-worker': 4 }),
      usage('follower', 20, { 'node-MainThread': 8 }),
      usage('follower', 30, { 'node-MainThread': 12 }),
      usage('client', 40, { sender: 70 }),
    ]
    expect(timesOf(before, after)).toEqual({
      serversMicros: 84,
      leaderMicros: 64,
      followerMicros: 10,
      clientMicros: 70,
      busiestThreadMicros: 30,
      busiestThread: 'leader: io-0',
      mainThreadMicros: 20,
      ioThreadMicros: 30,
    })
  })

  test("a JVM's compilers are left out, and its threads that have exited are not", () => {
    const before = [usage('leader', 10, { java: 5, 'C2 CompilerThre': 100, SendMessageThre: 100 })]
    const after = [
      usage('leader', 10, { java: 5, 'C2 CompilerThre': 190, SendMessageThre: 120 }, 7),
      usage('proxy', 20, { 'C1 CompilerThre': 50, 'grpc-nio-worker': 25 }),
    ]
    expect(timesOf(before, after)).toEqual({
      serversMicros: 52,
      leaderMicros: 27,
      proxyMicros: 25,
      busiestThreadMicros: 25,
      busiestThread: 'proxy: grpc-nio-worker',
    })
  })
})

test.each([
  ['a thread limits one group', { busiestThread: 50 }, 1, 3, 20_000, 'thread'],
  ['groups multiply that', { busiestThread: 50 }, 6, 3, 120_000, 'thread'],
  ['one leader has only the cores of its own host', {}, 1, 3, 80_000, 'cores'],
  ['three leaders each share a host with two followers', {}, 3, 3, 120_000, 'cores'],
  ['three masters each share a host with one slave', {}, 3, 2, 160_000, 'cores'],
  ['the host with two of four leaders limits all groups', {}, 4, 3, 32e6 / 300, 'cores'],
  ['a proxy uses the idle host of one group', { proxy: 150 }, 1, 2, 80_000, 'cores'],
  ['proxies take cores from three groups', { proxy: 150 }, 3, 2, 80_000, 'cores'],
])('on three hosts of eight cores, %s', (_, differences, groups, replicas, rate, limit) => {
  const costs = { leader: 100, follower: 50, proxy: 0, busiestThread: 10, ...differences }
  expect(ceilingOf(costs, { hosts: 3, cores: 8, groups, replicas })).toEqual({ rate: expect.closeTo(rate), limit })
})

const with64 = (place: string, outcome: Partial<Measurement>, row = 'Plain'): Cell => ({
  ...cell(place, outcome),
  row: `${row} × 64`,
})
const linesOf = (table: string): string[] => table.split('\n\n')[0]?.split('\n').slice(2) ?? []

test('the ratios of the ceilings let RocketMQ use every core, and charge only RaftMQ for missing deliveries', () => {
  const costs = { leaderMicros: 100, followerMicros: 100, busiestThreadMicros: 25 }
  const table = ceilingsTableOf(
    [
      with64('secured raftmq', { ...costs, delivered: 500 }),
      with64('secured io-2', { ...costs, leaderMicros: 40 }),
      with64('secured pair', { ...costs, delivered: 500 }),
    ],
    3,
  )
  expect(linesOf(table)).toEqual([
    '| Plain × 64, with TLS and ACLs | RaftMQ | 20,000 (thread) | 0.25 | 0.17 | 40,000 (cores) | 0.33 |',
    '| | RaftMQ, 2 I/O threads | 40,000 (thread) | 0.50 | 0.33 | 100,000 (cores) | 0.83 |',
    '| | Master/slave | 40,000–80,000 | | | 120,000 | |',
  ])
})

test('the ceilings say that a RocketMQ that is still compiling makes the ratios too high', () => {
  const table = ceilingsTableOf([
    with64('secured pair', { busiestThreadMicros: 9, leaderMicros: 99, compilingPercent: 30 }),
  ])
  expect(table).toContain('| Master/slave, **not warm (JIT 30%): the ratios are too high** |')
})

test("the README's ceilings have TLS and ACLs and the I/O threads of init, and mark lower rates and cold JVMs", () => {
  const costs = { leaderMicros: 100, followerMicros: 50, busiestThreadMicros: 100 }
  const table = deployedTableOf(
    [
      with64('loopback raftmq', costs, 'Timers of 2 s'),
      with64('secured raftmq', costs),
      with64('secured io-2', { ...costs, leaderMicros: 200, busiestThreadMicros: 50 }),
      with64('secured pair', { ...costs, leaderMicros: 200, followerMicros: 100, compilingPercent: 30 }),
      with64('secured raftmq', costs, 'gRPC push'),
    ],
    'en',
  )
  expect(linesOf(table)).toEqual([
    '| Plain, 64 senders† | 20,000 | **0.50** | 120,000 | 1.50 |',
    '| gRPC push, 64 senders | – | – | 120,000 | – |',
  ])
  expect(table).toContain("† RocketMQ's JVMs were still compiling")
})

test('I/O threads are compared with none, and this build with the other, within a workload', () => {
  const table = buildsTableOf([
    with64('loopback other', { serversMicros: 100 }),
    with64('secured other', { serversMicros: 400 }, 'gRPC push'),
    with64('secured raftmq', { serversMicros: 300, delivered: 800 }, 'gRPC push'),
    with64('secured io-2', { serversMicros: 330 }, 'gRPC push'),
  ])
  expect(linesOf(table)).toEqual(['| Plain × 64 | | | |', '| gRPC push × 64, with TLS and ACLs | 1.10 | 0.75 | 0.80 |'])
})

test('the sizing table derives its rates from the highest cost of a message that was also delivered', () => {
  const table = sizingTableOf([
    cell('secured raftmq groups 1', { sent: 3_000, delivered: 30_000, busiestThreadMicros: 150 }),
    cell('secured raftmq groups 2', { sent: 3_000, delivered: 15_000, busiestThreadMicros: 100 }),
    cell('secured io-2 groups', { delivered: 0, busiestThreadMicros: 10 }),
    cell('secured io-2 sql 1', { sent: 4_000, delivered: 2_000, busiestThreadMicros: 100 }),
    cell('secured io-2 sql 2', 'failed'),
  ])
  expect(linesOf(table)).toEqual([
    '| Ten groups | 150–200 | 2,500 | | |',
    '| SQL filter, half match | | | 100 | 5,000 |',
  ])
})

test('the scaling table has the ratio that one unlimited group predicts beside the simulated one', () => {
  const table = scalingTableOf([
    cell('scaling 3:2 plain', { sent: 2_000, delivered: 2_000, busiestThreadMicros: 25 }),
    cell('scaling 1:0 plain', { sent: 400, delivered: 400, unlimited: { busiestThreadMicros: 200 } }),
    cell('scaling 1:2 plain', { busiestThreadMicros: 100, unlimited: { busiestThreadMicros: 100 } }),
  ])
  expect(linesOf(table)).toEqual([
    '| Plain, with TLS and ACLs | 1 | 0 | 400 | | | 0% | |',
    '| | 1 | 2 | 1,000 | 2.50 | 2.00 | 100% | |',
    '| | 3 | 2 | 2,000 | 5.00 | 6.00 | 50% | |',
  ])
  expect(() => pointOf('raftmq')).toThrow('a system of scaling is GROUPS:IO_THREADS, such as 3:2, but got raftmq')
})
