import { expect, test } from 'vitest'
import { electing } from '../../chaos/elections.ts'

/** Heals a fault by which the term rises from 4 to `term`, where it may rise by `most`. */
async function healed(most: number, term: number): Promise<void> {
  const status = { term: 4 }
  const scene = { cluster: { waitForLeader: () => Promise.resolve({ status }) }, acknowledged: () => Promise.resolve() }
  const fault = electing(most, () => Promise.resolve(() => Promise.resolve()))
  const heal = await fault(scene)
  status.term = term
  await heal()
}

test('a fault that is to cause no election fails where the term rose', async () => {
  await healed(0, 4)
  await expect(healed(0, 5)).rejects.toThrow('the term rose from 4 to 5')
})

test('one that may cause an election fails where there were two', async () => {
  await healed(1, 5)
  await expect(healed(1, 6)).rejects.toThrow('the term rose from 4 to 6')
})
