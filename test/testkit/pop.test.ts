import { expect, test } from 'vitest'
import { PopChecker } from '../../testkit/checkers/pop.ts'

const from = (fromMs: number) => ({ fromMs, untilMs: fromMs + 1500 })
const always = (): boolean => true

test('redelivery is a violation only during the invisibility period', () => {
  const checker = new PopChecker()
  checker.popped('p1', 0, from(10))
  checker.popped('p1', 1400, from(1510))
  checker.check(always)
  checker.popped('p1', 1500, from(2000))
  expect(() => checker.check(always)).toThrow('p1 was popped at 2000 while invisible from 1510')
  checker.check(() => false)
})

test('an extension counts only if it is confirmed before the period expires', () => {
  const checker = new PopChecker()
  checker.popped('p1', 0, from(10))
  checker.extended('p1', from(10), from(1000), 1100)
  checker.popped('p1', 1600, from(1700))
  expect(() => checker.check(always)).toThrow('p1 was popped at 1700 while invisible from 1000')
  const late = new PopChecker()
  late.popped('p1', 0, from(10))
  const held = late.extended('p1', from(10), from(1600), 1650)
  late.popped('p1', 1600, from(1700))
  late.acknowledged('p1', held, 1750)
  late.popped('p1', 3200, from(3250))
  late.check(always)
})

test('a pop requested after a timely acknowledgement must not return the message', () => {
  const checker = new PopChecker()
  checker.popped('p1', 0, from(10))
  checker.acknowledged('p1', from(10), 500)
  checker.popped('p1', 400, from(1600))
  checker.check(always)
  checker.popped('p1', 600, from(3200))
  expect(() => checker.check(always)).toThrow('p1 was popped at 3200 after it was acknowledged at 500')
})
