/** Members of one group whose subscriptions differ, as during a rolling deployment. */
import { describe, expect, test } from 'vitest'
import { BROKER } from '../../sim/node/machine.ts'
import { passHours } from '../../sim/node/passing-days.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { GroupOffsets, PullConsumer, sql } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { BENCH_TOPIC, dlqTopic } from '../../src/message/topic-name.ts'
import { consumerGroup, KINDS, type MemberOptions, TOPIC } from './consumer-group.ts'

const only = (filter: string): MemberOptions => ({ filters: { [TOPIC]: filter } })
/** A body would be compressed. */
const LARGE = { properties: { padding: 'x'.repeat(20_000) } }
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

  test.each([
    ['starts 7 s late', false, 7_000],
    ['starts a minute late', false, 60_000],
    ['is away for 15 s', true, 15_000],
  ])('a wider member that %s gets its messages once, or if ordered their dead letters', async (_, wasThere, awayMs) => {
    const { join, send, wait, bodies, deadLetters } = await consumerGroup()
    const earlier = wasThere ? await join(kind, only('paid || refunded')) : undefined
    await join(kind, only('paid'))
    await wait(3_000)
    await earlier?.close()
    const sent = wanted(await send(['paid', 'refunded', 'other'], 100))
    await wait(awayMs)
    await join(kind, only('paid || refunded'))
    await wait(30_000)
    const dead = await deadLetters()
    expect([...bodies, ...dead].sort()).toEqual(sent.toSorted())
    if (!kind.startsWith('ordered')) expect(dead).toEqual([])
    else expect(byKey(bodies)).toEqual(byKey(sent.filter((body) => bodies.includes(body))))
  })
})

/** A push group whose wider member has left, and whose other member has read past `missed`. */
async function afterAbsence(nodes = 1, count = 20) {
  const group = await consumerGroup(nodes)
  const { join, send, wait, expectArrived } = group
  const wide = await join('push', only('paid || refunded'))
  const narrow = await join('push', only('paid'))
  await wait(3_000)
  await wide.close()
  const sent = await send(['refunded', 'paid'], count)
  const [missed = [], paid = []] = ['refunded', 'paid'].map((tag) => sent.filter((body) => body.startsWith(tag)))
  await expectArrived(paid, 30_000)
  await wait(6_000)
  return { ...group, narrow, sent, missed, paid }
}

describe('what an absent filter has missed', () => {
  test('arrives after elections, one of them during its delivery', async () => {
    const { cluster, join, wait, expectArrived, missed, bodies } = await afterAbsence(3, 2_000)
    const elect = async (): Promise<void> => {
      const leader = present(cluster.leader, 'a leader')
      cluster.kill(leader)
      await wait(3_000)
      cluster.boot(leader)
    }
    await elect()
    await join('push', only('*'))
    while (!bodies.some((body) => body.startsWith('refunded'))) await wait(1)
    await elect()
    await expectArrived(missed, 60_000)
  })

  test('arrives after the whole group has restarted, the narrower member first', async () => {
    const { join, send, wait, narrow, sent, bodies } = await afterAbsence()
    await narrow.close()
    const later = await send(['refunded', 'paid'], 20)
    await join('push', only('paid'))
    await wait(400_000)
    await join('push', only('refunded || paid'))
    await wait(30_000)
    expect(bodies.toSorted()).toEqual([...sent, ...later].sort())
  })

  test('keeps its broker group from being removed, until the filter is deleted', async () => {
    const { run, host, join, wait, bodies, paid } = await afterAbsence()
    const remains = async () =>
      (await run(host.admin.drainStatus(BROKER))).remains.filter(({ name }) => name.includes('('))
    const { name, remedy = '' } = present(
      (await remains()).find((one) => one.name.startsWith(TOPIC)),
      'the filter',
    )
    expect(name).toMatch(/^orders by g \(paid \|\| refunded#/)
    const key = /usage delete groupFilters ['"](.*)['"]$/.exec(remedy)?.[1] ?? ''
    await run(host.admin.call(BROKER, 'deleteRows', { budget: 'groupFilters', keys: [key] }))
    expect((await remains()).map((one) => one.name)).not.toContain(name)
    await wait(300_000)
    await join('push', only('paid || refunded'))
    await wait(30_000)
    expect(bodies.toSorted()).toEqual(paid.toSorted())
  })

  test.each([
    ['outlasts the built-in age', 6 * 24, true],
    ['is forgotten after a week', 7 * 24 + 4, false],
  ])('%s', async (_, hours, isKept) => {
    const { cluster, host, operator, run, producer, join, wait, bodies, paid, sent } = await afterAbsence()
    for (let count = 0; count < 5; count++) await run(producer.send({ topic: BENCH_TOPIC, body: 'seal', ...LARGE }))
    await runWithTimeout(cluster, hours * 2_000, 'hours', passHours(cluster, host, hours))
    operator.deleteExpired()
    await wait(300_000)
    const stored = await run(host.admin.topicStats(TOPIC))
    expect(stored.some(({ minOffset, maxOffset }) => minOffset < maxOffset)).toBe(isKept)
    await join('push', only('paid || refunded'))
    await wait(30_000)
    expect([...new Set(bodies)].sort()).toEqual((isKept ? sent : paid).toSorted())
  })

  test('is skipped by a reset', async () => {
    const { run, connection, join, wait, bodies, paid } = await afterAbsence()
    await run(new GroupOffsets(connection).reset({ group: 'g', topic: TOPIC, to: 'last' }))
    await join('push', only('paid || refunded'))
    await wait(30_000)
    expect(bodies.toSorted()).toEqual(paid.toSorted())
  })
})

describe('on a small disk, an absent filter', () => {
  const DISK_BYTES = 3_000_000

  async function smallDisk(absent: string) {
    const group = await consumerGroup()
    const { cluster, host, run, join, send, wait, producer } = group
    for (const { disk } of cluster.machines) disk.faults.capacityBytes = DISK_BYTES
    const leaving = await join('push', only(absent))
    await join('push', only('paid'))
    await wait(11_000)
    await leaving.close()
    const missed = await send(['refunded'], 8)
    await wait(20_000)
    /** Sends as much as the disk holds, and returns the first refusal. */
    async function fill(tag: string): Promise<string | undefined> {
      for (let bytes = 0; bytes < DISK_BYTES; bytes += LARGE.properties.padding.length) {
        const sent = producer.send({ topic: TOPIC, tag, body: tag, ...LARGE })
        const refusal = await run(sent.then(() => undefined, errorMessage))
        if (refusal !== undefined) return refusal
        await wait(500)
      }
      return undefined
    }
    return { ...group, missed, fill, report: () => run(host.admin.call(BROKER, 'getRetentionReport')) }
  }

  test.each(['refunded', '*'])('%s holds what it has missed, and not what another has received', async (absent) => {
    const { fill, join, expectArrived, missed, report } = await smallDisk(absent)
    expect([await fill('paid'), await fill('paid')]).toEqual([undefined, undefined])
    expect(await report()).toMatchObject({ deleted: [] })
    await join('push', only(absent))
    await expectArrived(missed)
  })

  test('that has stopped its topic is named, with the command that forgets it', async () => {
    const { host, run, wait, fill } = await smallDisk('*')
    const refusal = (await fill('refunded')) ?? ''
    expect(refusal).toMatch(/give them up: raftmq usage delete groupFilters "orders@g@\*#\w+" --broker \S+$/)
    await run(host.admin.call(BROKER, 'deleteRows', { budget: 'groupFilters', keys: [refusal.split('"').at(-2)] }))
    await wait(2_000)
    expect(await fill('refunded')).toBeUndefined()
  })
})

test.each([
  ['long after the group has started', false, 310_000],
  ['in place of the old one', true, 10_000],
])('a new filter that comes %s gets no earlier messages', async (_, isReplacement, afterMs) => {
  const { join, send, wait, bodies } = await consumerGroup()
  const old = await join('push', only('paid'))
  await send(['refunded', 'paid'], 24)
  await wait(afterMs)
  if (isReplacement) await old.close()
  await join('push', only('refunded'))
  await wait(20_000)
  expect(tagsIn(bodies)).toEqual(['paid'])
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
