import { expect, test } from 'vitest'
import { TopicGenerations } from '../../sim/node/features/topic-generations.ts'

const topic = 'garden'

test('requires only messages sent in the current generation to exist', () => {
  const generations = new TopicGenerations()
  generations.activate({ topic })
  generations.beginSend('old')
  const confirmDeletion = generations.beginDeletion()
  generations.beginSend('between')
  expect(generations.isInCurrentGeneration('between')).toBe(false)
  confirmDeletion()
  generations.activate({ topic })
  generations.beginSend('new')
  expect(['old', 'between', 'new'].filter((id) => generations.isInCurrentGeneration(id))).toEqual(['new'])
})

test('marks messages stored before a deletion as deleted once it is acknowledged', () => {
  const generations = new TopicGenerations()
  generations.activate({ topic })
  generations.stored('before')
  const confirmDeletion = generations.beginDeletion()
  generations.stored('meanwhile')
  expect(generations.isDeleted('before')).toBe(false)
  confirmDeletion()
  expect(generations.isDeleted('before')).toBe(true)
  expect(generations.isDeleted('meanwhile')).toBe(false)
  generations.activate({ topic })
  generations.beginDeletion()()
  expect(generations.isDeleted('meanwhile')).toBe(true)
})

test('keeps the generation if the deletion request was never sent', () => {
  const generations = new TopicGenerations()
  generations.activate({ topic })
  generations.beginSend('first')
  generations.stored('first')
  const { current } = generations
  generations.beginDeletion()
  if (current !== undefined) generations.activate(current)
  expect(generations.isInCurrentGeneration('first')).toBe(true)
  expect(generations.isDeleted('first')).toBe(false)
})
