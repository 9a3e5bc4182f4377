import { expect, test } from 'vitest'
import { PullHold } from '../../../src/broker/consume/pull-hold.ts'
import { ManualClock } from '../../support/manual-clock.ts'

function setUp() {
  const clock = new ManualClock()
  const hold = new PullHold({ clock, maxParked: 100 })
  const resumed: string[] = []
  const park = (name: string, queueId: number, deadlineMs: number): boolean =>
    hold.park('T', queueId, { queueOffset: 5, tagsCodes: undefined, deadlineMs, resume: () => resumed.push(name) })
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
  expect(hold.parkedCount).toBe(1)
  clock.advance(250)
  expect(resumed.at(-1)).toBe('late')
  expect(hold.parkedCount).toBe(0)
})

test('does not resume a pull again at its deadline after a message woke it', () => {
  const { clock, hold, resumed, park } = setUp()
  park('first', 0, 1_000)
  hold.arrived('T', 0, 6)
  expect(resumed).toEqual(['first'])
  clock.advance(2_000)
  expect(resumed).toEqual(['first'])
  expect(hold.parkedCount).toBe(0)
})

test('honors the new deadline of a pull that parks again during a sweep', () => {
  const { clock, hold, resumed, park } = setUp()
  const deadlineMs = 1_000
  const resume = (): boolean => park('again', 0, 1_200)
  hold.park('T', 0, { queueOffset: 5, tagsCodes: undefined, deadlineMs, resume })
  park('beside', 1, deadlineMs)
  clock.advance(1_000)
  expect(resumed).toEqual(['beside'])
  clock.advance(250)
  expect(resumed).toEqual(['beside', 'again'])
})
