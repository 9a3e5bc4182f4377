import { expect, test } from 'vitest'
import { ForwardedSession } from '../../../src/broker/foundation/api/context.ts'
import { wired } from '../../../src/broker/foundation/api/feature.ts'
import { Search } from '../../../src/broker/management/message-status/search.ts'
import { locate } from '../../../src/broker/management/message-status/stages.ts'
import { systemClock } from '../../../src/lib/clock.ts'

test('reports a search as cut short if its time ends during a lookup that completes', async () => {
  let elapsedMs = 0
  const clock = Object.assign(Object.create(systemClock), { monotonicMs: () => elapsedMs })
  const byKey = () => {
    elapsedMs += 60_000
    return Promise.resolve({ records: [] })
  }
  const context = { principal: { username: '' }, session: new ForwardedSession('127.0.0.1', 1) }
  const search = new Search(wired({ store: { byKey }, clock }), context)
  const found = await locate(wired({}), search, {
    key: 'order-1',
    topics: ['orders'],
    maxCount: 1,
    mayRead: () => true,
  })
  expect(found).toEqual({ messages: [], hasMore: false, isCutShort: true })
})
