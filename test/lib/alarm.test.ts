import { expect, test } from 'vitest'
import { Alarm } from '../../src/lib/alarm.ts'
import { ManualClock } from '../support/manual-clock.ts'

function setup(): { readonly clock: ManualClock; readonly alarm: Alarm; readonly firedAt: number[] } {
  const clock = new ManualClock()
  const firedAt: number[] = []
  return { clock, alarm: new Alarm(clock, () => firedAt.push(clock.monotonicMs())), firedAt }
}

test('fires once, at the earliest deadline', () => {
  const { clock, alarm, firedAt } = setup()
  for (const dueMs of [300, 100, 200]) alarm.fireBy(dueMs)
  clock.advance(1_000)
  expect(firedAt).toEqual([100])
})

test('can be rearmed, and fires immediately for a past deadline', () => {
  const { clock, alarm, firedAt } = setup()
  alarm.fireBy(100)
  clock.advance(500)
  alarm.fireBy(200)
  clock.advance(0)
  alarm.fireBy(600)
  clock.advance(500)
  expect(firedAt).toEqual([100, 500, 600])
})

test('does not fire after cancel', () => {
  const { clock, alarm, firedAt } = setup()
  alarm.fireBy(100)
  alarm.cancel()
  clock.advance(1_000)
  expect(firedAt).toEqual([])
})
