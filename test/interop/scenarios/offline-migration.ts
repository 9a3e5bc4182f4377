/**
 * A stock application moves from RocketMQ to a Raft group with `raftmq migrate`, and back. The commands are those of
 * the guide.
 */
import assert from 'node:assert/strict'
import { existsSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { stop } from '../../../testkit/java/jvm.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { type RaftmqProcess, spawnRaftmq } from '../../../testkit/raftmq-up.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { blocksOf } from '../../docs/pages.ts'
import { Application } from '../support/application.ts'
import { follow, runCommands } from '../support/guide.ts'
import { type Context, type Scenario, until } from '../support/scenario.ts'
import { type StockOptions, type StockTarget, startStock } from '../support/stock.ts'
import { TOLERATE_STALLS_LINES } from '../../support/tolerate-stalls.ts'
import { copyTree } from '../../../testkit/copy-tree.ts'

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
    copyTree(configFile, join(directory, 'rocketmq-broker.conf'))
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
    writeFileSync(
      join(directory, 'broker-a.properties'),
      [...lines, ...CHECK_SOON, ...TOLERATE_STALLS_LINES].join('\n'),
    )
    return directory
  })
}

interface Case extends Required<Pick<StockOptions, 'release' | 'topology'>> {
  /** A setting that moves state into RocksDB, and the findings that it must cause. */
  readonly rocksDb?: { readonly setting: string; readonly findings: readonly string[] }
  readonly returns?: boolean
}

/**
 * A migration must name what is in RocksDB, and write nothing until all of that is accepted. Returns the flag that
 * accepts it.
 */
async function expectRefusal(findings: readonly string[], directory: string, namesrv: string): Promise<string> {
  await assert.rejects(follow('Convert the store', directory, namesrv), new RegExp(`--accept ${findings.join()}$`, 'm'))
  assert.ok(!existsSync(join(directory, 'data')), 'a refused migration wrote to its destination')
  return `--accept ${findings.join()}`
}

async function move(context: Context, { rocksDb, returns = false, ...options }: Case) {
  const root = temporaryDirectory('migration')
  const application = new Application({ name: context.name('shop'), release: options.release })
  const nodes: RaftmqProcess[] = []
  const stopNodes = (): Promise<unknown> => Promise.all(nodes.map(({ child }) => stop(child)))
  const properties = ['transactionCheckInterval=3600000', ...(rocksDb === undefined ? [] : [rocksDb.setting])]
  const stocks = [await startStock({ ...options, properties })]
  try {
    const [stock] = stocks
    assert.ok(stock !== undefined)
    const { namesrv } = stock
    const { topics } = application
    await application.createTopics((await stock.leader()).address, namesrv)
    await application.start(namesrv)
    await application.sendRound()
    await application.catchUp()
    await application.sendRound({ delayLevel: 5, timerMs: 60_000 })
    await application.untilOrdersConsumed()
    await application.stop()
    const directories = await prepare(root, stock)
    const [first = ''] = directories
    await assert.rejects(follow('Convert the store', first, namesrv), /is in use by process|abort exists/)
    if (rocksDb !== undefined) await follow('Metadata in RocksDB', first, namesrv)
    await stock.stop()

    const accepted = rocksDb === undefined ? '' : await expectRefusal(rocksDb.findings, first, namesrv)
    const migrate = (heading: string, directory: string): Promise<string> =>
      runCommands(`${blocksOf('migration.md', heading).join('').trim()} ${accepted}`, directory, {})
    const report = await migrate('Check the store', first)
    assert.match(report, /^open transactions: 4$/m)
    context.note(report.match(/^pending .*/gm)?.join(', ') ?? '')
    for (const directory of directories) await migrate('Convert the store', directory)
    for (const directory of directories) {
      nodes.push(spawnRaftmq(['broker', '-c', join(directory, 'broker-a.properties')]))
    }
    const route = async (): Promise<string> =>
      (await sendRaw(namesrv, GET_ROUTEINFO_BY_TOPIC, { topic: topics.orders })).body.toString()
    const hasMaster = async (): Promise<boolean> => /[{,]"?0"?:"/.test(await route())
    await until('the route of the new group', hasMaster, () => nodes.map((node) => node.stderr()))
    await application.start(namesrv)
    await application.sendRound()
    assert.deepEqual(await application.verify(), [], 'messages were delivered again')
    assert.deepEqual(
      application.sent.filter(({ outcome }) => outcome === 'unknown'),
      [],
    )
    if (!returns) return

    // The way back: a new RocketMQ broker takes over once the lagging consumer has emptied the group.
    await application.sendRound()
    await follow('After clients have used RaftMQ', first, namesrv)
    await application.verify()
    await application.stop()
    const back = await startStock({ release: options.release, brokerName: 'broker-b', namesrv, properties: CHECK_SOON })
    stocks.unshift(back)
    await back.stop()
    copyTree(join(first, 'rocketmq-new-store'), back.members[0]?.store ?? '')
    await back.start()
    await stopNodes()
    await until('the route without RaftMQ', async () => !(await route()).includes('broker-a'), route)
    await application.start(namesrv)
    await application.sendRound()
    assert.deepEqual(await application.verify(), [])
    assert.deepEqual(
      application.sent.filter(({ outcome }) => outcome === 'unknown'),
      [],
    )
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

const cases: readonly Case[] = [
  { release: '5.5', topology: 'master' },
  { release: '5.5', topology: 'master-slave' },
  { release: '5.5', topology: 'sync-master-slave' },
  { release: '5.5', topology: 'dledger-3' },
  { release: '5.5', topology: 'controller' },
  { release: '4.9', topology: 'master' },
  { release: '4.9', topology: 'master-slave', returns: true },
  { release: '4.9', topology: 'sync-master-slave' },
  { release: '4.9', topology: 'dledger-3' },
  {
    release: '5.5',
    topology: 'master',
    rocksDb: { setting: 'storeType=defaultRocksDB', findings: ['rocksdb-metadata', 'consume-queues'] },
  },
  {
    release: '5.5',
    topology: 'master',
    rocksDb: { setting: 'configManagerVersion=v2', findings: ['rocksdb-metadata'] },
  },
]

export const offlineMigration: readonly Scenario[] = cases.map((one, at) => {
  const source = [one.topology, one.rocksDb?.setting ?? []].flat().join(', ')
  return {
    name: `raftmq migrate moves an application from RocketMQ ${one.release} (${source})${one.returns === true ? ', and it can return' : ''}`,
    skip: (target) => (target.name === 'raftmq' ? undefined : 'only applies to RaftMQ'),
    timeoutMs: 300_000,
    isLong: at > 0,
    run: (context) => move(context, one),
  }
})
