import { expect, test } from 'vitest'
import { type CommitTarget, watchedTarget } from '../../../src/store/commitlog/group-commit.ts'
import { LOG_ORIGIN } from '../../../src/store/common/log-position.ts'

/** A disk on which everything is done at once. */
const target: CommitTarget = {
  write: () => undefined,
  writeDurable: () => Promise.resolve(),
  sync: () => Promise.resolve(),
  roll: () => Promise.resolve(),
  truncate: () => Promise.resolve(),
}

test.each<[string, (watched: CommitTarget) => Promise<void>]>([
  ['a durable write', (watched) => watched.writeDurable([], 0)],
  ['a sync', (watched) => watched.sync()],
  ['a new segment, which syncs the full one', (watched) => watched.roll(LOG_ORIGIN)],
])('%s is a wait for the medium: a disk that hangs in it is known to', async (_what, wait) => {
  const told: string[] = []
  const watched = watchedTarget(target, { began: () => told.push('began'), ended: () => told.push('ended') })
  const waited = wait(watched)
  expect(told).toEqual(['began'])
  await waited
  expect(told).toEqual(['began', 'ended'])
})
