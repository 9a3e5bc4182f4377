import assert from 'node:assert/strict'
import { RegisteredTopics } from '../../support/registered-topics.ts'
import { type Scenario, until } from '../support/scenario.ts'
import { startStockNamesrv } from '../support/stock.ts'

/** With the longest names, more than fit in one frame. */
const COUNT = 30_000

export const registration: readonly Scenario[] = [
  {
    name: 'a stock name server accepts topics in pages and their changes, even if it deletes unlisted topics',
    isLong: true,
    async run() {
      const stock = await startStockNamesrv({ namesrvProperties: ['deleteTopicWithBrokerRegistration=true'] })
      const leader = new RegisteredTopics(stock.address)
      const sample = () => Promise.all([0, 1_500, 2_999, COUNT - 1].map((number) => leader.queuesOf(number)))
      try {
        leader.set(0, COUNT, 1)
        await leader.elect()
        assert.deepEqual(await sample(), [1, 1, 1, 1])
        leader.set(0, 3_000, 2)
        await until(
          'the changes',
          async () => (await leader.queuesOf(2_999)) === 2,
          () => leader.requestBytes.length,
        )
        assert.deepEqual(await sample(), [2, 2, 2, 1])
      } finally {
        leader.close()
        await stock.close()
      }
    },
  },
]
