/**
 * A user of a secured RocketMQ moves to a secured RaftMQ through a mirror, and back. The commands are those of the
 * guide.
 */
import assert from 'node:assert/strict'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { AdminConnection, Producer } from '../../../src/client/index.ts'
import { stop } from '../../../testkit/java/jvm.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { type RaftmqProcess, spawnRaftmq } from '../../../testkit/raftmq-up.ts'
import { blocksOf } from '../../docs/pages.ts'
import { runCommands } from '../support/guide.ts'
import { type Scenario, until } from '../support/scenario.ts'
import { startStock } from '../support/stock.ts'
import { TOLERATE_STALLS_LINES } from '../../support/tolerate-stalls.ts'
import { copyTree } from '../../../testkit/copy-tree.ts'

const WAY_BACK = 'On a secured cluster'
const admin = { accessKey: 'admin', secretKey: 'REPLACE-WITH-A-LONG-PASSWORD' }
const shop = { accessKey: 'shop', secretKey: 'shop-secret' }
const HOURS_LEVEL = 18

/** Sends as `shop`, and returns the name of the broker that has stored the last message. */
async function send(namesrv: string, topic: string, count = 1, delayLevel?: number): Promise<string | undefined> {
  const producer = new Producer({ namesrv, sendTimeoutMs: 30_000, ...shop })
  try {
    await producer.start()
    let brokerName: string | undefined
    for (let at = 0; at < count; at++) {
      ;({ brokerName } = (await producer.send({ topic, body: `m${at}`, delayLevel })).queue)
    }
    return brokerName
  } finally {
    await producer.close()
  }
}

async function untilListed(namesrv: string, brokers: string, isWritable = false): Promise<void> {
  const connection = new AdminConnection({ namesrv })
  const listed = async (): Promise<string> => {
    const places = isWritable ? (await connection.route('orders'))?.writeQueues : await connection.brokers()
    return [...new Set(places?.map(({ brokerName }) => brokerName))].sort().join()
  }
  await until(
    `the route to ${brokers}`,
    async () => (await listed().catch(() => undefined)) === brokers,
    listed,
  ).finally(() => connection.close())
}

async function thereAndBack(): Promise<void> {
  const directory = temporaryDirectory('secured')
  const port = await freePorts(3)
  const namesrv = `127.0.0.1:${port}`
  const closing: { close(): unknown }[] = []
  const own = <Closeable extends { close(): unknown }>(one: Closeable): Closeable => (closing.unshift(one), one)
  const run = (at: string, commands: string): Promise<string> =>
    runCommands(commands, directory, {
      NAMESRV_ADDR: at,
      RAFTMQ_ACCESS_KEY: admin.accessKey,
      RAFTMQ_SECRET_KEY: admin.secretKey,
    })
  function serve(kind: 'namesrv' | 'broker', lines: readonly string[]): RaftmqProcess {
    const file = join(directory, `${kind}.properties`)
    writeFileSync(file, ['bindAddress=127.0.0.1', ...lines].join('\n'), { mode: 0o600 })
    const server = spawnRaftmq([kind, '-c', file], { RAFTMQ_CLUSTER_SECRET: 'a-secret-of-the-interop-suite' })
    own({ close: () => stop(server.child) })
    return server
  }
  const [closed = '', ...security] = (blocksOf('migration.md', WAY_BACK, 'properties')[0] ?? '').trim().split('\n')
  const namesrvLines = [`listenPort=${port}`, `kvConfigPath=${join(directory, 'kv.json')}`]
  try {
    const stock = own(await startStock({ properties: security }))
    await run(
      stock.namesrv,
      [
        'raftmq topic create orders',
        `raftmq user create shop --password ${shop.secretKey}`,
        'raftmq acl set shop Topic:orders Group:shop --actions Pub,Sub,Get',
      ].join('\n'),
    )
    await untilListed(stock.namesrv, 'broker-a', true)
    await send(stock.namesrv, 'orders', 5)
    await send(stock.namesrv, 'orders', 30, HOURS_LEVEL)

    const nameServer = serve('namesrv', namesrvLines)
    serve('broker', [
      'brokerName=broker-a',
      'brokerIP1=127.0.0.1',
      'vipChannel=false',
      'exposeUserPasswords=true',
      `namesrvAddr=${namesrv}`,
      `listenPort=${port + 1}`,
      `haListenPort=${port + 2}`,
      `storePathRootDir=${join(directory, 'data')}`,
      ...security.filter((line) => !line.includes('MetadataProvider')),
      ...TOLERATE_STALLS_LINES,
    ])
    await untilListed(namesrv, 'broker-a')
    writeFileSync(join(directory, 'source.password'), admin.secretKey)
    const [, promoting = ''] = blocksOf('migration.md', 'Live: mirror')
    const create = blocksOf('migration.md', 'From a secured source')
      .join('')
      .replace('rocketmq-namesrv:9876', stock.namesrv)
    await run(namesrv, create)
    await run(stock.namesrv, `raftmq user create late --password ${shop.secretKey}`)
    await assert.rejects(run(namesrv, promoting), /missing or different here: late\./)
    assert.equal(await send(stock.namesrv, 'orders'), 'broker-a')
    await run(namesrv, create.replace('mirror create', 'mirror set'))
    assert.match(await run(namesrv, promoting), /transferred: 30 scheduled/)
    assert.equal(await send(namesrv, 'orders'), 'broker-a')

    // The offline route reads the same users from an export.
    await run(stock.namesrv, blocksOf('migration.md', 'Users and ACLs').join(''))
    const { store, configFile } = await stock.leader()
    await stock.stop()
    const migrating = `raftmq migrate --from ${store} --from-config ${configFile} --dry-run`
    await assert.rejects(run(namesrv, migrating), /rocksdb-users/)
    assert.match(await run(namesrv, `${migrating} --users exported/users.json`), /^users: 3$/m)
    await stock.close()

    const [exporting = '', draining = ''] = blocksOf('migration.md', 'After clients have used RaftMQ')
    const [exportingUsers = '', importingUsers = ''] = blocksOf('migration.md', WAY_BACK)
    await run(namesrv, exporting + exportingUsers)
    await stop(nameServer.child)
    serve('namesrv', [...namesrvLines, 'brokerAllowlist=127.0.0.1'])
    await untilListed(namesrv, 'broker-a')
    const back = own(await startStock({ brokerName: 'broker-b', namesrv, properties: [closed, ...security] }))
    await back.stop()
    copyTree(join(directory, 'rocketmq-new-store'), back.members[0]?.store ?? '')
    await back.start()
    await untilListed(namesrv, 'broker-a', true)
    await run(namesrv, importingUsers + draining)
    await untilListed(namesrv, 'broker-b', true)
    assert.equal(await send(namesrv, 'orders', 10), 'broker-b')
    await run(namesrv, 'raftmq topic create others --broker broker-b')
    await until(
      'the refusal',
      () =>
        send(namesrv, 'others').then(
          () => false,
          (error: unknown) => /no permission/.test(String(error)),
        ),
      () => 'none',
    )
  } finally {
    for (const one of closing) await one.close()
    rmSync(directory, { recursive: true, force: true })
  }
}

export const securedMigration: readonly Scenario[] = [
  {
    name: 'users and ACLs move from a secured RocketMQ 5.5 to RaftMQ, and back',
    skip: (target) => (target.name === 'raftmq' ? undefined : 'only applies to RaftMQ'),
    timeoutMs: 600_000,
    isLong: true,
    run: thereAndBack,
  },
]
