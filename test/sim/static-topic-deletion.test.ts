/** What a deleted static topic leaves behind, in simulated time. */
import { expect, onTestFinished, test } from 'vitest'
import { BROKER } from '../../sim/node/machine.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { staticTopicOperations } from '../../src/broker/extensions/static-topics/operations.ts'
import type { QueueHomes } from '../../src/broker/extensions/static-topics/queue-homes.ts'
import type { StaticTopics } from '../../src/broker/extensions/static-topics/static-topics.ts'
import { callAsync } from '../../src/broker/foundation/api/broker-api.ts'
import { defineFeature } from '../../src/broker/foundation/api/feature.ts'
import { ForwardedSession } from '../../src/broker/foundation/api/context.ts'
import { adminOperations } from '../../src/broker/management/admin/operations.ts'
import { GAP_STEP } from '../../src/domain/queue-gaps.ts'
import { present } from '../../src/lib/assert.ts'
import { idleGroup } from './scripted-requests.ts'

const OTHER = 'broker-b'
const context = { principal: { username: '' }, session: new ForwardedSession('127.0.0.1', 1) }

async function twoGroups() {
  /** By broker group, those of its running process. */
  const tables = new Map<string, readonly (StaticTopics | QueueHomes)[]>()
  const probe = (brokerName: string) =>
    defineFeature({
      directory: 'extensions/probe',
      requires: ['extensions/static-topics'],
      services({ staticTopics, queueHomes }: { readonly staticTopics: StaticTopics; readonly queueHomes: QueueHomes }) {
        tables.set(brokerName, [staticTopics, queueHomes])
        return {}
      },
    })
  const group = await idleGroup({ nodes: 1 }, (cluster) => {
    cluster.moreFeaturesOf = ({ brokerName }) => [probe(brokerName)]
  })
  const { cluster, host, wait } = group
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 60_000, 'a request completes', work)
  const other = present(cluster.addGroup(OTHER, 1)[0], 'a machine')
  cluster.boot(other)
  await wait(5_000)
  return {
    ...group,
    other,
    create: (topic: string, home?: string) =>
      run(host.admin.createStaticTopic(topic, { queueCount: 2, ...(home && { brokerNames: [home] }) })),
    /** Resolves with the queue offset of the last of `count` messages. */
    async put(this: void, topic: string, home: string, count = 1): Promise<number> {
      let queueOffset
      for (let sent = 0; sent < count; sent++) {
        queueOffset = (await group.send(topic, 'x', cluster.leaderOf(home))).fields.get('queueOffset')
      }
      return Number(queueOffset)
    },
    remove: (topic: string) =>
      run(
        callAsync(present(cluster.leader?.process?.broker, 'a leader').api, adminOperations.deleteTopic, context, {
          topic,
        }),
      ),
    keysIn: (brokerName: string) =>
      (tables.get(brokerName) ?? []).flatMap((table) => Array.from(table.rows(), ([key]) => key)),
  }
}

test('the marker of a deleted topic stays until a group that was down has deleted its part, even after an election', async () => {
  const { cluster, other, create, remove, keysIn, wait } = await twoGroups()
  await create('orders')
  cluster.kill(other)
  await remove('orders')
  const leader = present(cluster.leader, 'a leader')
  cluster.kill(leader)
  cluster.boot(leader)
  await wait(15_000)
  expect(keysIn(BROKER)).toEqual(['orders'])
  cluster.boot(other)
  await wait(15_000)
  expect([keysIn(BROKER), keysIn(OTHER)]).toEqual([[], []])
})

test('a topic that is recreated in another group continues at its end, also in a group that has joined since', async () => {
  const { cluster, create, remove, put, wait } = await twoGroups()
  await create('moving', OTHER)
  expect(await put('moving', OTHER, 5)).toBe(4)
  await remove('moving')
  await create('moving', BROKER)
  expect(await put('moving', BROKER, 3)).toBe(7)
  await remove('moving')
  cluster.boot(present(cluster.addGroup('broker-c', 1)[0], 'a machine'))
  await wait(5_000)
  await create('moving', 'broker-c')
  expect(await put('moving', 'broker-c')).toBe(8)
})

test('an ordinary topic, which may be converted, continues where a static one has ended in another group', async () => {
  const { host, run, create, remove, put } = await twoGroups()
  await create('moving', OTHER)
  await put('moving', OTHER, 5)
  await remove('moving')
  await run(host.admin.createTopic({ topic: 'moving', queues: 1 }))
  expect(await put('moving', BROKER)).toBe(5)
})

test('a topic that is recreated while its former home is down starts at a base', async () => {
  const { cluster, other, run, create, remove, put, wait } = await twoGroups()
  await create('moving', OTHER)
  await put('moving', OTHER, 5)
  cluster.kill(other)
  await remove('moving')
  await wait(15_000)
  const { api } = present(cluster.leaderOf(BROKER)?.process?.broker, 'a leader')
  await run(callAsync(api, staticTopicOperations.updateStaticTopic, context, { topic: 'moving', queueCount: 1 }))
  expect(await put('moving', BROKER)).toBeGreaterThanOrEqual(GAP_STEP)
})

test('no set of the reconciler keeps the names of deleted topics', async () => {
  const { create, remove, wait } = await twoGroups()
  const sets: Set<unknown>[] = []
  const add = present(Object.getOwnPropertyDescriptors(Set.prototype).add.value, 'a method')
  Reflect.set(Set.prototype, 'add', function (this: Set<unknown>, value: unknown) {
    if (value === 'first' && new Error('caller').stack?.includes('static-topics/reconciler') === true) sets.push(this)
    return add.call(this, value)
  })
  onTestFinished(() => void Reflect.set(Set.prototype, 'add', add))
  for (const topic of ['first', 'second']) {
    await create(topic)
    await remove(topic)
    await wait(2_000)
  }
  // A temporary set has only one of the names.
  expect(sets.length).toBeGreaterThan(0)
  expect(sets.filter((set) => set.has('first') && set.has('second'))).toEqual([])
})
