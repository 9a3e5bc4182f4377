import { expect, test } from 'vitest'
import { LongPolls } from '../../../../src/broker/messaging/delivery/long-polls.ts'
import { standaloneBudgets } from '../../../../src/broker/foundation/limits/registries.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { testTasks } from '../../../support/tasks.ts'

const requester = { principal: { username: '' }, session: { remoteHost: '10.0.0.1' } }

function setUp() {
  const clock = new ManualClock()
  const hold = new LongPolls(
    fakeDeps({ clock, replica: { setAwaited() {} }, tasks: testTasks({ clock }), budgets: standaloneBudgets() }),
  )
  const resumed: string[] = []
  const park = (name: string, queueId: number, deadlineMs: number): boolean =>
    hold.hold({ topics: ['T'], queueId, queueOffset: 5, deadlineMs, resume: () => resumed.push(name) }, requester)
  return { clock, hold, resumed, park }
}

test('expires each pull at its own deadline, even within one queue', () => {
  const { clock, hold, resumed, park } = setUp()
  park('late', 0, 15_100)
  park('early', 0, 1_000)
  park('other queue', 1, 1_010)
  park('same sweep', 0, 1_100)
  clock.advance(1_000)
  expect(resumed).toEqual(['early'])
  clock.advance(250)
  expect(resumed.toSorted()).toEqual(['early', 'other queue', 'same sweep'])
  clock.advance(13_750)
  expect(hold.readerCount).toBe(1)
  clock.advance(250)
  expect(resumed.at(-1)).toBe('late')
  expect(hold.readerCount).toBe(0)
})

test('does not resume a pull again at its deadline after a message woke it', () => {
  const { clock, hold, resumed, park } = setUp()
  park('first', 0, 1_000)
  hold.arrived('T', 0, 6)
  expect(resumed).toEqual(['first'])
  clock.advance(2_000)
  expect(resumed).toEqual(['first'])
  expect(hold.readerCount).toBe(0)
})

test('honors the new deadline of a pull that parks again during a sweep', () => {
  const { clock, hold, resumed, park } = setUp()
  const deadlineMs = 1_000
  const resume = (): boolean => park('again', 0, 1_200)
  hold.hold({ topics: ['T'], queueId: 0, queueOffset: 5, deadlineMs, resume }, requester)
  park('beside', 1, deadlineMs)
  clock.advance(1_000)
  expect(resumed).toEqual(['beside'])
  clock.advance(250)
  expect(resumed).toEqual(['beside', 'again'])
})

test('a message wakes every reader of its queue, and in each group the notifications and the first poll that takes', () => {
  const { hold, resumed, park } = setUp()
  const compete = (name: string, group: string, more = {}): boolean =>
    hold.hold({ topics: ['T'], group, deadlineMs: 1_000, resume: () => resumed.push(name), ...more }, requester)
  for (const name of ['reader 1', 'reader 2']) park(name, 0, 1_000)
  compete('other queue', 'a', { queueId: 1 })
  compete('notification', 'a', { isNotification: true })
  for (const name of ['first', 'second']) compete(name, 'a')
  compete('other group', 'b')
  hold.arrived('T', 0, 6)
  expect(resumed).toEqual(['reader 1', 'reader 2', 'notification', 'first', 'other group'])
})

test('closing ends the polls of gateways, and releases the budget of those of clients', async () => {
  const budgets = standaloneBudgets()
  const clock = new ManualClock()
  const polls = new LongPolls(fakeDeps({ clock, replica: { setAwaited() {} }, tasks: testTasks({ clock }), budgets }))
  const poll = { topics: ['T'], group: 'g', deadlineMs: 1_000 }
  polls.hold({ resume() {}, ...poll }, requester)
  const waited = polls.wait(poll)
  polls.close()
  await waited
  expect(budgets.longPolls.usage(0).bytes).toBe(0)
})

test('spreads the polls that one message wakes over turns, in which another owner does not wait for all of them', async () => {
  const { clock, hold, resumed, park } = setUp()
  for (let n = 0; n < 1_000; n++) park('many', 0, 1_000)
  const other = { ...requester, session: { remoteHost: '10.0.0.2' } }
  hold.hold(
    { topics: ['T'], queueId: 0, queueOffset: 5, deadlineMs: 1_000, resume: () => resumed.push('other') },
    other,
  )
  hold.arrived('T', 0, 6)
  expect(resumed).toHaveLength(250)
  clock.turn()
  await Promise.resolve()
  expect([resumed.length, resumed.indexOf('other')]).toEqual([1_001, 251])
})

test('ends the competing polls of one connection, and no others', () => {
  const { hold, resumed, park } = setUp()
  const neighbor = { ...requester, session: { ...requester.session } }
  const poll = { topics: ['T'], group: 'G', deadlineMs: 1_000 }
  hold.hold({ ...poll, resume: (mayWait) => resumed.push(`own ${mayWait}`) }, requester)
  hold.hold({ ...poll, resume: () => resumed.push('neighbor') }, neighbor)
  park('reader', 0, 1_000)
  hold.endCompetitors(requester.session)
  hold.endCompetitors(requester.session)
  expect(resumed).toEqual(['own false'])
})
