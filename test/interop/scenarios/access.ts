import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mqadminAs, type Signer } from '../support/admin.ts'
import { ClientError, type Driver, type Sent } from '../support/driver.ts'
import { runJava } from '../../../testkit/java/jvm.ts'
import { programClassPath } from '../../../testkit/java/maven.ts'
import { javaSources } from '../../../testkit/paths.ts'
import { type Proxy, startProxy } from '../support/proxy.ts'
import { leaderAddress, startRaftmq } from '../support/raftmq.ts'
import { type Context, PATIENCE_MS, pause, type Scenario, until } from '../support/scenario.ts'
import type { Target } from '../support/target.ts'

const root = { accessKey: 'root', secretKey: 'root-secret' }
const app = { accessKey: 'app', secretKey: 'app-secret' }

const settings = [
  'authenticationEnabled=true',
  'authorizationEnabled=true',
  'initAuthenticationUser={"username":"root","password":"root-secret"}',
]

/** Runs mqadmin commands as the super user and asserts that they succeed. */
async function administer({ namesrv }: Target, ...commands: readonly string[]): Promise<string> {
  const printed = await mqadminAs(
    root,
    namesrv,
    commands.map((command) => command.split(' ')),
  )
  for (const [at, text] of printed.entries()) assert.ok(!/Exception/.test(text), `${commands[at]} prints\n${text}`)
  return printed.join('\n')
}

/** Sends with a stock producer. Returns the send status, or the response code and remark of the error. */
async function send(driver: Driver, namesrv: string, credentials: Signer, topic: string): Promise<string> {
  const id = `p-${credentials.secretKey}-${topic}`
  await driver.call('producer', { id, group: id, instance: id, namesrv, retries: 0, ...credentials })
  try {
    const [sent] = await driver.send(id, { topic, body: 'x' })
    return sent?.status ?? ''
  } catch (error) {
    if (error instanceof ClientError) return `${error.failure.code} ${error.failure.remark ?? error.failure.message}`
    throw error
  } finally {
    await driver.call('close', { id })
  }
}

async function usersAndPermissions(context: Context, serializer: 'JSON' | 'ROCKETMQ'): Promise<void> {
  const target = await startRaftmq({ settings })
  const { namesrv, cluster } = target
  try {
    await administer(
      target,
      `updateTopic -c ${cluster} -t orders -r 4 -w 4`,
      `updateTopic -c ${cluster} -t others -r 4 -w 4`,
      `createUser -c ${cluster} -u app -p app-secret`,
    )
    const driver = await context.driver({ release: 'client-5.5', serializer })
    assert.match(await send(driver, namesrv, { ...app, secretKey: 'wrong' }, 'orders'), /^16 .*check signature failed/s)
    assert.match(await send(driver, namesrv, app, 'orders'), /^16 .*User:app has no permission to access Topic:orders/s)

    const permissions = `-s User:app -r Topic:orders,Group:readers -a Pub,Sub,Get`
    await administer(target, `createAcl -c ${cluster} ${permissions} -i 127.0.0.1,10.0.0.0/8 -d Allow`)
    assert.equal(await send(driver, namesrv, app, 'orders'), 'SEND_OK')
    assert.match(await send(driver, namesrv, app, 'others'), /^16 .*no matched policies/s)
    assert.match(
      (await mqadminAs(app, namesrv, [['listUser', '-b', await leaderAddress(namesrv)]])).join(''),
      /no permission to access Cluster:DefaultCluster/,
    )

    await target.killLeader()
    const before = performance.now()
    while ((await send(driver, namesrv, app, 'orders')) !== 'SEND_OK') {
      assert.ok(performance.now() - before < PATIENCE_MS, 'the new leader accepts the same credentials')
      await pause(500)
    }
    assert.match(await send(driver, namesrv, { ...app, secretKey: 'wrong' }, 'orders'), /^16 .*check signature failed/s)
    await driver.call('push', { id: 'c', group: 'readers', topic: 'orders', namesrv, ...app })
    await until(
      'the authorized messages',
      () => driver.received('c').length >= 2,
      () => driver.received('c').length,
    )

    const leader = await leaderAddress(namesrv)
    const shown = await administer(
      target,
      `listAcl -b ${leader}`,
      `getAcl -b ${leader} -s User:app`,
      `listUser -b ${leader}`,
    )
    assert.match(shown, /User:app +Custom +Topic:orders +\[Pub, Sub, Get\] +\[127\.0\.0\.1, 10\.0\.0\.0\/8\] +Allow/)
    assert.match(shown, /root +null +Super +enable/)
    assert.doesNotMatch(shown, /-secret/)
    await administer(target, `deleteAcl -c ${cluster} -s User:app -r Topic:orders`)
    assert.match(await send(driver, namesrv, app, 'orders'), /^16 .*no matched policies/s)
    await administer(target, `updateUser -c ${cluster} -u app -s disable`)
    assert.match(await send(driver, namesrv, app, 'orders'), /^16 .*User:app is disabled/s)
    await administer(target, `deleteUser -c ${cluster} -u app`)
    assert.match(await send(driver, namesrv, app, 'orders'), /^16 .*check signature failed/s)
  } catch (error) {
    throw new Error(`${error instanceof Error ? error.message : String(error)}\n${target.output()}`, { cause: error })
  } finally {
    await target.close()
  }
}

/** Covers the requests that stock clients issue implicitly while producing and consuming. */
async function implicitRequests(context: Context): Promise<void> {
  const checks = ['transactionTimeOut=1000', 'transactionCheckInterval=1000']
  const target = await startRaftmq({ settings: [...settings, ...checks] })
  const { namesrv, cluster } = target
  try {
    const everywhere = `-c ${cluster}`
    await administer(
      target,
      `updateTopic ${everywhere} -t orders -r 1 -w 1`,
      `createUser ${everywhere} -u app -p app-secret`,
      `createAcl ${everywhere} -s User:app -r Topic:orders -a Pub,Sub,Get -d Allow`,
      `createAcl ${everywhere} -s User:app -r Group:app-* -a Sub -d Allow`,
      `updateSubGroup ${everywhere} -g app-popping`,
      `setConsumeMode ${everywhere} -t orders -g app-popping -m POP -q 0`,
    )
    const driver = await context.driver({ release: 'client-5.5' })
    await driver.call('producer', { id: 'p', group: 'payers', namesrv, transactions: 1, ...app })
    await driver.call('producer', { id: 'root', group: 'tools', instance: 'root', namesrv, ...root })
    const unknown = { 'prop.first': 'UNKNOW', 'prop.asked': 'COMMIT_MESSAGE' }
    const sent = await driver.call<Sent>('transaction', { id: 'p', topic: 'orders', body: 'paid', ...unknown })
    const orderly = { orderly: 1, failBelow: 99, maxReconsumeTimes: 1 }
    const orders = { topic: 'orders', namesrv, ...app }
    await driver.call('push', { id: 'c', group: 'app-ordered', ...orders, ...orderly })
    await until(
      'two deliveries of the transaction that was committed by check-back',
      () => driver.received('c').length >= 2,
      () => [driver.received('p'), driver.received('c')],
    )
    const end = { id: 'root', topic: '%DLQ%app-ordered', broker: sent.broker, queueId: 0, of: 'max' }
    let dead = 0
    for (let i = 0; i < 600 && dead === 0; i++) {
      dead = await driver.call<number>('offset', end).catch(() => 0)
      if (dead === 0) await pause(200)
    }
    assert.equal(dead, 1, 'dead letters')

    // Start early: a consumer that finds no queue retries only after twenty seconds.
    await driver.call('push', { id: 'r', group: 'app-replying', ...orders, replyBy: 'p' })
    await driver.call('push', { id: 'w', group: 'app-popping', ...orders, serverRebalance: 1, failBelow: 1 })
    const times = (): readonly number[] => driver.received('w').map(({ reconsumeTimes }) => reconsumeTimes)
    await until('the POP redelivery', () => times().length >= 2, times)
    const request = { id: 'p', topic: 'orders', body: 'question', withinMs: PATIENCE_MS }
    assert.deepEqual(await driver.call('request', request), { body: 'question!' })
    await until('two deliveries of the request', () => times().length >= 4, times)
    await pause(11_000)
    assert.deepEqual(
      times().toSorted((a, b) => a - b),
      [0, 0, 1, 1],
      'acknowledged messages are not redelivered',
    )
  } catch (error) {
    throw new Error(`${error instanceof Error ? error.message : String(error)}\n${target.output()}`, { cause: error })
  } finally {
    await target.close()
  }
}

const plainAcl = (ordersPermission: string): string => `
accounts:
  - accessKey: RocketMQ
    secretKey: 12345678
    whiteRemoteAddress:
    admin: false
    defaultTopicPerm: DENY
    defaultGroupPerm: DENY
    topicPerms:
      - orders=${ordersPermission}
    groupPerms:
      - readers=SUB
  - accessKey: rocketmq2
    secretKey: admin-secret
    whiteRemoteAddress: 192.168.1.*
    admin: true
`

async function byPlainAcl(context: Context): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'raftmq-acl-'))
  const aclFile = join(directory, 'plain_acl.yml')
  writeFileSync(aclFile, plainAcl('PUB|SUB'))
  const target = await startRaftmq({ settings: ['aclEnable=true', `aclFile=${aclFile}`] })
  const { namesrv, cluster } = target
  const user = { accessKey: 'RocketMQ', secretKey: '12345678' }
  const admin = { accessKey: 'rocketmq2', secretKey: 'admin-secret' }
  try {
    const create = ['orders', 'others'].map((topic) => `updateTopic -c ${cluster} -t ${topic} -r 1 -w 1`.split(' '))
    assert.match((await mqadminAs(user, namesrv, create)).join(''), /Need admin permission/)
    assert.doesNotMatch((await mqadminAs(admin, namesrv, create)).join(''), /Exception/)
    const driver = await context.driver({ release: 'client-4.9' })
    assert.match(
      await send(driver, namesrv, { ...user, secretKey: 'wrong' }, 'orders'),
      /^16 .*check signature failed/s,
    )
    assert.match(await send(driver, namesrv, user, 'others'), /^16 .*No default permission for topic others/s)
    assert.equal(await send(driver, namesrv, user, 'orders'), 'SEND_OK')
    await driver.call('push', { id: 'c', group: 'readers', topic: 'orders', namesrv, ...user })
    const received = (): number => driver.received('c').length
    await until('the message that was permitted', () => received() >= 1, received)

    writeFileSync(aclFile, plainAcl('SUB'))
    const changedMs = performance.now()
    while (!/No default permission for topic orders/.test(await send(driver, namesrv, user, 'orders'))) {
      assert.ok(performance.now() - changedMs < PATIENCE_MS, 'the changed file is reloaded')
      await pause(500)
    }
  } catch (error) {
    throw new Error(`${error instanceof Error ? error.message : String(error)}\n${target.output()}`, { cause: error })
  } finally {
    await target.close()
    rmSync(directory, { recursive: true })
  }
}

/** The proxy reads users and ACLs from the brokers with its own credentials. */
async function byProxy(): Promise<void> {
  const inner = 'innerClientAuthenticationCredentials={"accessKey":"proxy","secretKey":"proxy-secret"}'
  const target = await startRaftmq({ settings: [...settings, inner, 'exposeUserPasswords=true'] })
  const { cluster } = target
  const types = { normal: 'NORMAL', fifo: 'FIFO', delay: 'DELAY', transaction: 'TRANSACTION' }
  const provider = 'org.apache.rocketmq.proxy.auth.Proxy'
  let proxy: Proxy | undefined
  try {
    await administer(
      target,
      ...Object.entries(types).map(
        ([name, type]) => `updateTopic -c ${cluster} -t app-${name} -a +message.type=${type}`,
      ),
      `updateSubGroup -c ${cluster} -g app-fifo -o true`,
      `createUser -c ${cluster} -u app -p app-secret`,
      `createAcl -c ${cluster} -s User:app -r Topic:app-* -a Pub,Sub -d Allow`,
      `createAcl -c ${cluster} -s User:app -r Group:app-* -a Sub -d Allow`,
    )
    proxy = await startProxy(target, {
      enableAclRpcHookForClusterMode: true,
      authenticationEnabled: true,
      authorizationEnabled: true,
      authenticationMetadataProvider: `${provider}AuthenticationMetadataProvider`,
      authorizationMetadataProvider: `${provider}AuthorizationMetadataProvider`,
      innerClientAuthenticationCredentials: '{"accessKey":"proxy","secretKey":"proxy-secret"}',
    })
    const classPath = await programClassPath('grpc-5.2', join(javaSources, 'GrpcClient.java'))
    const run = (...credentials: readonly string[]) =>
      runJava(
        { classPath, main: 'GrpcClient', arguments: [proxy?.endpoint ?? '', 'app', '10', ...credentials] },
        240_000,
      )
    const { code, stdout, stderr } = await run('app', 'app-secret')
    assert.equal(code, 0, stdout.slice(-2_000) + stderr.slice(-4_000))
    assert.match(stdout, /^settled forgotten$/m)
    assert.notEqual((await run('app', 'wrong')).code, 0)
  } catch (error) {
    const output = `${target.output()}\nProxy output:\n${proxy?.output().slice(-4_000) ?? ''}`
    throw new Error(`${error instanceof Error ? error.message : String(error)}\n${output}`, { cause: error })
  } finally {
    await proxy?.close()
    await target.close()
  }
}

const raftmqOnly: Pick<Scenario, 'skip' | 'timeoutMs'> = {
  skip: (target) => (target.name === 'raftmq' ? undefined : 'only applies to RaftMQ'),
  timeoutMs: 240_000,
}

async function nameServerAdministration(): Promise<void> {
  const target = await startRaftmq({ settings })
  const { namesrv, cluster } = target
  try {
    await administer(target, `updateTopic -c ${cluster} -t orders -r 1 -w 1`)
    const changes = [
      'updateKvConfig -s space -k key -v value',
      'deleteKvConfig -s space -k key',
      'updateNamesrvConfig -k orderMessageEnable -v true',
      'getNamesrvConfig',
      'wipeWritePerm -b broker-a',
      'addWritePerm -b broker-a',
    ]
    const args = changes.map((command) => command.split(' '))
    const rejected = await mqadminAs({ ...root, secretKey: 'wrong' }, namesrv, args)
    for (const [at, text] of rejected.entries()) assert.match(text, /needs admin credentials/, changes[at])
    await administer(target, ...changes, 'topicRoute -t orders', `deleteTopic -c ${cluster} -t orders`)
    assert.doesNotMatch(await administer(target, 'topicList'), /^orders$/m)
  } finally {
    await target.close()
  }
}

export const access: readonly Scenario[] = [
  { ...raftmqOnly, name: 'access: mqadmin needs admin credentials at the name server', run: nameServerAdministration },
  { ...raftmqOnly, name: 'access: ACL 1.0 is enforced from plain_acl.yml, and reloaded', run: byPlainAcl },
  {
    ...raftmqOnly,
    name: 'access: stock clients get the permissions set by mqadmin, also after a failover',
    run: (context) => usersAndPermissions(context, 'JSON'),
  },
  {
    ...raftmqOnly,
    name: 'access: Pub and Sub permissions cover the implicit requests of stock clients',
    run: implicitRequests,
  },
  {
    ...raftmqOnly,
    name: 'access: RocketMQ’s proxy authorizes gRPC clients with the brokers’ users and ACLs',
    timeoutMs: 400_000,
    isLong: true,
    run: byProxy,
  },
  {
    ...raftmqOnly,
    name: 'access: signatures work with the binary header',
    isLong: true,
    run: (context) => usersAndPermissions(context, 'ROCKETMQ'),
  },
]
