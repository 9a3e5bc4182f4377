import { expect, test } from 'vitest'
import { copiedOffsetCommands } from '../../../../src/broker/extensions/mirror/copied-offsets.ts'
import { mirrorCommands } from '../../../../src/broker/extensions/mirror/tables.ts'
import { growthIn } from '../../../../src/broker/foundation/common/commands.ts'
import { offsetCommands } from '../../../../src/broker/foundation/metadata/consumer-offsets.ts'
import { featureLevelCommands } from '../../../../src/broker/foundation/metadata/feature-level.ts'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { createHarness } from '../../../gateway/remoting/bindings/harness.ts'

const closure = { kind: 'mirror', id: 'id', name: 'dr' } as const
const definition = { source: { namesrvs: [] }, sourceBroker: 'a', otherBrokers: [], topics: ['orders'], adopts: false }

/** `queueOffsets` are those of the first queues. */
const rowOf = (queueOffsets: readonly number[], topic = 'orders', group = 'g') => [
  { topic, group, offsets: new Map(queueOffsets.entries()) },
]

async function standby() {
  const { log, topics, groups, offsets, copiedOffsets } = createHarness()
  await log.command(featureLevelCommands.finalize(2))
  await log.command(topics.commands.create(topicConfig('orders'), topicConfig('orders_eu')))
  await log.command(groups.commands.create(subscriptionGroup('g'), subscriptionGroup('g2')))
  await log.command(mirrorCommands.define('dr', 'id', definition))
  await log.command(mirrorCommands.close({ closure, keys: ['orders'] }))
  return {
    log,
    offsets,
    copiedOffsets,
    copy: (...row: Parameters<typeof rowOf>) => log.command(copiedOffsetCommands.copy('id', rowOf(...row))),
    commit: (queueOffsets: readonly number[]) => log.command(offsetCommands.commit(rowOf(queueOffsets))),
    own: () => [...offsets.ofTopic('orders', 'g').values()],
  }
}

test('a commit that precedes a copy in the log is not undone', async () => {
  const { copy, commit, own } = await standby()
  await copy([4, 4])
  await Promise.all([commit([9]), copy([6, 6])])
  expect(own()).toEqual([9, 6])
})

test('a group that consumes the copy takes the first offset that the source has in a queue', async () => {
  const { copy, commit, own } = await standby()
  await copy([4])
  await commit([5, 2])
  await copy([4])
  await copy([4, 8])
  expect(own()).toEqual([5, 8])
})

test('a rewind at level 1 is kept in a queue that the first copy at level 2 omits', async () => {
  const { log, copiedOffsets, copy, commit, own } = await standby()
  await commit([1, 1])
  await log.command(mirrorCommands.close({ closure, keys: ['orders@g'] }))
  await copy([4])
  copiedOffsets.load([...copiedOffsets.rows()])
  await copy([4, 4])
  expect(own()).toEqual([1, 1])
  await copy([4, 5])
  expect(own()).toEqual([1, 5])
})

test('copies nothing to another topic, to a missing group or after the promotion', async () => {
  const { log, offsets, copiedOffsets, copy } = await standby()
  await copy([4], 'orders_eu')
  await copy([4], 'orders', 'missing')
  await log.command(mirrorCommands.change('id', ['copying'], { phase: 'opening' }))
  await copy([4])
  expect([offsets.size, copiedOffsets.size]).toEqual([0, 0])
})

test('a new mirror ignores what a deleted one has copied', async () => {
  const { log, copy, commit, own } = await standby()
  await copy([4])
  await log.command(mirrorCommands.delete({ id: 'id', from: ['copying'] }))
  await commit([9])
  await log.command(mirrorCommands.define('dr', 'next', definition))
  await log.command(mirrorCommands.close({ closure: { ...closure, id: 'next' }, keys: ['orders'] }))
  await log.command(copiedOffsetCommands.copy('next', rowOf([2])))
  expect(own()).toEqual([2])
})

test('prunes only obsolete rows', async () => {
  const { log, copiedOffsets, copy } = await standby()
  for (const group of ['g', 'g2']) await copy([4], 'orders', group)
  await log.command(offsetCommands.remove({ topic: 'orders', group: 'g' }))
  await log.command(copiedOffsetCommands.prune(['orders@g', 'orders@g2']))
  expect([...copiedOffsets.keys()]).toEqual(['orders@g2'])
})

test('a copy counts against the budget of offsets', async () => {
  const { offsets, copiedOffsets } = await standby()
  const growth = growthIn(copiedOffsets, copiedOffsetCommands.copy('id', rowOf([4, 4])))
  expect(growth).toEqual({ offsets: offsets.growth('orders', 'g', 2) })
})
