/** The cases of a shard that only a delayed request or a lost log can cause. */
import { expect, test } from 'vitest'
import { ForwardedSession } from '../../../../src/broker/foundation/api/context.ts'
import type { Shard } from '../../../../src/broker/extensions/protocol-state/shapes.ts'
import { awaitedQueueOffset, positionOf } from '../../../../src/broker/extensions/mqtt/positions.ts'
import { ShardHost } from '../../../../src/broker/extensions/mqtt/shard-host.ts'
import { ShardWatcher } from '../../../../src/broker/extensions/mqtt/shard-watcher.ts'
import { MqttTable } from '../../../../src/broker/extensions/mqtt/table.ts'
import { systemClock } from '../../../../src/lib/clock.ts'

// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the stand-ins have only what these cases use
const partial = (deps: object): never => deps as never
const context = { principal: { username: '' }, session: new ForwardedSession('127.0.0.1', 1) }

function startHost() {
  const stored = new Set<string>()
  const placements: { ownShard: Shard } = { ownShard: { id: 1, brokerName: 'broker-b', state: 'open' } }
  const { handlers } = new ShardHost(
    partial({
      placements,
      rules: { preparePublish: () => ({}), sessionKey: (clientId: string) => clientId },
      topics: { has: () => true },
      flushBarrier: { before: (step: () => unknown) => step() },
      authorizer: { scopeOf: () => '' },
      writePath: {
        throttle: { batchLimit: () => undefined },
        writeAsync({ id }: { id: { producerId: string } }) {
          stored.add(id.producerId)
          return Promise.resolve({ status: 'stored', outcomes: [{ queueOffset: 6 }] })
        },
      },
      sends: { sessions: { find: (producerId: string) => stored.has(producerId) || undefined } },
      proposals: { commandWithRecords: () => Promise.resolve([]) },
      leadership: { term: 1 },
      clock: systemClock,
    }),
  )
  const messages = [{ topic: 't', payload: Buffer.alloc(0), qos: 1, retain: false } as const]
  function publish(clientId: string, index: number) {
    const request = { shard: 1, clientId, sendId: `${clientId}${index}:0:0`, after: [], messages }
    return handlers.mqttPublish({ ...request, generation: [0, index] }, context, () => {})
  }
  return { placements, publish }
}

test('refuses the delayed publish of a connection whose successor has published', async () => {
  const { publish } = startHost()
  await publish('device', 20)
  await expect(publish('device', 10)).rejects.toMatchObject({ code: 'BROKER_NOT_FOUND' })
  await expect(publish('other', 10)).resolves.toMatchObject({ end: 7 })
})

test('confirms a repeated publish after the shard has closed, and refuses a new one', async () => {
  const { placements, publish } = startHost()
  await publish('device', 1)
  placements.ownShard = { ...placements.ownShard, state: 'closing' }
  await expect(publish('device', 1)).resolves.toMatchObject({ rejections: [] })
  await expect(publish('other', 1)).rejects.toMatchObject({ code: 'BROKER_QUEUE_MOVED' })
})

test('closes a shard whose queue ends before a stored cursor', async () => {
  const table = new MqttTable()
  table.shares.set('$share/g/t', { cursor: 0, cursors: [positionOf(1, 100)], returned: [] })
  const reports: unknown[] = []
  let isActive = true
  const watcher = new ShardWatcher(
    partial({
      table,
      placements: { listed: () => ({ lastShardId: 1, shards: [{ id: 1, brokerName: 'broker-b', state: 'open' }] }) },
      topics: { get: () => undefined },
      otherGroups: { call: () => Promise.resolve({ start: 0, end: 40, isSealed: false, isUnread: false }) },
      cluster: { call: (_: unknown, report: unknown) => Promise.resolve(reports.push(report)) },
      isActive: () => isActive,
      warnings: { warn() {} },
      clock: { ...systemClock, after: () => ({ cancel() {} }) },
    }),
  )
  watcher.update()
  await watcher.refresh()
  expect(reports[0]).toEqual({ id: 1, state: 'closing' })
  expect(() => watcher.starts()).toThrow(/broker-b/)
  isActive = false
  watcher.update()
})

test('does not wait for a position that a shard has lost', () => {
  const after = positionOf(2, 100)
  expect(awaitedQueueOffset(after, 1_000, { end: 40, endAtMs: 2_000 })).toBe(100)
  expect(awaitedQueueOffset(after, 1_000, { end: 40, endAtMs: 60_000 })).toBe(40)
})
