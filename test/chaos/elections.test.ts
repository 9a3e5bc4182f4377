import { expect, test } from 'vitest'
import { limitElections } from '../../chaos/elections.ts'

/** Injects and heals a fault that raises the term from 4 to `term`, allowing the given number of elections. */
async function healed(maxElections: number, term: number): Promise<void> {
  const status = { term: 4 }
  const context = {
    cluster: { waitForLeader: () => Promise.resolve({ status }) },
    acknowledged: () => Promise.resolve(),
  }
  const fault = limitElections(maxElections, () => Promise.resolve(() => Promise.resolve()))
  const heal = await fault(context)
  status.term = term
  await heal()
}

test('a fault that allows no election fails if the term rises', async () => {
  await healed(0, 4)
  await expect(healed(0, 5)).rejects.toThrow('the term rose from 4 to 5')
})

test('a fault that allows one election fails after two', async () => {
  await healed(1, 5)
  await expect(healed(1, 6)).rejects.toThrow('the term rose from 4 to 6')
})
