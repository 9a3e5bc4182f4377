import { expect, test } from 'vitest'
import { adminOperations } from '../../../../src/broker/management/admin/operations.ts'
import { wired } from '../../../../src/broker/foundation/api/feature.ts'
import { type AuditRow, AuditTable, POOL_CAPACITY } from '../../../../src/broker/foundation/audit/table.ts'
import { aclCommands } from '../../../../src/broker/foundation/auth/acls.ts'
import { userCommands } from '../../../../src/broker/foundation/auth/users.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { sessionOf } from '../../../../src/gateway/remoting/bindings/session.ts'
import { systemClock } from '../../../../src/lib/clock.ts'
import { errorCode } from '../../../../src/lib/errors.ts'
import { type Description, describe } from '../../../../src/lib/guards.ts'
import { callAsync, type OperationName, operationsByName, type RequestOf } from '../../../../testkit/operations.ts'
import { createHarness, FakeOrigin } from '../../../gateway/remoting/bindings/harness.ts'

/** A value with every optional field, in which each string is the name of its field. */
function sample(description: Description, name = ''): unknown {
  if (description.kind === 'struct') {
    return Object.fromEntries(Object.entries(description.fields).map(([key, field]) => [key, sample(field, key)]))
  }
  if (description.kind === 'optional') return sample(description.value, name)
  if (description.kind === 'either') return sample(description.choices[0] ?? { kind: 'unknown' }, name)
  if (description.kind === 'list') return [sample(description.item, name)]
  if (description.kind === 'tuple') return description.items.map((item) => sample(item, name))
  if (description.kind === 'literal') return description.choices[0]
  const values: Record<string, unknown> = { string: `<${name}>`, bytes: Buffer.alloc(0), number: 1, boolean: false }
  return values[description.kind] ?? {}
}

const samples = [...operationsByName.values()]
  .filter(({ isInternal }) => isInternal !== true)
  .map((operation) => ({ operation, request: sample(describe(operation.request)) }))

test('every operation that needs more than the permissions of a client or a reader is audited', () => {
  const unaudited = samples.filter(({ operation, request }) => {
    const isAdministrative = operation
      .permissions(request, 'c')
      .some(({ actions }) => !actions.some((action) => ['Pub', 'Sub', 'Get', 'List'].includes(action)))
    return (isAdministrative || operation.runsOn === 'cluster') && operation.audit?.(request) === undefined
  })
  // None of these changes anything.
  expect(unaudited.map(({ operation }) => operation.name).sort()).toEqual([
    'checkDrain',
    'checkMerge',
    'checkRemoval',
    'checkStaticTopic',
    'checkTierRelease',
    'checkTopicDeletion',
    'checkTopicUpdate',
    'cleanUp',
    'closeBackup',
    'inspectMirrorSource',
    'listBackupStores',
    'readBackup',
    'readFencedPending',
    'renewTemporaryMode',
  ])
})

test('no operation puts a secret field into its entry', () => {
  const secret = /<\w*(password|secret|credential|token|lease)\w*>/i
  expect(JSON.stringify(samples.map(({ request }) => request))).toMatch(secret)
  expect(JSON.stringify(samples.map(({ operation, request }) => operation.audit?.(request)))).not.toMatch(secret)
})

async function setUp() {
  const harness = createHarness({ options: { authenticationEnabled: true, authorizationEnabled: true } })
  for (const [username, userType] of [
    ['root', 'Super'],
    ['shop', 'Normal'],
  ] as const) {
    await harness.log.command(
      userCommands.create({ user: { username, password: 'p', userType, userStatus: 'enable' }, isBySuper: true }),
    )
  }
  const entries = [{ resource: 'Topic:shop*', actions: ['All'], sourceIps: [], decision: 'Allow' } as const]
  await harness.log.command(aclCommands.update({ username: 'shop', policies: [{ policyType: 'Custom', entries }] }))
  const session = sessionOf(new FakeOrigin())
  const call = <Name extends OperationName>(username: string, name: Name, request: RequestOf<Name>) =>
    callAsync(harness.broker, name, { principal: { username }, session }, request).then(() => 'ok', errorCode)
  const list = async () => (await harness.auditEntries.list({ limit: 100 }, harness.clock)).entries
  return { harness, call, list }
}

test('records successes, failures and a limited number of denials', async () => {
  const { harness, call, list } = await setUp()
  await call('shop', 'updateTopics', { topics: [topicConfig('shop')] })
  await call('root', 'deleteTopic', { topic: 'TBW102' })
  for (let count = 0; count < 50; count++) await call('shop', 'deleteTopic', { topic: 'bank' })
  expect(await call('shop', 'listAuditEntries', { limit: 1 })).toBe('BROKER_NO_PERMISSION')
  expect(await list()).toMatchObject([
    ...Array.from({ length: 10 }, () => ({ user: 'shop', outcome: 'denied', input: '{"topic":"bank"}' })),
    { user: 'root', action: 'deleteTopic', outcome: 'failed', error: 'BROKER_INVALID_PARAMETER' },
    { user: 'shop', userVerified: true, address: harness.origin.remoteHost, outcome: 'succeeded', node: 'n0' },
  ])
  const pools = [...harness.auditEntries.rows()].map(([, row]) => row).slice(0, 3)
  expect(pools).toMatchObject([{ pool: 'users' }, { pool: 'administrators' }, { pool: 'denials' }])
})

test('a list is deleted only if each name may be, and each deletion has its own entry', async () => {
  const { harness, call: start, list } = await setUp()
  const call: typeof start = async (username, name, request) => {
    const outcome = start(username, name, request)
    for (let turn = 0; turn < 20; turn++) await harness.turn()
    return outcome
  }
  const topics = ['shop1', 'shop2', 'bank']
  const left = (): string[] => topics.filter((topic) => harness.topics.has(topic))
  await call('root', 'updateTopics', { topics: topics.map((topic) => topicConfig(topic)) })
  expect(await call('shop', 'deleteTopics', { topics })).toBe('BROKER_NO_PERMISSION')
  expect(await call('shop', 'deleteGroups', { groups: ['g'], withOffsets: true })).toBe('BROKER_NO_PERMISSION')
  for (const invalid of [[], ['shop1', ' '], ['shop1', 'TBW102']]) {
    expect(await call('root', 'deleteTopics', { topics: invalid })).toBe('BROKER_INVALID_PARAMETER')
  }
  expect(left()).toEqual(topics)

  expect(await call('shop', 'deleteTopics', { topics: ['shop1', 'shop2', 'shop1'] })).toBe('ok')
  expect(await call('root', 'deleteGroups', { groups: ['g', 'h'], withOffsets: true })).toBe('ok')
  expect(left()).toEqual(['bank'])
  const single = (await list()).filter(({ action }) => action === 'deleteTopic' || action === 'deleteGroup')
  expect(single.map(({ user, outcome, input }) => `${user} ${outcome} ${input}`).sort()).toEqual([
    'root succeeded {"group":"g","withOffsets":true}',
    'root succeeded {"group":"h","withOffsets":true}',
    'shop succeeded {"topic":"shop1"}',
    'shop succeeded {"topic":"shop2"}',
  ])
})

test('a denial that a follower checks again is recorded only when it is final', async () => {
  const { harness, list } = await setUp()
  const requester = { principal: { username: 'shop' }, session: sessionOf(new FakeOrigin()) }
  for (const isFinal of [false, true]) {
    harness.authorizer.denial(adminOperations.deleteTopic, requester, () => ({ topic: 'bank' }), isFinal)
  }
  await harness.turn()
  expect(await list()).toMatchObject([{ outcome: 'denied' }])
})

test('the entry precedes the change in the log, and is completed once the log accepts it', async () => {
  const { harness, call, list } = await setUp()
  const { log } = harness
  const before = log.commands.length
  await call('root', 'updateTopics', { topics: [topicConfig('T')] })
  expect(log.commands.slice(before).map(({ table }) => table)).toEqual(['audit', 'topics', 'audit'])

  log.failure = new Error('no quorum')
  expect(await call('root', 'updateConfig', { text: 'fileReservedTime=1\ninitAuthenticationUser=hunter2' })).toBe('ok')
  expect(await call('root', 'deleteExpiredSegments', {})).toBe('BROKER_OUTCOME_UNKNOWN')
  log.failure = undefined
  harness.clock.advance(1_000)
  await harness.turn()
  expect((await list()).slice(0, 2)).toMatchObject([
    { action: 'deleteExpiredSegments' },
    { input: '{"settings":{"fileReservedTime":"1","initAuthenticationUser":"******"}}' },
  ])
})

test('a long search lets other work run, which may evict entries', async () => {
  const table = new AuditTable()
  const put = (count: number): void => {
    const row = {
      id: String(count).padStart(9, '0'),
      atMs: count,
      node: 'n0',
      user: 'shop',
      userVerified: true,
      address: '',
    }
    const request = { action: 'updateTopics', summary: '', input: 'x'.repeat(1_000), error: '', droppedBefore: 0 }
    table.apply('put', [{ ...row, ...request, outcome: 'failed', pool: 'users' } satisfies AuditRow])
  }
  for (let count = 0; count < POOL_CAPACITY.users; count++) put(count)
  const search = table.list({ search: 'y', limit: 1 }, systemClock)
  const other = new Promise((resolve) => setImmediate(resolve, 'other'))
  put(POOL_CAPACITY.users)
  expect(await Promise.race([search, other])).toBe('other')
  expect(await search).toEqual({ entries: [], hasMore: false })
})

test('a flood displaces only the entries of its own user and kind, in the same way after a snapshot', () => {
  const table = new AuditTable()
  const restored = new AuditTable()
  let count = 0
  const put = (user: string, action: string, pool: AuditRow['pool'] = 'users'): void => {
    const id = String(++count).padStart(9, '0')
    const row = { id, atMs: count, node: 'n0', user, userVerified: true, address: '', action, summary: '', input: '' }
    for (const one of [table, restored]) {
      one.apply('put', [{ ...row, outcome: 'succeeded', error: '', droppedBefore: 0, pool } satisfies AuditRow])
    }
  }
  put('root', 'updateTopics', 'administrators')
  put('bank', 'updateTopics')
  put('shop', 'deleteTopic')
  const flood = 3 * POOL_CAPACITY.users
  for (let at = 0; at < flood; at++) {
    put('shop', 'updateTopics')
    if (at === flood / 2) restored.load([...table.rows()].toReversed())
  }
  const rows = [...table.rows()].map(([, row]): AuditRow => wired(row))
  expect([...restored.rows()]).toEqual([...table.rows()])
  expect(rows.length).toBeLessThanOrEqual(POOL_CAPACITY.users + 1)
  expect(rows.slice(0, 4)).toMatchObject([
    { user: 'root' },
    { user: 'bank' },
    { action: 'deleteTopic' },
    { droppedBefore: flood - (rows.length - 3) },
  ])
})
