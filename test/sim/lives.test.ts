import { expect, test } from 'vitest'
import { Lives } from '../../sim/node/features/lives.ts'

const topic = 'garden'

test('requires only messages sent in the current generation to exist', () => {
  const lives = new Lives()
  lives.goesOn({ topic })
  lives.sends('old')
  const ended = lives.ends()
  lives.sends('between')
  expect(lives.isOfNow('between')).toBe(false)
  ended()
  lives.goesOn({ topic })
  lives.sends('new')
  expect(['old', 'between', 'new'].filter((id) => lives.isOfNow(id))).toEqual(['new'])
})

test('marks messages stored before a deletion as deleted once it is acknowledged', () => {
  const lives = new Lives()
  lives.goesOn({ topic })
  lives.stored('before')
  const ended = lives.ends()
  lives.stored('meanwhile')
  expect(lives.isGone('before')).toBe(false)
  ended()
  expect(lives.isGone('before')).toBe(true)
  expect(lives.isGone('meanwhile')).toBe(false)
  lives.goesOn({ topic })
  lives.ends()()
  expect(lives.isGone('meanwhile')).toBe(true)
})

test('keeps the generation if the deletion request was never sent', () => {
  const lives = new Lives()
  lives.goesOn({ topic })
  lives.sends('first')
  lives.stored('first')
  const { now } = lives
  lives.ends()
  if (now !== undefined) lives.goesOn(now)
  expect(lives.isOfNow('first')).toBe(true)
  expect(lives.isGone('first')).toBe(false)
})
