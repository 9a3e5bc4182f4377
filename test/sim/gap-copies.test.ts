/** Copies of a queue that has the gap of a recovery, or that belongs to a recreated topic. */
import { describe, expect, test } from 'vitest'
import { Sites, STANDBY } from '../../sim/mirror/sites.ts'
import { senderTo } from '../../sim/cluster/row-kinds.ts'
import { callAsGateway } from '../../sim/node/features/gateway-call.ts'
import { lostCommitsFeature } from '../../sim/node/lost-commits.ts'
import { addressOf, BROKER } from '../../sim/node/machine.ts'
import { GAP_STEP } from '../../src/domain/queue-gaps.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { decodeRecords } from '../../src/message/record.ts'
import { MQTT_TOPIC } from '../../src/message/topic-name.ts'
import { from, gappedGroup, NEW, numbered, OLD, topic } from './gapped-group.ts'
import { type Header, sendHeader } from './scripted-requests.ts'
import { topic as staticTopic, twoGroups } from './two-groups.ts'

const LOST = numbered('lost', 3)
/** Longer than a pass of the mirror, even after the source has failed. */
const PASS_MS = 6_000

async function mirrored(attributes: Record<string, string> = {}) {
  const group = await gappedGroup({ reservedHours: 0 })
  const { cluster, host, run, wait } = group
  const sites = new Sites(cluster, host, 1)
  await sites.standbyNamesrv.start()
  const machines = cluster.machinesOf(STANDBY)
  const standby = () => present(cluster.leaderOf(STANDBY), 'a leader')
  for (const machine of machines) cluster.boot(machine)
  await group.define(attributes)
  return {
    ...group,
    sites,
    standby,
    start: () => run(sites.createMirror('out', [topic])).then(() => wait(PASS_MS)),
    copy: () => wait(PASS_MS).then(() => group.read(0, {}, standby())),
    progress: async () => (await run(sites.stateOf('out'))).progress,
    async whileDown(this: void, work: () => Promise<unknown>): Promise<void> {
      await wait(2_000)
      for (const machine of machines) cluster.kill(machine)
      await work()
      for (const machine of machines) cluster.boot(machine)
      await wait(PASS_MS)
    },
  }
}

describe('a mirror', () => {
  test.each([
    ['an ordinary', {}, {}],
    ['a compacted', { 'cleanup.policy': 'COMPACTION' }, {}],
    ['a lite', { 'message.type': 'LITE' }, { __LITE_TOPIC: 'key' }],
  ])('copies the gaps of %s topic, before and after its start', async (_kind, attributes, properties) => {
    const { put, recover, start, copy, progress, standby, ask } = await mirrored(attributes)
    await put(OLD, properties)
    await recover()
    const first = await put(['first'], properties)
    await start()
    await recover()
    const second = await put(NEW, properties)
    expect(await copy()).toEqual([...from(0, OLD), [first, 'first'], ...from(second, NEW)])
    expect(await progress()).toMatchObject({ lagMessages: 0, problems: [] })
    // The copy needs no pages.
    expect(await ask('getTopicStorage', { topics: [topic] }, standby())).toMatchObject([
      { messages: 11, olderBytes: 0 },
    ])
  })

  test('keeps the messages that its source has lost, and continues', async () => {
    const { put, recover, start, copy, progress, wait, sites, run, standby, read } = await mirrored()
    await put(OLD)
    await start()
    await recover(() => put(LOST).then(() => wait(1_500)))
    expect(await read()).toEqual(from(0, OLD))
    expect(await copy()).toEqual(from(0, [...OLD, ...LOST]))
    expect(await progress()).toMatchObject({ lagMessages: 0, problems: [] })
    const base = await put(NEW)
    expect(await copy()).toEqual([...from(0, [...OLD, ...LOST]), ...from(base, NEW)])
    await run(sites.promote('out', {}))
    expect(await put(['next'], {}, standby())).toBeGreaterThanOrEqual(base + NEW.length)
  })

  test('skips the offsets that it has not copied if it is promoted by force, and fails back without a resync', async () => {
    const { cluster, put, start, whileDown, wait, standby, read, ask, leader } = await mirrored()
    await put(OLD)
    await start()
    const source = leader()
    await whileDown(() => put(LOST).then(() => cluster.kill(source)))
    await ask('promoteMirror', { name: 'out', force: true }, standby())
    await wait(2 * PASS_MS)
    const base = await put(NEW, {}, standby())
    const position = OLD.length + LOST.length
    expect(await read(position, { consumerGroup: 'external' }, standby())).toEqual(from(base, NEW))

    cluster.boot(source)
    await wait(PASS_MS)
    const access = { source: { namesrvs: ['10.0.1.9:9876'] }, sourceBroker: BROKER, otherBrokers: [] }
    await ask('setMirror', { name: 'back', ...access, topics: [topic], adopts: true })
    await wait(PASS_MS)
    expect(await read()).toEqual([...from(0, [...OLD, ...LOST]), ...from(base, NEW)])
  })

  test('stops a compacted queue that has keys which its source has lost', async () => {
    const { put, recover, start, progress, wait } = await mirrored({ 'cleanup.policy': 'COMPACTION' })
    await put(OLD)
    await start()
    await recover(() => put(LOST).then(() => wait(1_500)))
    await put(NEW)
    await wait(PASS_MS)
    expect(await progress()).toMatchObject({ problems: [{ kind: 'truncated' }] })
  })

  test.each([
    { unread: [], problems: [], lagMessages: 0 },
    {
      unread: ['unread'],
      problems: [{ kind: 'expired', message: expect.stringContaining('the 1 messages') }],
      lagMessages: 7,
    },
  ])('tells a gap from the expired messages before it: $unread', async ({ unread, ...expected }) => {
    const { put, recover, start, progress, whileDown, ask } = await mirrored()
    await put(OLD)
    await start()
    await whileDown(async () => {
      await put(unread)
      await ask('purgeTopic', { topic })
      await recover()
      await put(NEW)
    })
    expect(await progress()).toMatchObject(expected)
  })

  test('stops at a recreated topic, which continues at the end of the copy', async () => {
    const { put, start, copy, progress, whileDown, run, host, define, ask, standby } = await mirrored()
    await put(OLD)
    await start()
    await whileDown(async () => {
      await run(host.admin.deleteTopic(topic))
      await define()
      await put(NEW)
    })
    expect(await progress()).toMatchObject({ lagMessages: NEW.length, problems: [{ kind: 'recreated' }] })
    expect(await ask('resyncMirror', { name: 'out' }, standby())).toEqual({ queues: 1, messages: OLD.length })
    expect(await copy()).toEqual(from(OLD.length, NEW))
  })

  test('begins with a recreated topic that has no messages yet', async () => {
    const { put, start, copy, progress, run, host, define } = await mirrored()
    await put(OLD)
    await run(host.admin.deleteTopic(topic))
    await define()
    await start()
    await put(NEW)
    expect(await copy()).toEqual(from(OLD.length, NEW))
    expect(await progress()).toMatchObject({ problems: [] })
  })
})

describe.each([{ before: NEW }, { before: [] }])('after a recovery and $before.length messages', ({ before }) => {
  /** A position among lost messages. */
  const queueOffset = OLD.length + LOST.length

  async function recoveringGroups() {
    const groups = await twoGroups(undefined, [lostCommitsFeature])
    const { cluster, host, run, home } = groups
    await run(host.admin.updateConfig(home, { flushDiskType: 'ASYNC_FLUSH' }))
    async function recover(): Promise<void> {
      await cluster.run(cluster.scheduler.nowMs + 2_000)
      cluster.hasBattery = () => false
      for (const machine of cluster.machinesOf(home)) cluster.powerLoss(machine, true)
      for (const machine of cluster.machinesOf(home)) cluster.boot(machine)
    }
    const request = (group: string, code: number, header: Header, body = '') =>
      groups.retry(() =>
        senderTo(host.invoke, addressOf(groups.leaderOf(group)))({ code, header, body: Buffer.from(body) }),
      )
    return {
      ...groups,
      recover,
      async put(this: void, name: string, bodies: readonly string[], group = home): Promise<void> {
        for (const body of bodies) await request(group, RequestCode.SEND_MESSAGE, sendHeader(name), body)
      },
      async pull(this: void, name: string) {
        const filter = { sysFlag: 4, subscription: '*', subVersion: 0, commitOffset: 0, suspendTimeoutMillis: 0 }
        const header = { consumerGroup: 'G', topic: name, queueId: 0, queueOffset, maxMsgNums: 32, ...filter }
        const messages = decodeRecords(await request(groups.other, RequestCode.PULL_MESSAGE, header))
        return messages.map((one) => [one.queueOffset % GAP_STEP, String(one.body)])
      },
    }
  }

  test('a static queue continues after its gap in the group that it moves to', async () => {
    const { host, operator, run, retry, other, put, pull, recover } = await recoveringGroups()
    await put(staticTopic, OLD)
    await recover()
    await put(staticTopic, before)
    await retry(() => host.admin.moveQueue(staticTopic, 0, other))
    await run(operator.waitForMoves())
    await put(staticTopic, NEW.slice(before.length))
    expect(await pull(staticTopic)).toEqual(from(0, NEW))
  })

  test('so does the topic MQTT', async () => {
    const { cluster, host, retry, leaderOf, home, other, put, pull, recover } = await recoveringGroups()
    await retry(() => callAsGateway(host, leaderOf(home), 'mqttPoll', { gateway: 'sim', waitMs: 0 }))
    await put(MQTT_TOPIC, OLD)
    await recover()
    await put(MQTT_TOPIC, before)
    await retry(() => host.admin.call(home, 'place', { name: 'mqtt', brokerName: other }))
    await cluster.run(cluster.scheduler.nowMs + 10_000)
    await put(MQTT_TOPIC, NEW.slice(before.length), other)
    expect(await pull(MQTT_TOPIC)).toEqual(from(0, NEW))
  })

  test('a drain counts the unread messages', async () => {
    const { host, run, retry, home, put, recover } = await recoveringGroups()
    await run(host.admin.createTopic({ topic, queues: 1 }))
    await put(topic, OLD)
    await recover()
    await put(topic, before)
    const unread = { name: `${topic} (no consumer group)`, count: OLD.length + before.length }
    const report = await retry(() => host.admin.call(home, 'describeDrain'))
    expect(report).toMatchObject({ remains: expect.arrayContaining([expect.objectContaining(unread)]) })
  })
})
