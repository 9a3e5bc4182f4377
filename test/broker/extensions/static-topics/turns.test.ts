import { expect, test } from 'vitest'
import { MoveTurns } from '../../../../src/broker/extensions/static-topics/turns.ts'

test('owners take turns for each target, and a queue waits only once', () => {
  const turns = new MoveTurns()
  for (const key of ['m1', 'm2', 'm3', 'm1']) turns.add('broker-b', 'mallory', key)
  turns.add('broker-b', 'alice', 'a1')
  turns.add('broker-c', 'alice', 'a2')
  expect(Array.from({ length: 5 }, () => turns.take('broker-b'))).toEqual(['m1', 'a1', 'm2', 'm3', undefined])
  expect([...turns.targets()]).toEqual(['broker-c'])
})
