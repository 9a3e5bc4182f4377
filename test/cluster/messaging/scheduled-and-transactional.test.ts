import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import type { Cluster, StartClusterOptions } from '../../../src/index.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import {
  Producer,
  PushConsumer,
  TransactionProducer,
  type ReceivedMessage,
  type TransactionState,
} from '../../../src/client/index.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { runtimeInfo, leaderOf } from '../support/cluster-state.ts'
import { startCluster } from '../../support/cluster.ts'

const start = async (options: StartClusterOptions = {}): Promise<Cluster> => opened(await startCluster(options))

/** Collects all messages of the topic. */
async function listen(
  cluster: Cluster,
  topic: string,
): Promise<{ readonly received: ReceivedMessage[]; close(): Promise<void> }> {
  const received: ReceivedMessage[] = []
  const consumer = new PushConsumer({ namesrv: cluster.namesrv, group: `${topic}-readers`, from: 'first' })
  consumer.subscribe(topic)
  await consumer.run((message) => {
    received.push(message)
  })
  return { received, close: () => consumer.close() }
}

const unknown = (): TransactionState => 'unknown'

const bodies = (messages: readonly ReceivedMessage[]): string[] => messages.map(({ body }) => body.toString()).sort()

describe('scheduled messages', () => {
  test('are delivered once and not early, across a failover', async () => {
    const cluster = await start()
    const producer = new Producer({ namesrv: cluster.namesrv, group: 'timed' })
    await producer.start()
    await producer.send({ topic: 'waits', body: 'now' })
    const listener = await listen(cluster, 'waits')
    const expected = ['now']
    const dueMs = systemClock.nowMs() + 4_000
    for (let at = 0; at < 40; at++) {
      const body = `timer ${at}`
      expected.push(body)
      await producer.send({ topic: 'waits', body, deliverAt: new Date(dueMs + at * 25) })
    }
    for (let at = 0; at < 10; at++) {
      const body = `level ${at}`
      expected.push(body)
      await producer.send({ topic: 'waits', body, delayLevel: 2 })
    }
    const first = leaderOf(cluster)
    await until('the first message is due', () =>
      listener.received.some(({ body }) => body.toString().startsWith('timer')),
    )
    cluster.kill(first)
    await until('all messages are delivered', () => new Set(bodies(listener.received)).size === expected.length)
    await cluster.restart(first)
    expect([...new Set(bodies(listener.received))]).toEqual(expected.toSorted())
    // The consumer may see duplicates, but the broker must have stored each message at one queueOffset only.
    const positions = new Map(listener.received.map((message) => [message.body.toString(), new Set<string>()]))
    for (const message of listener.received) {
      positions.get(message.body.toString())?.add(`${message.queueId}/${message.queueOffset}`)
    }
    expect([...positions.values()].every((seen) => seen.size === 1)).toBe(true)
    for (const message of listener.received) {
      const out = message.properties.get('TIMER_OUT_MS')
      if (out !== undefined) expect(message.storeTimestampMs).toBeGreaterThanOrEqual(Number(out))
    }
    await listener.close()
    await producer.close()
  })

  test('survive retention, a restart and the loss of the timer index, and can still be recalled', async () => {
    const everyHour = Array.from({ length: 24 }, (_, hour) => hour).join(';')
    const properties = { mappedFileSizeCommitLog: '65536', fileReservedTime: '0', deleteWhen: everyHour }
    const dir = temporaryDirectory()
    const cluster = await start({ nodes: 1, dir, properties })
    const producer = new Producer({ namesrv: cluster.namesrv, group: 'timed' })
    await producer.start()
    const dueMs = systemClock.nowMs() + 25_000
    const late = Array.from({ length: 300 }, (_, at) => `late ${at}`)
    const sent = await Promise.all(
      late.map((body) => producer.send({ topic: 'outlives', body, deliverAt: new Date(dueMs) })),
    )
    const levels = ['level 0', 'level 1', 'level 2']
    for (const body of levels) await producer.send({ topic: 'outlives', body, delayLevel: 4 })
    const filler = 'x'.repeat(1_000)
    for (let at = 0; at < 300; at++) await producer.send({ topic: 'filler', body: filler })
    await until('the log start moves past the first segment', async () => {
      const info = await runtimeInfo(leaderOf(cluster))
      return Number(info.get('commitLogMinOffset')) > 65_536
    })
    await producer.close()
    const node = leaderOf(cluster)
    cluster.kill(node)
    await cluster.restart(node)
    await cluster.close()
    await rm(join(dir, 'broker-a', 'n0', 'store', 'timers'), { recursive: true })
    const again = await start({ nodes: 1, dir, properties })
    const recaller = new Producer({ namesrv: again.namesrv, group: 'timed' })
    await recaller.start()
    const recalled = [0, 150, 299]
    for (const at of recalled) {
      await recaller.recall({ topic: 'outlives', recallHandle: sent[at]?.recallHandle ?? '' })
    }
    await recaller.close()
    const listener = await listen(again, 'outlives')
    const expected = [...late.filter((_, at) => !recalled.includes(at)), ...levels]
    await until('they are delivered', () => listener.received.length >= expected.length, 60_000)
    expect(bodies(listener.received)).toEqual(expected.toSorted())
    expect(listener.received.every(({ storeTimestampMs }) => storeTimestampMs >= dueMs)).toBe(true)
    await listener.close()
    await again.close()
  })
})

describe('transactions', () => {
  test("end exactly once, by the producer's decision or a check-back, across a failover", async () => {
    const properties = { transactionCheckInterval: '1000', transactionTimeOut: '500' }
    const cluster = await start({ properties })
    const checked: string[] = []
    const producer = new TransactionProducer({
      namesrv: cluster.namesrv,
      group: 'payments',
      check: (message) => {
        checked.push(message.body.toString())
        return message.body.toString().startsWith('drop') ? 'rollback' : 'commit'
      },
    })
    await producer.start()
    const transact = async (body: string, state: TransactionState): Promise<void> => {
      await producer.send({ topic: 'paid', body }, () => state)
    }
    await transact('first', 'commit')
    const listener = await listen(cluster, 'paid')
    await transact('rolled back', 'rollback')
    for (let at = 0; at < 10; at++) {
      await transact(`keep ${at}`, 'unknown')
      await transact(`drop ${at}`, 'unknown')
    }
    await until('the first check-back', () => checked.length > 0)
    cluster.kill(leaderOf(cluster))
    await transact('after the failover', 'commit')
    const expected = ['after the failover', 'first', ...Array.from({ length: 10 }, (_, at) => `keep ${at}`)]
    await until('all committed messages', () => new Set(bodies(listener.received)).size === expected.length)
    expect([...new Set(bodies(listener.received))]).toEqual(expected.toSorted())
    const stored = new Set(listener.received.map(({ queueId, queueOffset }) => `${queueId}/${queueOffset}`))
    expect(stored.size).toBe(expected.length)
    await listener.close()
    await producer.close()
  })

  test('are delivered immediately after a commit in async replication too', async () => {
    const cluster = await start({ replication: 'async' })
    const producer = new TransactionProducer({ namesrv: cluster.namesrv, group: 'payments', check: unknown })
    await producer.start()
    const expected = Array.from({ length: 50 }, (_, at) => `paid ${at}`)
    for (const body of expected) await producer.send({ topic: 'paid', body }, () => 'commit')
    const listener = await listen(cluster, 'paid')
    // Check-backs return `unknown`, so only the commits can deliver these.
    await until('all are delivered', () => listener.received.length >= expected.length)
    expect(bodies(listener.received)).toEqual(expected.toSorted())
    await listener.close()
    await producer.close()
  })
})
