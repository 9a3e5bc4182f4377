import { setImmediate as turn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { RouteRefresher } from '../../../src/client/core/route-refresher.ts'
import { silentLog } from '../../../src/lib/log.ts'

interface Query {
  readonly topic: string
  readonly respond: () => void
  readonly fail: () => void
}

function refresherOf(topics: number): { readonly refresher: RouteRefresher; readonly queries: Query[] } {
  const queries: Query[] = []
  const names = Array.from({ length: topics }, (_, n) => `T${n}`)
  const refresh = (topic: string): Promise<undefined> =>
    new Promise((resolve, reject) => {
      queries.push({ topic, respond: () => resolve(undefined), fail: () => reject(new Error('no name server')) })
    })
  return { refresher: new RouteRefresher({ routes: { topics: () => names, refresh }, log: silentLog }), queries }
}

test('refreshes each topic once per round with bounded concurrency, despite failures', async () => {
  const { refresher, queries } = refresherOf(1_000)
  refresher.begin()
  expect(queries).toHaveLength(32)
  for (let at = 0; at < 1_000; at++) {
    expect(queries.length - at).toBeLessThanOrEqual(32)
    if (at % 2 === 0) queries[at]?.respond()
    else queries[at]?.fail()
    await turn()
  }
  expect(queries.map(({ topic }) => topic)).toEqual(Array.from({ length: 1_000 }, (_, n) => `T${n}`))
})

test('does not overlap rounds, and stops on close', async () => {
  const { refresher, queries } = refresherOf(40)
  refresher.begin()
  refresher.begin()
  expect(queries).toHaveLength(32)
  refresher.close()
  for (const { respond } of queries) respond()
  await turn()
  expect(queries).toHaveLength(32)
})
