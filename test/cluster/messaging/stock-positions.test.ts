/** What Java's pull consumers and admin client are told about queues with gaps. */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { register as statusCommand } from '../../../src/cli/commands/cluster/status.ts'
import { leaderAddress } from '../../../src/client/admin/base/connection.ts'
import { Admin, AdminConnection, GroupOffsets, Producer, PullConsumer } from '../../../src/client/index.ts'
import { LanguageCode, Version } from '../../../src/domain/client-versions.ts'
import { present } from '../../../src/lib/assert.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { decodeRecords } from '../../../src/message/record.ts'
import { TOOLS_GROUP } from '../../../src/message/topic-name.ts'
import { ConsumeStats } from '../../../src/remoting/bodies/queue.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { EmptyHeader } from '../../../src/remoting/header.ts'
import { route, Router } from '../../../src/remoting/route.ts'
import { takeBackup } from '../../../src/tools/backup/take-backup.ts'
import { startCluster } from '../../support/cluster.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { runWith } from '../../support/terminal.ts'
import { PATIENT_SENDS } from '../../support/tolerate-stalls.ts'
import { until } from '../../support/until.ts'
import { alone, newGroup, restore, startNode } from '../support/restored-groups.ts'

const PULL = { maxMsgNums: 32, sysFlag: 4, commitOffset: 0, suspendTimeoutMillis: 0, subscription: '*', subVersion: 0 }
const named = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${prefix}${at}`)
const queueOf = (topic: string) => ({ topic, brokerName: 'broker-a', queueId: 0 })

async function siteAt(namesrv: string) {
  const connection = opened(new AdminConnection({ namesrv }))
  const admin = new Admin(connection)
  const producer = opened(new Producer({ namesrv, ...PATIENT_SENDS }))
  await producer.start()
  const address = leaderAddress(await connection.brokerOf('broker-a'))
  /** A pull consumer of `group`, or without one an admin client. A silent one does not say which group it runs. */
  function java(group?: string, { isSilent = false } = {}) {
    const runningInfo = route({
      code: RequestCode.GET_CONSUMER_RUNNING_INFO,
      request: EmptyHeader,
      handle(_header, call) {
        const code = call.fields.get('consumerGroup') === group ? ResponseCode.SUCCESS : ResponseCode.SYSTEM_ERROR
        if (!isSilent) call.respond({ code })
        return undefined
      },
    })
    const router = new Router({ routes: [runningInfo], log: silentLog })
    const client = opened(new RemotingClient({ clock: systemClock, log: silentLog, router }))
    const invoke = (code: number, topic: string | undefined, fields: object = {}) => {
      const header = { topic, queueId: 0, consumerGroup: group, ReqT: group && '0', ...fields }
      return client.invoke(address, { code, header, language: LanguageCode.JAVA, version: Version.V5_3_3 }, 60_000)
    }
    const offset = async (...args: Parameters<typeof invoke>) => Number((await invoke(...args)).fields.get('offset'))
    return {
      invoke,
      offset,
      bounds: async (topic: string) =>
        [await offset(RequestCode.GET_MIN_OFFSET, topic), await offset(RequestCode.GET_MAX_OFFSET, topic)] as const,
      async pull(topic: string, queueOffset: number, fields = {}) {
        const response = await invoke(RequestCode.PULL_MESSAGE, topic, { ...PULL, queueOffset, ...fields })
        const messages = decodeRecords(response.body).map((one) => [one.queueOffset, String(one.body)])
        return { messages, next: Number(response.fields.get('nextBeginOffset')) }
      },
      progress: async (consumerGroup: string, topic?: string) =>
        ConsumeStats.decode((await invoke(RequestCode.GET_CONSUME_STATS, topic, { consumerGroup })).body)
          .offsetTable[0]?.[1],
    }
  }
  return {
    admin,
    connection,
    java,
    create: (topic: string) => admin.createTopic({ topic, queues: 1 }),
    /** Resolves with the queue offset of the first. */
    async send(this: void, topic: string, bodies: readonly string[]): Promise<number> {
      let end = 0
      for (const body of bodies) end = (await producer.send({ topic, body })).queueOffset + 1
      await until('the messages are applied', async () => (await admin.topicStats(topic))[0]?.maxOffset === end)
      return end - bodies.length
    },
  }
}

async function restored({ connection }: Awaited<ReturnType<typeof siteAt>>) {
  const path = join(temporaryDirectory(), 'backup')
  await takeBackup({ connection, group: await connection.brokerOf('broker-a'), path })
  const { namesrv, nodes } = await newGroup({})
  const node = alone(present(nodes[0], 'a node'))
  const { notes } = await restore(path, node)
  const broker = await startNode(node)
  await until('the restored node leads', () => broker.status.isReady)
  await until('its route', () => opened(new Admin({ namesrv })).route('T'))
  return { ...(await siteAt(namesrv)), namesrv, notes }
}

const OLD = named('old', 10)
const NEW = named('new', 5)
const from = (first: number, bodies: readonly string[]) => bodies.map((body, at) => [first + at, body])

async function afterRestore() {
  const old = await siteAt(opened(await startCluster({ nodes: 1 })).namesrv)
  for (const topic of ['T', 'empty']) await old.create(topic)
  await old.send('T', OLD)
  for (const group of ['G', 'deleted', 'unused']) await old.admin.createGroup(group)
  for (const group of ['G', 'deleted']) {
    await new GroupOffsets(old.connection).commit(group, { queue: queueOf('T'), queueOffset: 4 })
  }
  await old.admin.deleteGroup('deleted')
  return restored(old)
}

test('a tool sees a dense queue across two gaps, and a restore names the groups that have to cross', async () => {
  const first = await afterRestore()
  expect(first.notes).toMatch(/after a gap .*consumer groups that have to cross it: G$/m)
  const base = await first.send('T', NEW)
  for (const group of [TOOLS_GROUP, 'studio-pool-pull-consumer']) {
    const tool = first.java(group)
    expect(await tool.bounds('T')).toEqual([base - 10, base + 5])
    expect(await tool.offset(RequestCode.SEARCH_OFFSET_BY_TIMESTAMP, 'T', { timestamp: 0 })).toBe(base - 10)
  }
  const tool = first.java(TOOLS_GROUP)
  expect(await tool.pull('T', base - 10)).toEqual({ messages: from(base - 10, [...OLD, ...NEW]), next: base + 5 })
  expect(await tool.pull('T', base - 3, { maxMsgNums: 3 })).toEqual({
    messages: from(base - 3, OLD.slice(7)),
    next: base,
  })
  expect((await tool.pull('T', base - 1, { maxMsgBytes: 1 })).messages).toEqual([[base - 1, 'old9']])
  expect((await tool.pull('T', 8)).messages).toEqual(from(8, OLD.slice(8)))

  const second = await restored(first)
  const next = await second.send('T', ['last'])
  const later = second.java(TOOLS_GROUP)
  expect((await later.pull('T', next - 15)).messages).toEqual(from(next - 15, [...OLD, ...NEW, 'last']))
  expect((await later.pull('T', base - 10)).messages).toEqual(from(base - 10, [...OLD, ...NEW]))
})

test('the bounds that an application is told include every position that it may have saved', async () => {
  const { java, send, create, admin } = await afterRestore()
  const application = java('flink')
  const [, base] = await application.bounds('T')
  expect([await send('T', NEW), await send('empty', NEW)]).toEqual([base, base])
  await admin.deleteTopic('empty')
  await create('empty')
  expect(await application.bounds('empty')).toEqual([0, base + 5])
  await send('empty', NEW)
  expect(await application.bounds('empty')).toEqual([0, base + 10])
  expect((await application.pull('empty', 3)).messages).toEqual(from(base + 5, NEW))
  expect(await java().bounds('empty')).toEqual([base + 5, base + 10])
  for (const client of [application, java(), java(TOOLS_GROUP, { isSilent: true })]) {
    expect(await client.bounds('T')).toEqual([0, base + 5])
  }
})

test("the exporter's lag leaves out a gap, and the offset that it is told can be given to a group", async () => {
  const { java, send } = await afterRestore()
  const base = await send('T', NEW)
  const admin = java()
  expect(await admin.progress('G', 'T')).toMatchObject({ consumerOffset: base - 6, brokerOffset: base + 5 })
  // The tools that name no topic compare this offset with that of a message.
  expect(await admin.progress('G')).toMatchObject({ consumerOffset: 4, brokerOffset: 15 })
  const consumer = java('unused')
  const committed = () => consumer.offset(RequestCode.QUERY_CONSUMER_OFFSET, 'T')
  await consumer.invoke(RequestCode.UPDATE_CONSUMER_OFFSET, 'T', { commitOffset: base - 6 })
  expect(await committed()).toBe(4)
  await consumer.pull('T', base - 5, { sysFlag: 5, commitOffset: base - 5 })
  expect(await committed()).toBe(5)
  const reset = { group: 'unused', timestamp: 0, isForce: true, offset: base - 8 }
  await admin.invoke(RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, 'T', reset)
  expect(await committed()).toBe(2)
})

test('a consumer in another language that is given an alias skips nothing', async () => {
  const { namesrv, send } = await afterRestore()
  const base = await send('T', NEW)
  const consumer = opened(new PullConsumer({ namesrv, group: 'unused' })).assign([queueOf('T')])
  await consumer.start()
  await consumer.seek(queueOf('T'), base - 2)
  const bodies: string[] = []
  for await (const { body } of consumer) if (bodies.push(String(body)) > 0 && String(body) === NEW.at(-1)) break
  expect(bodies).toEqual([...OLD.slice(8), ...NEW])
})

test('after a restore, the status names a queue whose lost messages were consumed', async () => {
  const { namesrv, java, send } = await afterRestore()
  const status = async () => (await runWith([statusCommand])(['status', '-n', namesrv])).out
  const base = await send('T', NEW)
  for (const position of [10, base - 2, base, base + 5]) await java('G').pull('T', position)
  expect(await status()).not.toContain('lost after delivery')
  await java('G').pull('T', 14)
  expect(await status()).toContain('lost after delivery, by queue offset: T/0 10–13')
})
