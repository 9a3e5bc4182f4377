import { expect, test } from 'vitest'
import { type CommitTarget, observedTarget } from '../../../src/store/commitlog/commit-target.ts'
import { LOG_ORIGIN } from '../../../src/store/common/log-position.ts'

/** A target whose operations complete immediately. */
const target: CommitTarget = {
  write: () => undefined,
  writeDurable: () => Promise.resolve(),
  probe: () => Promise.resolve(),
  canOverlap: () => true,
  writeOverlapping: async () => ({ durable: Promise.resolve() }),
  sync: () => Promise.resolve(),
  roll: () => Promise.resolve(),
  truncate: () => Promise.resolve(),
}

test.each<[string, (observed: CommitTarget) => Promise<void>]>([
  ['a durable write', (observed) => observed.writeDurable([], 0)],
  ['a sync', (observed) => observed.sync()],
  ['an overlapping flush', async (observed) => (await observed.writeOverlapping([], 0, 0)).durable],
  ['a segment roll', (observed) => observed.roll(LOG_ORIGIN)],
])('%s is reported to the observer, so that a hung disk can be detected', async (_what, operation) => {
  const events: string[] = []
  const observed = observedTarget(target, { began: () => events.push('began'), ended: () => events.push('ended') })
  const pending = operation(observed)
  expect(events).toEqual(['began'])
  await pending
  expect(events).toEqual(['began', 'ended'])
})
