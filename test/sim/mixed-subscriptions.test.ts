/** Members of one group whose subscriptions differ, as during a rolling deployment. */
import { describe, expect, test } from 'vitest'
import { PullConsumer, sql } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { dlqTopic } from '../../src/message/topic-name.ts'
import { consumerGroup, KINDS, type MemberOptions, TOPIC } from './consumer-group.ts'

const only = (filter: string): MemberOptions => ({ filters: { [TOPIC]: filter } })
const tagsIn = (bodies: readonly string[]): string[] =>
  [...new Set(bodies.map((body) => body.split(' ')[0] ?? ''))].sort()
/** The sort is stable, so it keeps the order within each key. */
const byKey = (bodies: readonly string[]): string[] =>
  bodies.toSorted((a, b) => (a.split(' ')[1] ?? '').localeCompare(b.split(' ')[1] ?? ''))
const wanted = (bodies: readonly string[]): string[] => bodies.filter((body) => !body.startsWith('other'))

describe.each(KINDS)('%s', (kind) => {
  test.each([
    ['the wider member joins last', 'paid', 'paid || refunded'],
    ['the narrower member joins last', 'paid || refunded', 'paid'],
    ['the tags are disjoint', 'paid', 'refunded'],
    ['the filters are SQL', sql("TAGS = 'paid'"), sql("TAGS IN ('refunded')")],
  ])('each message arrives once, at a member that wants it, if %s', async (_, ...filters) => {
    const { join, send, expectArrived, wait, bodies } = await consumerGroup()
    const members = []
    for (const filter of filters) members.push({ filter, ...(await join(kind, { filters: { [TOPIC]: filter } })) })
    await wait(3_000)
    const sent = wanted(await send(['paid', 'refunded', 'other'], 200))
    await expectArrived(sent, 40_000)
    await wait(6_000)
    expect(bodies.toSorted()).toEqual(sent.toSorted())
    for (const { filter, bodies: own } of members) {
      expect(tagsIn(own).filter((tag) => !JSON.stringify(filter).includes(tag))).toEqual([])
    }
    if (kind.startsWith('ordered')) expect(byKey(bodies)).toEqual(byKey(sent))
  })

  test('a topic that only one member has is consumed in full', async () => {
    const { join, send, expectArrived } = await consumerGroup()
    const old = await join(kind)
    await join(kind, { filters: { [TOPIC]: '*', bills: '*' } })
    await expectArrived([...(await send(['bill'], 40, 'bills')), ...(await send(['paid'], 40))])
    expect(tagsIn(old.bodies)).not.toContain('bill')
  })

  test('a member that joins a moment later gets its part of the backlog', async () => {
    const { join, send, expectArrived, wait } = await consumerGroup()
    const sent = await send(['paid', 'refunded'], 200)
    await join(kind, only('paid'))
    await wait(1_000)
    await join(kind, only('paid || refunded'))
    await expectArrived(sent)
  })

  test.each([
    ['an election', 3],
    ['a restart of the only node', 1],
  ])('nothing is skipped after %s', async (_, nodes) => {
    const { cluster, join, send, expectArrived, wait, host, bodies } = await consumerGroup(nodes)
    await join(kind, only('paid'))
    await join(kind, { ...only('refunded'), handle: () => host.sleep(20), concurrency: 1 })
    await wait(3_000)
    const sent = await send(['paid', 'refunded'], 100)
    await wait(200)
    expect(bodies.length).toBeLessThan(sent.length)
    const leader = present(cluster.leader, 'a leader')
    cluster.kill(leader)
    await wait(nodes === 1 ? 5_000 : 100)
    cluster.boot(leader)
    await expectArrived(sent, 90_000)
  })

  test('messages wait for a member that is replaced, but not for one that has gone', async () => {
    const { join, send, expectArrived, wait } = await consumerGroup()
    const narrow = await join(kind, only('paid'))
    await wait(20_000)
    const wide = await join(kind, only('paid || refunded'))
    await wait(3_000)
    await wide.close()
    const sent = await send(['refunded', 'paid'], 20)
    await wait(7_000)
    const replacement = await join(kind, only('paid || refunded'))
    await expectArrived(sent)
    await replacement.close()
    const later = await send(['refunded', 'paid'], 20)
    await expectArrived(later.filter((body) => body.startsWith('paid')))
    expect(tagsIn(narrow.bodies)).toEqual(['paid'])
  })
})

const failingOnce: MemberOptions['handle'] = ({ reconsumeTimes }) => {
  if (reconsumeTimes === 0) throw new Error('injected handler failure')
}

describe.each(['push', 'pop'] as const)('retries of %s consumers', (kind) => {
  test('reach only a member that subscribes to their message', async () => {
    const { join, send, wait } = await consumerGroup()
    const paid = await join(kind, { ...only('paid'), handle: failingOnce })
    const refunded = await join(kind, { filters: { [TOPIC]: sql("TAGS = 'refunded'") }, handle: failingOnce })
    const bills = await join(kind, { filters: { bills: '*' }, handle: failingOnce })
    await wait(3_000)
    const sent = [...(await send(['paid', 'refunded'], 10)), ...(await send(['bill'], 10, 'bills'))]
    await wait(25_000)
    for (const [tag, { bodies }] of Object.entries({ paid, refunded, bill: bills })) {
      const own = sent.filter((body) => body.startsWith(tag))
      expect(bodies.toSorted()).toEqual([...own, ...own].sort())
    }
  })

  test('end as dead letters if no member subscribes to their message any more', async () => {
    const { join, send, expectArrived, wait, host, started, bodies, options, run } = await consumerGroup()
    const wide = await join(kind, { ...only('refunded'), handle: failingOnce })
    const sent = await send(['refunded'], 1)
    await expectArrived(sent)
    await wait(1_000)
    await wide.close()
    await join(kind, { ...only('paid'), maxReconsumeTimes: 1 })
    await wait(20_000)
    expect(bodies).toEqual(sent)
    const reader = new PullConsumer({ ...options(), clock: host.clock, group: 'readers', from: 'first' })
    await started(reader.subscribe(dlqTopic('g')))
    expect((await run(reader.poll({ timeoutMs: 5_000 }))).map(({ body }) => body.toString())).toEqual(sent)
  })
})

test('a member that commits by hand passes a queue only after its commit', async () => {
  const { join, send, expectArrived, wait, started, options, run } = await consumerGroup()
  const manual = new PullConsumer({ ...options(), group: 'g', from: 'first', autoCommit: false })
  await started(manual.subscribe(TOPIC, 'paid'))
  const other = await join('pull', only('refunded'))
  await wait(3_000)
  await send(['paid'], 8)
  const refunds = await send(['refunded'], 8)
  await wait(1_000)
  expect(await run(manual.poll())).toHaveLength(8)
  await run(manual.poll({ timeoutMs: 6_000 }))
  expect(other.bodies).toEqual([])
  await run(manual.commit())
  await expectArrived(refunds, 2_000)
})
