import { expect, test } from 'vitest'
import { Ledger } from '../../../../src/broker/foundation/limits/ledger.ts'
import { NameBudget } from '../../../../src/broker/extensions/logical-queues/budget.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

test('charges a name once while it is both pending and indexed', () => {
  const usage: { topic: string; bytes: number; count: number }[] = []
  const budget = new NameBudget(
    fakeDeps({
      store: { logical: { usage: () => usage, growth: () => 600 } },
      topics: { has: () => true },
      owners: { ownerOf: (_budget: string, topic: string) => topic },
      ledger: new Ledger({ options: { maxStateBytes: 1e6, maxOwnerSharePercent: 66 }, isAdministrator: () => false }),
      clock: new ManualClock(),
      options: { maxLogicalQueueBytes: 2_000, messageDelayLevel: [] },
    }),
  )
  const admit = (topic: string, names: string[]) =>
    budget.admit([{ topic: topicConfig(topic), draft: { topic, queueId: 0 }, timerMs: 0, names }])
  expect(admit('shop', ['a', 'b'])).toBeUndefined()
  usage.push({ topic: 'shop', bytes: 1_200, count: 2 })
  budget.measure()
  expect(admit('shop', ['c'])?.message).toContain('holds 1200 bytes')
})
