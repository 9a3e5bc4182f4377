import { describe, expect, test } from 'vitest'
import { RouteCache } from '../../../src/client/core/route-cache.ts'
import { autoCreateRoute, parseTopicRoute } from '../../../src/client/core/topic-route.ts'
import type { TopicRoute } from '../../../src/client/core/topic-route.ts'
import { ManualClock } from '../../support/manual-clock.ts'

function routeOf(leader: string | undefined, queues = 2, perm = 6): TopicRoute {
  const brokerAddrs = leader === undefined ? { 1: 'b:1' } : { 0: leader, 1: 'b:1' }
  const body = {
    queueDatas: [{ brokerName: 'a', readQueueNums: queues, writeQueueNums: queues, perm }],
    brokerDatas: [{ cluster: 'c', brokerName: 'a', brokerAddrs }],
  }
  return parseTopicRoute('T', Buffer.from(JSON.stringify(body)))
}

function cacheOf(
  clock: ManualClock,
  responses: () => TopicRoute | undefined,
): { cache: RouteCache; queries: number[] } {
  const queries: number[] = []
  const cache = new RouteCache({
    clock,
    backOffMs: { first: 50, longest: 200 },
    maxTopics: 2,
    query: (_topic, unchangedCount) => {
      queries.push(unchangedCount)
      return Promise.resolve(responses())
    },
  })
  return { cache, queries }
}

async function turns(): Promise<void> {
  for (let n = 0; n < 10; n++) await Promise.resolve()
}

describe('RouteCache', () => {
  test('shares one query among concurrent callers', async () => {
    const { cache, queries } = cacheOf(new ManualClock(), () => routeOf('l:1'))
    await Promise.all([cache.find('T'), cache.refresh('T'), cache.refresh('T')])
    expect(queries).toHaveLength(1)
    expect(cache.leader('a')).toBe('l:1')
  })

  test('backs off while the route is unchanged, and resets after a change', async () => {
    const clock = new ManualClock()
    let leader = 'l:1'
    const { cache, queries } = cacheOf(clock, () => routeOf(leader))
    await cache.refresh('T')
    await cache.refresh('T')
    const waits = [50, 100, 200, 200]
    for (const [n, waitMs] of waits.entries()) {
      const refreshing = cache.refresh('T')
      clock.advance(waitMs - 1)
      await turns()
      expect(queries).toHaveLength(2 + n)
      clock.advance(1)
      await refreshing
      expect(queries).toHaveLength(3 + n)
    }
    leader = 'l:2'
    const refreshing = cache.refresh('T')
    clock.advance(200)
    await refreshing
    const next = cache.refresh('T')
    await next
    expect(cache.leader('a')).toBe('l:2')
  })

  test('slows to one query per second during a long outage', async () => {
    const clock = new ManualClock()
    const { cache, queries } = cacheOf(clock, () => routeOf(undefined))
    await cache.refresh('T')
    const queriesIn = async (seconds: number): Promise<number> => {
      const before = queries.length
      for (let passedMs = 0; passedMs < seconds * 1_000; passedMs += 10) {
        void cache.refresh('T')
        await turns()
        clock.advance(10)
      }
      return queries.length - before
    }
    expect(await queriesIn(2)).toBeGreaterThan(9)
    await queriesIn(30)
    expect(await queriesIn(10)).toBeLessThan(12)
  })

  test('keeps the last route of a topic that disappears from the name server', async () => {
    let route: TopicRoute | undefined = routeOf('l:1')
    const { cache } = cacheOf(new ManualClock(), () => route)
    await cache.refresh('T')
    route = undefined
    expect(await cache.refresh('T')).toBeUndefined()
    expect(cache.get('T')?.writeQueues).toHaveLength(2)
  })

  test('backs off for a missing topic', async () => {
    const clock = new ManualClock()
    let route: TopicRoute | undefined = routeOf('l:1')
    const { cache, queries } = cacheOf(clock, () => route)
    await cache.refresh('T')
    route = undefined
    await cache.refresh('T')
    const refreshing = cache.refresh('T')
    await turns()
    expect(queries).toHaveLength(2)
    clock.advance(50)
    await refreshing
    expect(queries).toHaveLength(3)
  })

  test('avoids a suspect leader until the timeout or a leader change', async () => {
    const clock = new ManualClock()
    let leader = 'l:1'
    const { cache } = cacheOf(clock, () => routeOf(leader))
    await cache.refresh('T')
    expect(cache.isUsable('a')).toBe(true)
    cache.suspect('l:1', 100)
    expect(cache.isUsable('a')).toBe(false)
    clock.advance(101)
    expect(cache.isUsable('a')).toBe(true)
    cache.suspect('l:1', 100)
    leader = 'l:2'
    await cache.refresh('T')
    expect(cache.isUsable('a')).toBe(true)
  })

  test('notifies listeners only of changes', async () => {
    const clock = new ManualClock()
    let leader: string | undefined = 'l:1'
    const { cache } = cacheOf(clock, () => routeOf(leader))
    const seen: (string | undefined)[] = []
    cache.onChange((route) => seen.push(route.brokers.get('a')?.addresses.get(0)))
    await cache.refresh('T')
    await cache.refresh('T')
    leader = undefined
    const refreshing = cache.refresh('T')
    clock.advance(50)
    await refreshing
    expect(seen).toEqual(['l:1', undefined])
  })

  test('omits unused broker groups from brokers() but keeps their leader address', async () => {
    const clock = new ManualClock()
    const elsewhere = JSON.stringify({ queueDatas: [], brokerDatas: [{ brokerName: 'z', brokerAddrs: { 0: 'z:1' } }] })
    let route = routeOf('l:1')
    const { cache } = cacheOf(clock, () => route)
    const names = (): string[] => cache.brokers().map(({ brokerName }) => brokerName)
    await cache.refresh('T')
    await cache.refresh('Other')
    route = parseTopicRoute('T', Buffer.from(elsewhere))
    await cache.refresh('T')
    expect(names()).toEqual(['a', 'z'])
    await cache.refresh('Other')
    expect([names(), cache.leader('a')]).toEqual([['z'], 'l:1'])
    route = routeOf('l:1')
    await cache.refresh('T')
    expect(names()).toEqual(['a', 'z'])
  })

  test('enforces maxTopics', async () => {
    const { cache } = cacheOf(new ManualClock(), () => undefined)
    await cache.refresh('A')
    await cache.refresh('B')
    expect(() => cache.refresh('C')).toThrow(expect.objectContaining({ code: 'CLIENT_OPTION' }))
  })
})

describe('topic routes', () => {
  test('parses the fastjson dialect of old name servers', () => {
    const text =
      '{"brokerDatas":[{"brokerAddrs":{0:"h:1",2:"h:2"},"brokerName":"a","cluster":"c"}],"queueDatas":[{"brokerName":"a","perm":6,"readQueueNums":1,"writeQueueNums":1}]}'
    expect(parseTopicRoute('T', Buffer.from(text)).brokers.get('a')?.addresses).toEqual(
      new Map([
        [0, 'h:1'],
        [2, 'h:2'],
      ]),
    )
  })

  test.each([
    [6, 2, 2],
    [4, 2, 0],
    [2, 0, 2],
    [0, 0, 0],
  ])('permission %d yields %d read queues and %d write queues', (perm, reads, writes) => {
    const route = routeOf('l:1', 2, perm)
    expect([route.readQueues.length, route.writeQueues.length]).toEqual([reads, writes])
  })

  test('keeps the queues of a leaderless group, so that sharding keys do not move', () => {
    expect(routeOf(undefined).writeQueues).toHaveLength(2)
  })

  test('limits an auto-create route to the default queue count', () => {
    expect(
      autoCreateRoute('New', routeOf('l:1', 8), 4).writeQueues.map((queue) => `${queue.topic}${queue.queueId}`),
    ).toEqual(['New0', 'New1', 'New2', 'New3'])
  })

  test.each([
    '',
    'null',
    '[]',
    '{"queueDatas":[{"brokerName":"a","perm":6,"writeQueueNums":99999999}],"brokerDatas":[{"brokerName":"a"}]}',
  ])('rejects a malformed route (%s)', (text) => {
    expect(() => parseTopicRoute('T', Buffer.from(text))).toThrow(expect.objectContaining({ code: 'CLIENT_PROTOCOL' }))
  })
})
