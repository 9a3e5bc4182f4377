import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { planRebalance, type StaticTopic } from '../../../src/client/admin/topics/static-topics.ts'
import type { QueueMove } from '../../../src/domain/contracts/static-topics.ts'

const groups = ['a', 'b', 'c', 'd']
const topicsOf = (homes: readonly (readonly string[])[]): StaticTopic[] =>
  homes.map((names, at) => ({ topic: `t${at}`, queues: names.map((brokerName, queueId) => ({ queueId, brokerName })) }))

const after = (topics: readonly StaticTopic[], moves: readonly QueueMove[]): string[][] =>
  topics.map(({ topic, queues }) =>
    queues.map(
      (queue) => (moves.find((move) => move.topic === topic && move.queueId === queue.queueId) ?? queue).brokerName,
    ),
  )

test('a plan balances each topic and the total, leaves inactive groups empty, and needs no second plan', async () => {
  const layouts = fc.array(fc.array(fc.constantFrom(...groups), { minLength: 1, maxLength: 12 }), { maxLength: 8 })
  await fc.assert(
    fc.property(layouts, fc.subarray(groups, { minLength: 1 }), (homes, active) => {
      const planned = after(topicsOf(homes), planRebalance(topicsOf(homes), active))
      for (const names of [...planned, planned.flat()]) {
        const counts = active.map((group) => names.filter((name) => name === group).length)
        expect(counts.reduce((sum, count) => sum + count)).toBe(names.length)
        expect(Math.max(...counts) - Math.min(...counts)).toBeLessThanOrEqual(1)
      }
      expect(planRebalance(topicsOf(planned), active)).toEqual([])
    }),
  )
})

test('a new group gets its share and nothing else moves', () => {
  const moves = planRebalance(topicsOf([['a', 'b', 'a', 'b', 'a', 'b']]), ['a', 'b', 'c'])
  expect(moves.map(({ brokerName }) => brokerName)).toEqual(['c', 'c'])
})
