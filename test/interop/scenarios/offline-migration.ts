/** A stock application moves from RocketMQ to a Raft group with `raftmq migrate`, and back. The commands are those of the guide. */
import assert from 'node:assert/strict'
import { cpSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { stop } from '../../../testkit/java/jvm.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { type RaftmqProcess, spawnRaftmq } from '../../../testkit/raftmq-up.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { Application } from '../support/application.ts'
import { follow } from '../support/guide.ts'
import { TOLERATE_STALLS } from '../support/raftmq.ts'
import { type Context, type Scenario, until } from '../support/scenario.ts'
import { type StockOptions, type StockRelease, type StockTarget, startStock } from '../support/stock.ts'

const GET_MAX_OFFSET = 30
const GET_ROUTEINFO_BY_TOPIC = 105
const NODES = [0, 1, 2]
const CHECK_SOON = ['transactionCheckInterval=1000', 'transactionTimeOut=1000']

/** Writes the configuration of each node into a directory of its own, next to the source. */
async function prepare(root: string, stock: StockTarget): Promise<string[]> {
  const { store, configFile } = await stock.leader()
  const port = await freePorts(6)
  return NODES.map((at) => {
    const directory = join(root, `n${at}`)
    cpSync(configFile, join(directory, 'rocketmq-broker.conf'))
    symlinkSync(store, join(directory, 'rocketmq-store'))
    const lines = [
      'brokerName=broker-a',
      `namesrvAddr=${stock.namesrv}`,
      'brokerIP1=127.0.0.1',
      'bindAddress=127.0.0.1',
      `listenPort=${port + at}`,
      'vipChannel=false',
      'enableDLegerCommitLog=true',
      `dLegerPeers=${NODES.map((id) => `n${id}-127.0.0.1:${port + 3 + id}`).join(';')}`,
      `dLegerSelfId=n${at}`,
      `storePathRootDir=${join(directory, 'data')}`,
    ]
    writeFileSync(join(directory, 'broker-a.properties'), [...lines, ...CHECK_SOON, ...TOLERATE_STALLS].join('\n'))
    return directory
  })
}

async function move(context: Context, options: StockOptions & { release: StockRelease }, returns: boolean) {
  const root = temporaryDirectory('migration')
  const application = new Application({ name: context.name('shop'), release: options.release })
  const nodes: RaftmqProcess[] = []
  const stopNodes = (): Promise<unknown> => Promise.all(nodes.map(({ child }) => stop(child)))
  const stocks = [await startStock({ ...options, properties: ['transactionCheckInterval=3600000'] })]
  try {
    const [stock] = stocks
    assert.ok(stock !== undefined)
    const { namesrv } = stock
    const { topics } = application
    await application.createTopics((await stock.leader()).address, namesrv)
    await application.start(namesrv)
    await application.sendRound()
    await application.catchUp()
    await application.sendRound({ delayLevel: 4, timerMs: 30_000 })
    await application.untilOrdersConsumed()
    await application.stop()
    const directories = await prepare(root, stock)
    const [first = ''] = directories
    await assert.rejects(follow('Convert the store', first, namesrv), /is in use by process|abort exists/)
    await stock.stop()

    const report = await follow('Check the store', first, namesrv)
    assert.match(report, /^open transactions: 4$/m)
    context.note(report.match(/^pending .*/gm)?.join(', ') ?? '')
    for (const directory of directories) await follow('Convert the store', directory, namesrv)
    for (const directory of directories)
      nodes.push(spawnRaftmq(['broker', '-c', join(directory, 'broker-a.properties')]))
    const route = async (): Promise<string> =>
      (await sendRaw(namesrv, GET_ROUTEINFO_BY_TOPIC, { topic: topics.orders })).body.toString()
    const hasMaster = async (): Promise<boolean> => /[{,]"?0"?:"/.test(await route())
    await until('the route of the new group', hasMaster, () => nodes.map((node) => node.stderr()))
    await application.start(namesrv)
    await application.sendRound()
    assert.deepEqual(await application.verify(), [], 'messages were delivered again')
    assert.ok(application.sent.every(({ outcome }) => outcome !== 'unknown'))
    if (!returns) return

    // The way back: a new RocketMQ broker takes over once the lagging consumer has emptied the group.
    await application.sendRound()
    await follow('After clients have used RaftMQ', first, namesrv)
    await application.verify()
    await application.stop()
    const back = await startStock({ release: options.release, brokerName: 'broker-b', namesrv, properties: CHECK_SOON })
    stocks.unshift(back)
    await back.stop()
    cpSync(join(first, 'rocketmq-new-store'), back.members[0]?.store ?? '', { recursive: true })
    await back.start()
    await stopNodes()
    await until('the route without RaftMQ', async () => !(await route()).includes('broker-a'), route)
    await application.start(namesrv)
    await application.sendRound()
    assert.deepEqual(await application.verify(), [])
    assert.ok(application.sent.every(({ outcome }) => outcome !== 'unknown'))
    await back.stop()

    // The source is still usable. Keys 0 and 4 have each sent three messages to this queue in two rounds.
    await stock.start()
    const { extFields } = await sendRaw((await stock.leader()).address, GET_MAX_OFFSET, {
      topic: topics.orders,
      queueId: '0',
    })
    assert.equal(extFields?.['offset'], '12')
  } finally {
    await application.close()
    await stopNodes()
    for (const stock of stocks) await stock.close()
    rmSync(root, { recursive: true, force: true })
  }
}

const cases = [
  { release: '5.5', topology: 'master' },
  { release: '5.5', topology: 'dledger-3' },
  { release: '4.9', topology: 'master-slave' },
  { release: '4.9', topology: 'dledger-3' },
] as const

export const offlineMigration: readonly Scenario[] = cases.map((options, at) => {
  const returns = at === 2
  return {
    name: `raftmq migrate moves an application from RocketMQ ${options.release} (${options.topology})${returns ? ', and it can return' : ''}`,
    skip: (target) => (target.name === 'raftmq' ? undefined : 'only applies to RaftMQ'),
    timeoutMs: 300_000,
    isLong: at > 0,
    run: (context) => move(context, options, returns),
  }
})
