/**
 * An application on the stock Java client moves from a stock cluster to RaftMQ through a mirror. The commands are those
 * of the guide.
 */
import assert from 'node:assert/strict'
import { Admin, AdminConnection } from '../../../src/client/index.ts'
import { MirrorAdmin } from '../../../src/client/admin/migration/mirrors.ts'
import { decodeRecords } from '../../../src/message/record.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { Link } from '../../../testkit/link.ts'
import { checkout } from '../../../testkit/paths.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { commandsOf } from '../../docs/pages.ts'
import { Application } from '../support/application.ts'
import { runCommands } from '../support/guide.ts'
import { leaderAddress, startRaftmq } from '../support/raftmq.ts'
import { type Context, pause, type Scenario, until } from '../support/scenario.ts'
import { sendText } from '../support/send-text.ts'
import { type StockOptions, type StockRelease, startStock } from '../support/stock.ts'

/** Long enough to outlast the promotion. */
const PENDING = { delayLevel: 3, timerMs: 10_000 }
const INVISIBLE_MS = 20_000
/**
 * For up to 5 s after its election, a stock master discards the offsets that pops advance
 * (`PopBufferMergeService.run`).
 */
const NEW_MASTER_MS = 6_000
const TAIL_MESSAGES = 300

const pop = (address: string, topic: string, maxMsgNums: number) => {
  const times = { invisibleTime: INVISIBLE_MS, pollTime: 0, bornTime: Date.now() }
  return sendRaw(address, RequestCode.POP_MESSAGE, {
    consumerGroup: 'poppers',
    topic,
    queueId: 0,
    maxMsgNums,
    initMode: 0,
    ...times,
  })
}

async function bodiesIn(address: string, topic: string): Promise<string[]> {
  const position = {
    consumerGroup: 'TOOLS_CONSUMER',
    topic,
    queueId: 0,
    queueOffset: 0,
    maxMsgNums: 8_192,
    commitOffset: 0,
  }
  const filter = { sysFlag: 4, subscription: '*', subVersion: 0, suspendTimeoutMillis: 0 }
  return decodeRecords((await sendRaw(address, RequestCode.PULL_MESSAGE, { ...position, ...filter })).body).map(
    ({ body }) => body.toString(),
  )
}

async function moveApplication(context: Context, release: StockRelease, topology: StockOptions['topology'] & string) {
  const name = context.name('mirrored')
  const busy = `${name}-busy`
  const popped = `${name}-popped`
  const application = new Application({ name, release })
  const closing: { close(): unknown }[] = [application]
  const own = <Closeable extends { close(): unknown }>(one: Closeable): Closeable => (closing.unshift(one), one)
  try {
    const stock = own(await startStock({ release, topology }))
    const standby = own(await startRaftmq({ settings: ['transactionCheckInterval=1000', 'transactionTimeOut=1000'] }))
    const link = own(
      await Link.open(
        stock.namesrv,
        stock.members.map(({ address }) => address),
      ),
    )
    const connection = own(new AdminConnection({ namesrv: standby.namesrv }))
    const [create = '', status = '', rehearse = '', promote = ''] = commandsOf('migration.md', 'Live: mirror')
    const run = (line: string): Promise<string> =>
      runCommands(line.replace('rocketmq-namesrv:9876', link.namesrv), checkout, { NAMESRV_ADDR: standby.namesrv })
    const progress = async () => (await new MirrorAdmin(connection).list().catch(() => undefined))?.mirrors[0]?.progress
    const isCaughtUp = async (): Promise<boolean> => {
      const { lagMs, problemCount, topicCount = 0 } = (await progress()) ?? {}
      return lagMs === 0 && problemCount === 0 && topicCount >= 2
    }

    await application.createTopics((await stock.leader()).address, stock.namesrv)
    await application.start(stock.namesrv)
    await application.sendRound()
    await application.catchUp()
    await run(create)
    await Promise.all([application.sendRound(), standby.killLeader()])
    await until('the mirror', isCaughtUp, progress)
    assert.match(await run(status), /^move +broker-a .* copying /m)
    link.cut()
    await application.sendRound()
    await until('the outage', async () => (await progress())?.problems[0]?.kind === 'unreachable', progress)
    link.heal()
    if (topology === 'dledger-3') {
      await stock.killLeader()
      await until(
        'a send to the next leader',
        async () => (await sendText((await stock.leader()).address, busy, 'probe').catch(() => undefined))?.code === 0,
        () => 'none',
      )
    }
    const source = (await stock.leader()).address
    await sendText(source, busy, 'first')
    await until('the mirror', isCaughtUp, progress)
    if (release === '5.5') {
      for (const body of ['acknowledged', 'unacknowledged']) await sendText(source, popped, body)
      await pause(topology === 'dledger-3' ? NEW_MASTER_MS : 500)
      const { extFields, body } = await pop(source, popped, 2)
      assert.equal(decodeRecords(body).length, 2)
      const extraInfo = `0 ${extFields?.['popTime']} ${INVISIBLE_MS} ${extFields?.['reviveQid']} 0 broker-a 0 0`
      const queue = { consumerGroup: 'poppers', topic: popped, queueId: 0 }
      const { code, remark } = await sendRaw(source, RequestCode.ACK_MESSAGE, { ...queue, offset: 0, extraInfo })
      assert.equal(code, 0, remark ?? '')
      await until(
        'the source to commit the offset of the pop',
        async () => (await sendRaw(source, RequestCode.QUERY_CONSUMER_OFFSET, queue)).extFields?.['offset'] === '2',
        () => 'a lower one',
      )
    }
    await application.sendRound(PENDING)
    await application.stop()
    // On a slow machine, the application's delayed messages are delivered before the promotion.
    await sendText(source, busy, 'in two hours', 'DELAY\u000118\u0002')

    await run(rehearse)

    // This producer ignores routes, so only a fence that refuses sends keeps its messages from being lost.
    const acknowledged: string[] = []
    let lastMs = 0
    const sending = (async () => {
      for (let at = 0; ; at++) {
        if ((await sendText(source, busy, `tail${at}`)).code !== 0) return
        lastMs = Date.now()
        if (acknowledged.push(`tail${at}`) > TAIL_MESSAGES) await pause(5)
      }
    })()
    const report = await run(promote)
    await sending
    const promotedMs = (await new MirrorAdmin(connection).list()).mirrors[0]?.promotion?.atMs ?? 0
    context.note(`${report.split('\n')[1]?.trim()}; writes paused for ${promotedMs - lastMs} ms`)
    assert.match(report, /transferred: [1-9]\d* scheduled, [1-9]\d* in open transactions/)
    const target = await leaderAddress(standby.namesrv)
    assert.deepEqual(
      (await bodiesIn(target, busy)).filter((body) => body.startsWith('tail')),
      acknowledged,
    )
    await stock.stop()

    await until(
      'the routes',
      async () => (await new Admin(connection).route(application.topics.events)) !== undefined,
      () => 'none',
    )
    await application.start(standby.namesrv)
    await application.sendRound()
    const repeated = await application.verify()
    // A DLedger failover rewinds offsets in the source itself.
    if (topology !== 'dledger-3') assert.deepEqual(repeated, [])
    if (release === '4.9') return
    const redelivered: string[] = []
    const isRedelivered = async (): Promise<boolean> =>
      redelivered.push(...decodeRecords((await pop(target, popped, 8)).body).map(({ body }) => body.toString())) > 0
    await until('the unacknowledged message', isRedelivered, () => redelivered)
    // RocketMQ goes on reviving while it is fenced, so the message may be read both before and after that.
    assert.deepEqual([...new Set(redelivered)], ['unacknowledged'])
  } finally {
    for (const one of closing) await one.close()
  }
}

const cases = [
  ['5.5', 'master', false],
  ['4.9', 'master-slave', true],
  ['5.5', 'dledger-3', true],
  ['4.9', 'dledger-3', true],
] as const

export const mirror: readonly Scenario[] = cases.map(([release, topology, isLong]) => ({
  name: `a mirror moves a stock application from RocketMQ ${release} (${topology}) through failures`,
  skip: (target) => (target.name === 'raftmq' ? undefined : 'only applies to RaftMQ'),
  timeoutMs: 600_000,
  isLong,
  run: (context) => moveApplication(context, release, topology),
}))
