import { expect, test, vi } from 'vitest'
import { ForwardedSession, type Principal } from '../../../../src/broker/foundation/api/context.ts'
import { consumeOperations } from '../../../../src/broker/messaging/consume/operations.ts'
import { HERE, MOVING, type Place } from '../../../../src/broker/extensions/static-topics/queue-homes.ts'
import { QueueRouter } from '../../../../src/broker/extensions/static-topics/routing.ts'
import { seededRandom } from '../../../../src/lib/prng.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

/** Routes one offset commit on a leader. */
function commit(place: Place) {
  const state = { place, isReady: true, isAlone: false, isReadOnly: false, term: 1, readBarrier: async () => {} }
  const clock = new ManualClock()
  const router = new QueueRouter(
    fakeDeps({
      queueHomes: { placeOf: () => state.place, closesQueue: () => state.place !== HERE, holding: () => undefined },
      cluster: { watch() {} },
      otherGroups: { onBehalf: () => expect.fail('the queue has no other home') },
      leadership: state,
      identity: { brokerName: 'broker-a' },
      clock,
      random: seededRandom(1),
    }),
  )
  const applied = Promise.withResolvers<{ wasReset: boolean }>()
  const handler = vi.fn(() => applied.promise)
  const done = vi.fn()
  const request = { topic: 'orders', queueId: 0, group: 'billing', queueOffset: 2 }
  const route = (sender: Principal['sender']): void => {
    const context = { principal: { username: '', sender }, session: new ForwardedSession('', 0) }
    router.route([consumeOperations.commitOffset, handler], request, [request, context, done])
  }
  route(undefined)
  return { state, clock, handler, done, applied, route }
}

const notLeader = expect.objectContaining({ code: 'BROKER_NOT_LEADER' })

test('a request that was held through a loss of leadership is not executed', () => {
  const { state, clock, handler, done } = commit(MOVING)
  Object.assign(state, { place: HERE, isReady: false })
  clock.advance(1_000)
  expect(handler).not.toHaveBeenCalled()
  expect(done).toHaveBeenCalledExactlyOnceWith(notLeader)
})

test('a deposed leader does not confirm a change, because the queue may have left before it was applied', async () => {
  const { state, clock, done, applied } = commit(HERE)
  state.isReady = false
  applied.resolve({ wasReset: false })
  await applied.promise
  clock.advance(1_000)
  expect(done).toHaveBeenCalledExactlyOnceWith(notLeader)
})

test("a request that a deposed leader passes on after its successor's is refused, until the term is forgotten", () => {
  const { clock, handler, done, route } = commit(HERE)
  route({ brokerName: 'broker-b', term: 3 })
  route({ brokerName: 'broker-c', term: 2 })
  route({ brokerName: 'broker-b', term: 2 })
  expect(handler).toHaveBeenCalledTimes(3)
  expect(done).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ code: 'BROKER_BUSY' }))
  clock.advance(60_000)
  route({ brokerName: 'broker-b', term: 2 })
  expect(handler).toHaveBeenCalledTimes(4)
})
