import { expect, test } from 'vitest'
import { type CommitTarget, watchedTarget } from '../../../src/store/commitlog/group-commit.ts'
import { LOG_ORIGIN } from '../../../src/store/common/log-position.ts'

/** A target whose operations complete immediately. */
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
  ['a segment roll', (watched) => watched.roll(LOG_ORIGIN)],
])('%s is reported to the observer, so that a hung disk can be detected', async (_what, wait) => {
  const told: string[] = []
  const watched = watchedTarget(target, { began: () => told.push('began'), ended: () => told.push('ended') })
  const waited = wait(watched)
  expect(told).toEqual(['began'])
  await waited
  expect(told).toEqual(['began', 'ended'])
})
