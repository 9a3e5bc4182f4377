/** Kills the leader once while every client feature is in use. */
import assert from 'node:assert/strict'
import { pause, type Scenario } from '../../support/scenario.ts'
import { consumers } from './consumers.ts'
import { requests } from './requests.ts'
import { release, type Row, type KillFixture } from './row.ts'
import { sends } from './sends.ts'

const rows: readonly Row[] = [...sends, ...consumers, ...requests]

/** Runs `part` for all rows concurrently and reports every failure. */
async function each<T>(part: (row: Row, at: number) => Promise<T>): Promise<T[]> {
  const outcomes = await Promise.allSettled(rows.map((row, at) => part(row, at)))
  const failed = outcomes.flatMap((outcome, at) =>
    outcome.status === 'rejected' ? [`${rows[at]?.name}: ${String(outcome.reason)}`] : [],
  )
  assert.equal(failed.length, 0, failed.join('\n'))
  return outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []))
}

export const kill: readonly Scenario[] = [
  {
    name: 'kill -9 of the leader: every message type and consumer type keeps working',
    skip: ({ nodes }) => (nodes < 3 ? 'needs at least three nodes' : undefined),
    timeoutMs: 240_000,
    async run(context) {
      const [one, two] = await Promise.all([context.driver({ release }), context.driver({ release })])
      await one.call('producer', { id: 'p', group: context.name('p-kill'), retries: 20 })
      const fixture: KillFixture = { context, one, two }
      const ends = await each((row) => row.begin(fixture))
      await context.target.killLeader()
      await pause(2_000)
      await each(async (_row, at) => ends[at]?.())
      context.note(rows.map(({ name }) => name).join('; '))
    },
  },
]
