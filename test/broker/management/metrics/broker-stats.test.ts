import { expect, test } from 'vitest'
import { ManualClock } from '../../../support/manual-clock.ts'
import { BrokerStats } from '../../../../src/broker/foundation/stats/broker-stats.ts'
import { standaloneBudgets } from '../../../../src/broker/foundation/limits/registries.ts'
import { testTasks } from '../../../support/tasks.ts'

test('deleting a topic or group frees its statistics slots', () => {
  const clock = new ManualClock()
  const stats = new BrokerStats({
    clock,
    tasks: testTasks({ clock }),
    clusterName: 'c',
    budget: standaloneBudgets(6 * 6 * 1_280).statistics,
  })
  stats.put({ topic: 'T', messages: 1, bytes: 10 })
  stats.got('T', 'g', { count: 1, bytes: 10, slices: [] })
  stats.got('T', 'late', { count: 1, bytes: 10, slices: [] })
  expect(stats.sums('GROUP_GET_NUMS')).toEqual([['T@g', 1]])
  stats.applied({ table: 'subscriptionGroups', op: 'delete', args: ['g', true] })
  stats.got('T', 'late', { count: 1, bytes: 10, slices: [] })
  expect(stats.sums('GROUP_GET_NUMS')).toEqual([['T@late', 1]])
  stats.applied({ table: 'topics', op: 'delete', args: ['T', undefined] })
  stats.put({ topic: 'U', messages: 2, bytes: 20 })
  expect(stats.sums('GROUP_GET_NUMS')).toEqual([])
  expect(stats.sums('TOPIC_PUT_NUMS')).toEqual([['U', 2]])
})
