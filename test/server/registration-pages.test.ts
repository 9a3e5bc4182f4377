import { expect, test } from 'vitest'
import { limitOptions } from '../../src/broker/foundation/config/options-limits.ts'
import { createTopics, topicConfig } from '../../src/broker/foundation/metadata/topics.ts'
import { Admin } from '../../src/client/index.ts'
import { localNamesrvOptions } from '../../src/local-cluster/cluster-directory.ts'
import { startNamesrv } from '../../src/process/start-namesrv.ts'
import { silentLog } from '../../src/lib/log.ts'
import { PAGE_TOPICS } from '../../src/server/namesrv-registration.ts'
import { tableBudgets } from '../../testkit/operations.ts'
import { opened } from '../support/open.ts'
import { RegisteredTopics } from '../support/registered-topics.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

test.each([false, true])(
  'registers topics in pages, then only changes (deleteTopicWithBrokerRegistration=%s)',
  async (deletes) => {
    const options = { ...localNamesrvOptions(temporaryDirectory(), 0), deleteTopicWithBrokerRegistration: deletes }
    const namesrv = `127.0.0.1:${opened(await startNamesrv(options, silentLog)).port}`
    const leader = opened(new RegisteredTopics(namesrv))
    const count = 2 * PAGE_TOPICS + 1
    const sample = () => Promise.all([0, PAGE_TOPICS, count - 1].map((number) => leader.queuesOf(number)))
    leader.set(0, count, 1)
    await leader.elect()
    expect(await sample()).toEqual([1, 1, 1])
    expect(Math.max(...leader.requestBytes)).toBeLessThan(1 << 20)

    leader.set(0, count, 2)
    await leader.elect()
    expect(await sample()).toEqual([2, 2, 2])

    leader.requestBytes.length = 0
    leader.set(count, count + 1, 3)
    await expect.poll(() => leader.queuesOf(count), { timeout: 60_000 }).toBe(3)
    expect(leader.requestBytes.map((bytes) => bytes < 2_000)).toEqual([true])
    expect(await opened(new Admin({ namesrv })).topics()).toHaveLength(count + 1)
  },
)

test('the budget of topics refuses a creation before a name server would refuse its route', () => {
  const topics = createTopics({ deleted: () => {} })
  const { topics: smallestBytes = 0 } = topics.budget.growth('create', [topicConfig('a')])
  const topicsMax = (Number(tableBudgets.get('topics')?.size) * limitOptions.maxStateBytes.default) / smallestBytes
  expect(topicsMax).toBeLessThan(localNamesrvOptions(temporaryDirectory(), 0).maxRouteEntries)
})
