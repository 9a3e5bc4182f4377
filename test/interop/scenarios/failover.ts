import assert from 'node:assert/strict'
import type { LoadEvent, Received } from '../support/driver.ts'
import type { Release } from '../../../testkit/java/maven.ts'
import { untilCommitted } from '../support/committed.ts'
import { leaderAddress } from '../support/raftmq.ts'
import { mqadmin } from '../support/stock.ts'
import { type Context, longestGap, pause, type Scenario, until } from '../support/scenario.ts'
import type { Target } from '../support/target.ts'
import { retry } from './kill/row.ts'

/** These show that clients do not wait 30 s for a route refresh. `npm run chaos -- failover` measures the real gaps. */
const limits = { sendMs: 12_000, deliveryMs: 20_000 }

interface FaultOptions {
  readonly release: Release
  /** Each thread sends to one queue, and the consumer is orderly. */
  readonly ordered?: boolean
  readonly seconds: number
  readonly inject: (target: Target) => Promise<void>
}

interface Outcome {
  readonly acks: readonly LoadEvent[]
  readonly nacks: readonly LoadEvent[]
  readonly received: readonly Received[]
  readonly sendGapMs: number
  readonly deliveryGapMs: number
}

/** Runs a steady producer and a push consumer with default retries, injects a fault and returns the results. */
async function runWithFault(
  context: Context,
  { release, ordered = false, seconds, inject }: FaultOptions,
): Promise<Outcome> {
  const topic = context.name('failover')
  const producing = await context.driver({ release })
  const consuming = await context.driver({ release })
  // The 4.9 client notices a killed broker only through its timeout, so it keeps the default.
  const timeout = release === 'client-4.9' ? { timeoutMs: 3_000 } : {}
  await producing.call('producer', { id: 'p', group: context.name('p-failover'), ...timeout })
  await producing.send('p', { topic, body: 'first' })
  const listener = ordered ? { orderly: 1 } : {}
  await consuming.call('push', { id: 'c', group: context.name('c-failover'), topic, ...listener })
  await until(
    'the first message',
    () => consuming.received('c').length > 0,
    () => 0,
  )
  await producing.call('load', { id: 'p', topic, perSecond: 400, threads: 4, ...(ordered ? { sharded: 1 } : {}) })
  await pause(3_000)
  const faultAtMs = Date.now()
  await inject(context.target)
  await pause(seconds * 1_000)
  await producing.call('stopLoad', { id: 'p' })
  const loads = producing.events.filter((event): event is LoadEvent => event.ev !== 'message')
  const acks = loads.filter(({ ev }) => ev === 'ack')
  const nacks = loads.filter(({ ev }) => ev === 'nack')
  const missing = (): string[] => {
    const got = new Set(consuming.received('c').map(({ body }) => body))
    return acks.map(({ body }) => body).filter((body) => !got.has(body))
  }
  await until(
    'every acknowledged message',
    () => missing().length === 0,
    () => missing().slice(0, 20),
  )
  const received = consuming.received('c')
  const since = (times: number[]): number => longestGap(times.filter((t) => t > faultAtMs - 1_000))
  const sendGapMs = since(acks.map(({ t }) => t))
  const deliveryGapMs = since(received.map(({ t }) => t))
  const redelivered = received.length - new Set(received.map(({ body }) => body)).size
  context.note(`${acks.length} acknowledged, ${nacks.length} failed, ${redelivered} redelivered`)
  context.note(`longest gap ${sendGapMs} ms in sends, ${deliveryGapMs} ms in deliveries`)
  for (const text of new Set(nacks.map(({ error }) => `${error?.class} ${error?.code}`))) {
    context.note(`failed: ${text}`)
  }
  const last = acks.at(-1)?.t ?? 0
  assert.ok(last > faultAtMs + (seconds - 1) * 1_000, 'sends succeed until the end of the run')
  return { acks, nacks, received, sendGapMs, deliveryGapMs }
}

function describePosition(message: Received | undefined): string {
  return `${message?.body} of queue ${message?.queueId} at ${message?.queueOffset}`
}

async function killLeader(target: Target): Promise<void> {
  await target.killLeader()
}

async function moveLeaderEightTimes(target: Target): Promise<void> {
  for (let i = 0; i < 8; i++) {
    await target.moveLeader?.()
    await pause(1_000)
  }
}

function killed(release: Release, name: string, deliveryMs = limits.deliveryMs): Scenario {
  return {
    name,
    timeoutMs: 180_000,
    async run(context) {
      const { sendGapMs, deliveryGapMs } = await runWithFault(context, { release, seconds: 15, inject: killLeader })
      if (context.target.name === 'stock') return
      assert.ok(sendGapMs <= limits.sendMs, `gap in sends of ${sendGapMs} ms, at most ${limits.sendMs}`)
      assert.ok(deliveryGapMs <= deliveryMs, `gap in deliveries of ${deliveryGapMs} ms, at most ${deliveryMs}`)
    },
  }
}

export const failover: readonly Scenario[] = [
  killed(
    'client-5.5',
    'kill -9 of the leader under a stock producer and push consumer: nothing acknowledged is missing',
  ),
  // The 4.9 client waits 30 s for a pull that was in flight during the kill, with any broker.
  {
    ...killed('client-4.9', 'kill -9 of the leader under a 4.9 client: nothing acknowledged is missing', 40_000),
    isLong: true,
  },
  {
    name: 'kill -9 of the leader under an ordered producer and consumer: every shard stays in order',
    isLong: true,
    timeoutMs: 180_000,
    async run(context) {
      const { received, acks } = await runWithFault(context, {
        release: 'client-5.5',
        ordered: true,
        seconds: 15,
        inject: killLeader,
      })
      const last = new Map<string, Received>()
      const seen = new Set<string | null>()
      // A failed send may still be stored, even after its successor.
      const acked = new Set<string | null>(acks.map(({ body }) => body))
      for (const message of received.filter(({ body }) => acked.has(body))) {
        const [shard, number] = message.body?.split('-') ?? []
        // Skip redeliveries after a rebalance. First deliveries must be in order.
        if (shard === undefined || number === undefined || seen.has(message.body)) continue
        seen.add(message.body)
        const before = last.get(shard)
        assert.ok(
          Number(number) > Number(before?.body?.split('-')[1] ?? -1),
          `${describePosition(message)} after ${describePosition(before)}`,
        )
        last.set(shard, message)
      }
    },
  },
  {
    name: 'leadership moves eight times under a stock producer and push consumer: no send fails',
    skip: (target) => (target.moveLeader === undefined ? 'this target cannot transfer leadership' : undefined),
    timeoutMs: 180_000,
    async run(context) {
      const { nacks } = await runWithFault(context, { release: 'client-5.5', seconds: 5, inject: moveLeaderEightTimes })
      assert.deepEqual(nacks, [])
    },
  },
  {
    name: 'all nodes are restarted in turn under a stock producer and push consumer with default retries: no send fails',
    isLong: true,
    skip: (target) => (target.restartAll === undefined ? 'this target has no rolling restart' : undefined),
    timeoutMs: 240_000,
    async run(context) {
      const { nacks } = await runWithFault(context, {
        release: 'client-5.5',
        seconds: 5,
        inject: async (target) => target.restartAll?.(),
      })
      assert.deepEqual(nacks, [])
    },
  },
  {
    name: 'topics and consumer offsets survive a leader kill',
    isLong: true,
    skip: ({ name }) =>
      name === 'stock' ? 'a stock broker persists consumer offsets only every five seconds' : undefined,
    timeoutMs: 120_000,
    async run(context) {
      const { target } = context
      const topic = context.name('kept')
      const group = context.name('kept-group')
      const before = await context.driver({ release: 'client-5.5' })
      await mqadmin(target.namesrv, 'updateTopic', '-c', target.cluster, '-t', topic, '-r', '3', '-w', '3')
      await before.call('producer', { id: 'p', group: context.name('p-kept'), retries: 20 })
      await before.send('p', { topic, body: 'old', count: 30, shards: 3 })
      await before.call('push', { id: 'c', group, topic })
      await until(
        '30 messages',
        () => before.received('c').length >= 30,
        () => before.received('c').length,
      )
      // A consumer commits its offsets with one-way requests when it closes.
      await before.call('close', { id: 'c' })
      await untilCommitted(await leaderAddress(target.namesrv), topic, group, 10, 3)
      await target.killLeader()
      await retry(() => before.send('p', { topic, body: 'new', count: 12, shards: 3 }))
      const after = await context.driver({ release: 'client-5.5' })
      await after.call('push', { id: 'c', group, topic })
      const bodies = (): string[] => [...new Set(after.received('c').map(({ body }) => body ?? ''))]
      await until('12 messages', () => bodies().length >= 12, bodies)
      await pause(1_000)
      assert.deepEqual(bodies().sort(), Array.from({ length: 12 }, (_, i) => `new-${i}`).sort())
      assert.deepEqual(new Set(after.received('c').map(({ queueId }) => queueId)), new Set([0, 1, 2]))
    },
  },
]
