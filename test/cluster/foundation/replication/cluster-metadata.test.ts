import { describe, expect, test } from 'vitest'
import { Access, Admin, Producer } from '../../../../src/client/index.ts'
import { commandsOf } from '../../../docs/pages.ts'
import { FakeCluster } from '../../../support/fake-broker.ts'
import { opened } from '../../../support/open.ts'
import { until } from '../../../support/until.ts'
import { SeparateGroups } from '../../support/separate-groups.ts'
import { startCluster } from '../../../support/cluster.ts'

const A = 'broker-a'
const B = 'broker-b'
const C = 'broker-c'
const UNAVAILABLE = { code: 'BROKER_METADATA_UNAVAILABLE' }
const documented = (heading: string): string => commandsOf('scaling.md', heading).join().replace('raftmq ', '')
const user = (username: string, password = 'secret') => ({ username, password })
const succeeds = (call: Promise<unknown>) =>
  call.then(
    () => true,
    () => false,
  )
const viewOf = (groups: SeparateGroups, name: string) => groups.call(name, 'describeCluster', {})
const copiesBy = (groups: SeparateGroups, name: string) =>
  groups.logged.filter(({ broker, message }) => broker === name && message === 'copied the cluster-wide metadata')

test('a new group has the users, ACLs and quotas before it takes traffic, and a change through any group reaches all', async () => {
  const groups = await SeparateGroups.start(B)
  const access = new Access(groups.connect())
  await access.createUser('app', { password: 'secret' })
  await access.setAcl('app', [{ resource: 'Topic:T', actions: ['Pub'], sourceIps: [], decision: 'Allow' }])
  await groups.admin().setQuota({ type: 'user', name: 'app', connections: 5 })

  await groups.start(A, { initAuthenticationUser: '{"username":"sample","password":"sample"}' })
  expect(await groups.users(A)).toEqual(['app', 'root'])
  expect((await groups.call(A, 'listQuotas', {})).quotas).toEqual([{ type: 'user', name: 'app', connections: 5 }])
  await groups.admin().createTopic({ topic: 'T', broker: A })
  const producer = opened(new Producer({ namesrv: groups.namesrv, accessKey: 'app', secretKey: 'secret' }))
  await producer.start()
  expect(await producer.send({ topic: 'T', body: 'x' })).toMatchObject({ queue: { brokerName: A } })

  // `mqadmin createUser -c` sends the same request to every broker.
  for (const name of [A, B]) await groups.call(name, 'createUser', user('both'))
  await groups.call(A, 'deleteUser', { username: 'app' })
  for (const name of [A, B]) expect(await groups.users(name)).toEqual(['both', 'root'])
  expect(await groups.call(A, 'listAcls', {})).toEqual([])
  await expect(groups.call(A, 'createUser', user('x'), 'both')).rejects.toMatchObject({ code: 'BROKER_NO_PERMISSION' })
  expect(groups.logged.filter(({ message }) => message === 'user deleted')).toMatchObject([{ broker: B }])
  await groups.converged(A, B)
  expect(copiesBy(groups, A)).toHaveLength(1)
  expect(await groups.admin().describeCluster()).toMatchObject({
    metadataGroup: B,
    nameServers: [groups.namesrv],
    groups: [A, B].map((name) => ({
      name,
      state: 'active',
      isCurrent: true,
      members: [{ address: expect.stringMatching(/^127/) }],
    })),
  })
})

test('while the metadata group is down, the others serve and restart, changes fail, and a new group waits', async () => {
  const groups = await SeparateGroups.start(A, B)
  await groups.call(A, 'createUser', user('app'))
  await groups.stop(A)
  await groups.stop(B)
  await groups.start(B)
  await groups.launch(C)
  expect(await new Access(groups.connect()).users()).toHaveLength(2)
  await expect(groups.call(B, 'createUser', user('late'))).rejects.toMatchObject(UNAVAILABLE)
  expect(await groups.admin().route(C)).toBeUndefined()
  expect((await groups.run(documented('Cluster-wide metadata'))).out).toMatch(
    /broker-a +active, metadata group +no response/,
  )

  await groups.start(A)
  await groups.ready(C)
  expect(await groups.users(C)).toEqual(['app', 'root'])
})

describe('founding', () => {
  test('groups that start together, before their name server, found one cluster', async () => {
    const groups = await SeparateGroups.start()
    await groups.stopNamesrv()
    await Promise.all([C, B, A].map((name) => groups.launch(name)))
    await until('the first user', () => groups.users(B).catch(() => undefined))
    await expect(groups.call(B, 'createUser', user('early'))).rejects.toMatchObject(UNAVAILABLE)
    await groups.startNamesrv()
    await Promise.all([A, B, C].map((name) => groups.ready(name)))
    await groups.converged(A, B, C)
    expect((await viewOf(groups, C)).groups).toHaveLength(3)
  })

  test('with the only other group down, a group waits if it names that group, and otherwise yields to it later', async () => {
    const groups = await SeparateGroups.start(C)
    await groups.call(C, 'createUser', user('app'))
    await groups.stop(C)
    await groups.launch(B, { metadataBrokerName: C })
    await until('the first user', () => groups.users(B).catch(() => undefined))
    await until('a reason', async () =>
      (await viewOf(groups, B)).problem?.includes('(metadataBrokerName) is unreachable'),
    )
    await groups.stop(B)
    await groups.start(A)
    await groups.start(C)
    await groups.converged(A, C)
    expect(await groups.users(A)).toEqual(['app', 'root'])
  })

  test('clusters that were founded separately are reported, and merge without losing a row silently', async () => {
    const groups = await SeparateGroups.start(A)
    await groups.call(A, 'createUser', user('same', 'of a'))
    await groups.stop(A)
    await groups.start(B)
    for (const name of ['same', 'only-b']) {
      await groups.call(B, 'createUser', user(name))
      const entries = [{ resource: '*', actions: ['All'], sourceIps: [], decision: 'Allow' }]
      await groups.call(B, 'updateAcl', { subject: `User:${name}`, policies: [{ entries }] })
    }
    await groups.start(A)
    await until('the conflict', async () => (await viewOf(groups, A)).conflicts.includes(B))
    expect((await groups.run('cluster list')).out).toContain('warning: broker-b has founded a separate cluster')

    const merge = documented('Merge two clusters')
    expect((await groups.run(merge)).error).toContain(
      'nothing was changed, because the clusters differ in 1 row (users/same)',
    )
    expect(await groups.users(A)).toEqual(['root', 'same'])
    expect((await groups.run(`${merge} --force`)).error).toBeUndefined()
    await groups.ready(B)
    await groups.converged(A, B)
    expect(await groups.users(B)).toEqual(['only-b', 'root', 'same'])
    expect(await groups.call(B, 'listAcls', {})).toMatchObject([{ subject: 'User:only-b' }])
    await until('the end of the conflict', async () => (await viewOf(groups, A)).conflicts.length === 0)
  })

  test('groups of another cluster name stay apart', async () => {
    const groups = await SeparateGroups.start(A)
    await groups.start(B, { brokerClusterName: 'Other' })
    expect(await groups.admin().describeClusters()).toMatchObject([
      { groups: [{ name: A }] },
      { groups: [{ name: B }] },
    ])
  })
})

test('a group catches up after an outage, from the changes or, once they are forgotten, by comparing all rows', async () => {
  const groups = await SeparateGroups.start(A, B)
  const create = (prefix: string) =>
    Promise.all(Array.from({ length: 1_100 }, (_, at) => groups.call(A, 'createUser', user(`${prefix}${at}`))))
  await groups.stop(B)
  await create('first')
  await groups.start(B)
  expect(await groups.users(B)).toHaveLength(1_101)
  expect(copiesBy(groups, B)).toHaveLength(1)

  await groups.stop(B)
  await groups.call(A, 'deleteUser', { username: 'first7' })
  await groups.call(A, 'updateUser', user('first999', 'changed'))
  await groups.stop(A)
  await groups.start(A)
  await groups.start(B)
  await groups.converged(A, B)
  expect(copiesBy(groups, B).at(-1)?.fields).toMatchObject({
    deleted: 1,
    written: expect.toSatisfy((count) => count < 10),
  })
})

test('neither a restored cache nor a restored or emptied metadata group undoes later changes', async () => {
  const groups = await SeparateGroups.start(A, B)
  await groups.call(A, 'createUser', user('deleted'))
  const restoreA = await groups.backUp(A)
  const restoreB = await groups.backUp(B)
  await groups.call(A, 'deleteUser', { username: 'deleted' })
  await groups.call(A, 'createUser', user('later'))
  await restoreB()
  await groups.start(B)
  expect(await groups.users(B)).toEqual(['later', 'root'])

  await groups.stop(B)
  await restoreA()
  await groups.start(A)
  await expect(groups.call(A, 'createUser', user('x'))).rejects.toThrow('was restored, and waits for broker-b')
  await groups.start(B)
  const accepts = (name: string) =>
    groups.call(B, 'createUser', user(name)).then(
      () => true,
      () => false,
    )
  await until('the restored group to resume', () => accepts('restored'))

  await groups.wipe(A)
  await groups.start(A)
  await until('the empty group to resume', () => accepts('wiped'))
  for (const name of [A, B]) expect(await groups.users(name)).toEqual(['later', 'restored', 'root', 'wiped'])
})

test('a metadata group that has lost its last entries gets them back from a cache', async () => {
  const groups = await SeparateGroups.start(A, B)
  const rewind = await groups.copyData(A)
  await groups.start(A)
  for (let at = 0; at < 10; at++) await groups.call(A, 'createUser', user(`u${at}`))
  await rewind()
  await groups.start(A)
  await groups.call(A, 'createUser', user('later'))
  for (const name of [A, B]) expect(await groups.users(name)).toHaveLength(12)
})

test('a group that was removed while it was down takes no traffic, and only an empty group may take its name', async () => {
  const groups = await SeparateGroups.start(A, B)
  await groups.admin().createTopic({ topic: 'T' })
  await groups.stop(B)
  await groups.admin().removeBrokerGroup(B, { force: true })
  await groups.start(B)
  expect((await viewOf(groups, B)).problem).toContain('broker-b was removed from its cluster')
  expect(await groups.admin().route(B)).toBeUndefined()
  await until('the name server to forget it', async () => (await groups.admin().brokers()).length === 1)

  const restore = await groups.copyData(B)
  await groups.wipe(B)
  await groups.start(B)
  expect((await viewOf(groups, A)).groups).toMatchObject([{ state: 'active' }, { state: 'active' }])
  await expect(groups.call(B, 'getTopic', { topic: 'T' })).rejects.toMatchObject({ code: 'BROKER_TOPIC_NOT_EXIST' })
  await restore()
  await groups.start(B)
  expect((await viewOf(groups, B)).problem).toContain('was removed')
})

test('a group founds a cluster beside a stock broker of the same cluster name', async () => {
  const stock = opened(await FakeCluster.start({ brokerName: A }))
  const groups = await SeparateGroups.start()
  await groups.launch(B, { namesrvAddr: stock.namesrv })
  const view = () => viewOf(groups, B).catch(() => undefined)
  await until('the cluster', async () => (await view())?.metadataGroup === B)
})

describe('move-metadata', () => {
  test('keeps every acknowledged change while leaders are killed', async () => {
    const cluster = opened(await startCluster({ brokers: 2 }))
    const admin = opened(new Admin({ namesrv: cluster.namesrv }))
    const acknowledged: string[] = []
    const load = { isRunning: true }
    const writes = (async () => {
      for (let at = 0; load.isRunning; at++) {
        const change = { type: 'user', name: `u${at}`, connections: 1, broker: at % 2 === 0 ? A : B } as const
        if (await succeeds(admin.setQuota(change))) acknowledged.push(change.name)
      }
    })()
    for (const [to, killed] of [
      [B, A],
      [A, A],
      [B, undefined],
    ] as const) {
      const move = () => succeeds(admin.call(B, 'moveMetadata', { to }))
      const first = move()
      const leader = killed === undefined ? undefined : cluster.leader(killed)
      const count = acknowledged.length
      await until('a change', () => acknowledged.length > count)
      if (leader !== undefined) cluster.kill(leader)
      if (!(await first)) await until('the move', move)
      if (leader !== undefined) await cluster.restart(leader)
      await cluster.ready()
      expect((await admin.describeCluster())?.metadataGroup).toBe(to)
    }
    load.isRunning = false
    await writes
    await until('both groups', async () => (await admin.describeCluster())?.groups.every(({ isCurrent }) => isCurrent))
    for (const broker of [A, B]) {
      expect((await admin.quotas({ broker })).map(({ name }) => name)).toEqual(expect.arrayContaining(acknowledged))
    }
  })

  test('--force takes the newest copy, and the old metadata group steps aside when it returns', async () => {
    const groups = await SeparateGroups.start(A, B, C)
    const force = documented('Replace a lost metadata group')
    expect((await groups.run(force)).error).toContain('the metadata group broker-a is available')
    await groups.stop(B)
    expect((await groups.run(documented('Move the metadata'))).error).toBeDefined()
    await groups.call(A, 'createUser', user('cached-by-c'))
    await groups.stop(C)
    await groups.call(A, 'createUser', user('only-in-a'))
    await groups.stop(A)
    await Promise.all([groups.start(B), groups.start(C)])
    expect(await groups.run(force)).toMatchObject({
      error: undefined,
      notes: expect.stringContaining('only broker-a had'),
    })
    await groups.call(C, 'createUser', user('after'))

    await groups.start(A)
    await groups.call(A, 'createUser', user('returned'))
    for (const name of [A, B, C]) expect(await groups.users(name)).toEqual(['after', 'cached-by-c', 'returned', 'root'])
    expect((await groups.run(`cluster move-metadata --to-broker ${A}`)).error).toBeUndefined()
    expect(await viewOf(groups, C)).toMatchObject({ metadataGroup: A })
    expect((await groups.run(documented('Move the metadata'))).notes).toBe('broker-b is the metadata group\n')
  })
})
