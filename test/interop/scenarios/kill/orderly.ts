/** A RaftMQ and a stock ordered consumer in the same group respect each other's queue locks. */
import assert from 'node:assert/strict'
import type { LoadEvent } from '../../support/driver.ts'
import { type Handled, startOwnMember } from '../../support/own-member.ts'
import { pause, type Scenario, until } from '../../support/scenario.ts'
import { release } from './row.ts'

/** A message received by one member of the group. */
interface Seen extends Handled {
  readonly member: 'stock' | 'own'
}

const MAX_OWNER_CHANGES = 6

/** Asserts that first deliveries are in order within each shard. Redeliveries are ignored. */
function expectOrder(seen: readonly Seen[]): void {
  const last = new Map<string, number>()
  const known = new Set<string>()
  for (const { body, member, queueId } of seen) {
    const [shard = '', number] = (body ?? '').split('-')
    if (number === undefined || known.has(body ?? '')) continue
    known.add(body ?? '')
    assert.ok(
      Number(number) > (last.get(shard) ?? -1),
      `${body} of queue ${queueId} after ${last.get(shard)}, by ${member}`,
    )
    last.set(shard, Number(number))
  }
}

/**
 * The highest number of owner changes of any queue. Two simultaneous owners would alternate on almost every message.
 */
function changesOfOwner(seen: readonly Seen[]): number {
  const owners = new Map<number, string[]>()
  for (const { queueId, member } of seen) owners.set(queueId, [...(owners.get(queueId) ?? []), member])
  return Math.max(
    ...[...owners.values()].map((of) => of.filter((member, at) => at > 0 && member !== of[at - 1]).length),
  )
}

export const orderly: readonly Scenario[] = [
  {
    name: 'kill -9 of the leader: locks and order hold between a stock and a RaftMQ ordered consumer',
    skip: ({ name, nodes }) => (name === 'stock' || nodes < 3 ? 'needs at least three nodes' : undefined),
    timeoutMs: 180_000,
    async run(context) {
      const topic = context.name('kill-orderly')
      const group = context.name('c-kill-orderly')
      const driver = await context.driver({ release })
      await driver.call('producer', { id: 'p', group: context.name('p-kill-orderly'), retries: 20 })
      await driver.send('p', { topic, body: 'first' })
      const own = startOwnMember(context.target.namesrv, topic, group)
      try {
        await driver.call('push', { id: 'c', group, topic, orderly: 1 })
        const seen = (): Seen[] =>
          [
            ...driver.received('c').map((message): Seen => ({ ...message, member: 'stock' })),
            ...own.handled.map((message): Seen => ({ ...message, member: 'own' })),
          ].toSorted((a, b) => a.t - b.t)
        const bothTake = (sinceMs: number): boolean =>
          new Set(seen().flatMap(({ t, member }) => (t > sinceMs ? [member] : []))).size === 2
        await driver.call('load', { id: 'p', topic, perSecond: 200, threads: 4, sharded: 1 })
        await until('messages for both', () => bothTake(0), seen)
        await pause(2_000)
        await context.target.killLeader()
        const killedMs = Date.now()
        await pause(8_000)
        await until('messages for both after the kill', () => bothTake(killedMs + 1_000), seen)
        await driver.call('stopLoad', { id: 'p' })
        const acked = driver.events.flatMap((event) => (event.ev === 'ack' ? [(event satisfies LoadEvent).body] : []))
        const missing = (): string[] => {
          const delivered = new Set(seen().map(({ body }) => body))
          return acked.filter((body) => !delivered.has(body))
        }
        await until('every acknowledged message', () => missing().length === 0, missing)
        // A failed send may still be stored, even after its successor.
        const ackedBodies = new Set<string | null>(acked)
        expectOrder(seen().filter(({ body }) => ackedBodies.has(body)))
        const changes = changesOfOwner(seen())
        assert.ok(changes <= MAX_OWNER_CHANGES, `a queue changed its owner ${changes} times`)
        context.note(
          `${acked.length} acknowledged, ${own.handled.length} handled by our client, at most ${changes} owner changes`,
        )
      } finally {
        await own.close()
      }
    },
  },
]
