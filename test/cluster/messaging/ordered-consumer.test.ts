import { expect, test } from 'vitest'
import { Producer, PushConsumer, type ReceivedMessage } from '../../../src/client/index.ts'
import { until } from '../../support/until.ts'
import { opened } from '../../support/open.ts'
import { leaderOf } from '../support/cluster-state.ts'
import { startCluster } from '../../support/cluster.ts'

/** Checks that each key's steps (0, 1, 2, …) are handled in order and one at a time. */
class OrderChecker {
  readonly #last = new Map<string, number>()
  readonly #running = new Set<string>()
  readonly violations: string[] = []

  async handle(message: ReceivedMessage): Promise<void> {
    const [key = '', step = ''] = message.body.toString().split(' ')
    const last = this.#last.get(key) ?? -1
    if (this.#running.has(key)) this.violations.push(`concurrent handlers for ${key}`)
    // A step may be redelivered, but must not overtake its predecessor.
    if (Number(step) > last + 1) this.violations.push(`${key}: ${step} after ${last}`)
    this.#running.add(key)
    await new Promise(setImmediate)
    this.#running.delete(key)
    this.#last.set(key, Math.max(last, Number(step)))
  }

  isComplete(keys: readonly string[], steps: number): boolean {
    return keys.every((key) => this.#last.get(key) === steps - 1)
  }
}

const keys = ['alice', 'bob', 'carol', 'dave', 'erin', 'frank']

test('preserves per-key order across rebalances and a leader kill', async () => {
  const cluster = opened(await startCluster({ nodes: 3 }))
  const producer = opened(new Producer({ namesrv: cluster.namesrv, group: 'p', batch: false }))
  await producer.start()
  const checker = new OrderChecker()
  const join = async (): Promise<PushConsumer> => {
    const options = { namesrv: cluster.namesrv, group: 'g', from: 'first', ordered: true } as const
    const member = opened(new PushConsumer({ ...options, rebalanceIntervalMs: 500 })).subscribe('T')
    await member.run((message) => checker.handle(message))
    return member
  }
  const send = async (from: number, to: number): Promise<void> => {
    for (let step = from; step < to; step++) {
      await Promise.all(keys.map((key) => producer.send({ topic: 'T', body: `${key} ${step}`, shardingKey: key })))
    }
  }

  const first = await join()
  await send(0, 20)
  const second = await join()
  await Promise.all([
    send(20, 40),
    until('both have queues', () => first.assigned.length > 0 && second.assigned.length > 0, 30_000),
  ])
  cluster.kill(leaderOf(cluster))
  await send(40, 60)
  await first.close()
  await send(60, 80)
  await until('every step of every key', () => checker.isComplete(keys, 80), 60_000)
  expect(checker.violations).toEqual([])
})
