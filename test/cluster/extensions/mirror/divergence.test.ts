/** A copy whose messages have expired can no longer show that its source has changed. */
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { QueueHistory } from '../../../../src/broker/extensions/mirror/queue-history.ts'
import { mirrorCommands } from '../../../../src/broker/extensions/mirror/tables.ts'
import { Recoveries } from '../../../../src/broker/messaging/consume/recoveries.ts'
import { RemotingSource } from '../../../../src/gateway/mirror/remoting-source.ts'
import { present } from '../../../../src/lib/assert.ts'
import { until } from '../../../support/until.ts'
import { bodiesOf, createTopic, kindsOf, linkTo, numbered, poll, type Site, site } from './sites.ts'

// As in RocketMQ, a recreated topic starts at 0, so only its messages tell it from the deleted one.
beforeEach(() => {
  const spy = vi.spyOn(Recoveries.prototype, 'nextOffset').mockImplementation((_topic, end) => end)
  return () => spy.mockRestore()
})

async function restart({ cluster, admin }: Site): Promise<void> {
  const node = present(cluster.nodes[0], 'a node')
  cluster.kill(node)
  await cluster.restart(node)
  await until('the route', () => admin.route('orders'))
}

async function recreate(source: Site, bodies: readonly string[]): Promise<void> {
  await source.admin.deleteTopic('orders')
  await createTopic(source, 'orders')
  await source.send('orders', bodies)
}

/** Five messages of `orders` have been copied, and have expired in the copy. */
async function expiredCopy() {
  const source = await site()
  const standby = await site()
  const link = await linkTo(source)
  for (const topic of ['orders', 'orders2']) await createTopic(source, topic)
  await source.send('orders', numbered('old', 5))
  await standby.succeed(`mirror create dr --from ${link.namesrv} -t orders*`)
  await poll(() => bodiesOf(standby, 'orders')).toHaveLength(5)
  // The second offset arrives after a whole pass, which saves what the mirror knows.
  for (const offset of [1, 2]) {
    await source.commit('orders', 'G', offset)
    await poll(() => standby.offsetOf('orders', 'G')).toBe(offset)
  }
  await standby.succeed('topic purge orders --queue 0 --to-offset 5 --yes')
  return { source, standby, link }
}

async function expectResyncNeeded(standby: Site): Promise<void> {
  await poll(async () => (await standby.run('mirror promote dr --dry-run')).error).toContain('a different queue')
  await standby.mirrors.promote('dr', false)
  await poll(async () => (await standby.mirrors.list()).mirrors[0]).toMatchObject({
    phase: 'copying',
    promotion: { obstacles: [expect.stringContaining('queue 0 of topic orders has stopped')] },
    progress: { lagMessages: 8 },
  })
  await standby.succeed('mirror resync dr --yes')
  await restart(standby)
  await poll(() => bodiesOf(standby, 'orders')).toEqual(numbered('new', 8))
  await standby.succeed('mirror promote dr --yes')
}

test('a stop outlasts the growth of the source, and a restart of each side', async () => {
  const { source, standby, link } = await expiredCopy()
  await recreate(source, [])
  await poll(async () => (await standby.run('mirror promote dr --dry-run')).error).toContain('a different queue')
  link.cut()
  await source.send('orders', numbered('new', 8))
  await restart(source)
  await restart(standby)
  expect(await kindsOf(standby)).toContain('recreated')
  link.heal()
  await expectResyncNeeded(standby)
})

test('a new leader notices a topic that was recreated while the link was down', async () => {
  const { source, standby, link } = await expiredCopy()
  link.cut()
  await recreate(source, numbered('new', 8))
  await restart(standby)
  link.heal()
  await expectResyncNeeded(standby)
})

test('a new leader does not trust an empty copy about which its predecessor has saved nothing', async () => {
  const { change } = mirrorCommands
  const spies = [
    vi.spyOn(QueueHistory.prototype, 'save').mockResolvedValue(),
    vi
      .spyOn(mirrorCommands, 'change')
      .mockImplementation((id, from, { progress: _progress, ...rest }) => change(id, from, rest)),
  ]
  const restore = (): void => spies.forEach((spy) => spy.mockRestore())
  onTestFinished(restore)
  const { source, standby, link } = await expiredCopy()
  link.cut()
  await recreate(source, numbered('new', 8))
  await restart(standby)
  restore()
  link.heal()
  await expectResyncNeeded(standby)
})

test('a new leader continues an expired copy of the same queue', async () => {
  const { source, standby } = await expiredCopy()
  await restart(standby)
  await source.send('orders', ['later'])
  await poll(() => bodiesOf(standby, 'orders', 5)).toEqual(['later'])
  await standby.succeed('mirror promote dr --accept retention --yes')
})

test('a gap stays reported when the source has been recreated since', async () => {
  const { source, standby, link } = await expiredCopy()
  link.cut()
  await source.send('orders', numbered('unread', 3))
  await source.succeed('topic purge orders --queue 0 --to-offset 7 --yes')
  link.heal()
  await poll(() => kindsOf(standby)).toEqual(['expired'])
  await recreate(source, numbered('new', 8))
  await expectResyncNeeded(standby)
})

test('a deleted topic stays stopped when it returns with messages that cannot be compared', async () => {
  const { source, standby, link } = await expiredCopy()
  await source.admin.deleteTopic('orders')
  await poll(() => kindsOf(standby)).toEqual(['deleted'])
  link.cut()
  await createTopic(source, 'orders')
  await source.send('orders', numbered('new', 8))
  await source.succeed('topic purge orders --queue 0 --to-offset 5 --yes')
  await restart(standby)
  link.heal()
  await poll(() => kindsOf(standby)).toEqual(['recreated'])
})

test('a recreated compacted topic is noticed although the compared message is compacted away', async () => {
  const source = await site()
  const standby = await site()
  const link = await linkTo(source)
  async function fill(keys: string): Promise<void> {
    await createTopic(source, 'orders', { cleanupPolicy: 'COMPACTION' })
    for (const key of keys.split('')) await source.producer.send({ topic: 'orders', keys: [key], body: key })
  }
  await fill('abc')
  await standby.succeed(`mirror create dr --from ${link.namesrv} -t orders`)
  await poll(() => bodiesOf(standby, 'orders')).toHaveLength(3)
  link.cut()
  await source.admin.deleteTopic('orders')
  await fill('xyzz')
  await poll(() => source.run('topic compact orders').then(() => bodiesOf(source, 'orders'))).toEqual(['x', 'y', 'z'])
  link.heal()
  await poll(() => kindsOf(standby)).toEqual(['recreated'])
  await standby.succeed('mirror resync dr --yes')
  await poll(() => bodiesOf(standby, 'orders')).toEqual(['x', 'y', 'z'])
})

test('a resync keeps the copy if the source has the same messages again', async () => {
  const source = await site()
  const standby = await site()
  await createTopic(source, 'orders')
  await source.send('orders', numbered('old', 5))
  await standby.succeed(`mirror create dr --from ${source.namesrv} -t orders`)
  await poll(() => bodiesOf(standby, 'orders')).toHaveLength(5)
  const spies = [
    vi.spyOn(RemotingSource.prototype, 'end').mockResolvedValue(0),
    vi.spyOn(RemotingSource.prototype, 'read').mockResolvedValue({ min: 0, max: 0, next: 0, messages: [] }),
  ]
  const restore = (): void => spies.forEach((spy) => spy.mockRestore())
  onTestFinished(restore)
  await poll(async () => (await standby.run('mirror promote dr --dry-run')).error).toContain('has stopped')
  restore()
  await source.send('orders', ['later'])
  expect((await standby.run('mirror promote dr --dry-run')).error).toContain('has stopped')
  expect((await standby.succeed('mirror resync dr --yes')).notes).toContain('discarded 0 messages in 1 queue')
  await poll(() => bodiesOf(standby, 'orders')).toEqual([...numbered('old', 5), 'later'])
})

test('an adopted queue whose messages have expired is copied from the start', async () => {
  const source = await site()
  const standby = await site()
  for (const one of [source, standby]) await createTopic(one, 'orders')
  await source.send('orders', numbered('theirs', 8))
  await standby.send('orders', numbered('ours', 5))
  await standby.succeed('topic purge orders --queue 0 --to-offset 5 --yes')
  await standby.succeed(`mirror create dr --from ${source.namesrv} -t orders --adopt`)
  await poll(() => bodiesOf(standby, 'orders')).toEqual(numbered('theirs', 8))
})

test('a forced promotion counts every message of the recreated queue as left behind', async () => {
  const { source, standby } = await expiredCopy()
  await recreate(source, numbered('new', 8))
  await poll(async () => (await standby.run('mirror promote dr --dry-run')).error).toContain('a different queue')
  expect((await standby.succeed('mirror promote dr --force --yes')).out).toContain('queues of the source: 8 messages')
})

test('a forced promotion leaves a gap only in the topics of which the source has more', async () => {
  const { source, standby } = await expiredCopy()
  await recreate(source, numbered('new', 8))
  await source.commit('orders2', 'H', 0)
  await poll(async () => (await standby.run('mirror promote dr --dry-run')).error).toContain('a different queue')
  const raise = vi.spyOn(Recoveries.prototype, 'raise')
  onTestFinished(() => raise.mockRestore())
  const { notes } = await standby.succeed('mirror promote dr --force --yes')
  expect(raise.mock.calls.map(([topic]) => topic)).toEqual(['orders'])
  expect(notes).toMatch(/^the queues of orders in broker-a continue after a gap .* cross it: G$/m)
})

test('a new leader continues the wait of a promotion for its source', async () => {
  const { standby, link } = await expiredCopy()
  const { change } = mirrorCommands
  // Each failure is recorded as if it had lasted for the whole wait.
  const changes = vi
    .spyOn(mirrorCommands, 'change')
    .mockImplementation((id, from, fields) => change(id, from, 'failedMs' in fields ? { failedMs: 30_000 } : fields))
  onTestFinished(() => changes.mockRestore())
  const failures = (): number => changes.mock.calls.filter(([, , fields]) => 'failedMs' in fields).length
  link.cut()
  await standby.mirrors.promote('dr', false)
  await until('a failure is committed', () => failures() > 1)
  const before = failures()
  await restart(standby)
  await poll(async () => (await standby.mirrors.list()).mirrors[0]?.phase).toBe('copying')
  expect(failures()).toBe(before)
})
