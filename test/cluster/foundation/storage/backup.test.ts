/** `raftmq backup create` and `raftmq backup restore`. */
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { register as memberCommand } from '../../../../src/cli/commands/cluster/member.ts'
import { register as backupCommand } from '../../../../src/cli/commands/recovery/backup.ts'
import { leaderAddress } from '../../../../src/client/admin/base/connection.ts'
import { pendingMessages } from '../../../../src/client/admin/messages/pending-messages.ts'
import { ScriptFilters } from '../../../../src/client/admin/consumer-groups/script-filters.ts'
import { Access, Admin, AdminConnection, Producer, TransactionProducer } from '../../../../src/client/index.ts'
import { unusedPorts } from '../../../../src/local-cluster/free-ports.ts'
import { parseNodeStatus } from '../../../../src/net/status/node-status.ts'
import { verifyBackup } from '../../../../src/tools/backup/backup-file.ts'
import { HEAD_BYTES, SEALED_BYTES } from '../../../../src/tools/backup/encryption.ts'
import { takeBackup } from '../../../../src/tools/backup/take-backup.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import { RaftmqCode, RequestCode, ResponseCode } from '../../../../src/remoting/codes.ts'
import { bodies as amqpBodies, Client } from '../../../gateway/amqp/harness.ts'
import { opened } from '../../../support/open.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { runWith } from '../../../support/terminal.ts'
import { consume, newGroup, PATIENT, raftmq, restore, startNode } from '../../support/restored-groups.ts'
import { startCluster } from '../../../support/cluster.ts'
import { PATIENT_SENDS } from '../../../support/tolerate-stalls.ts'
import { BrokerStats } from '../../../../src/client/admin/brokers/broker-stats.ts'

const root = { accessKey: 'root', secretKey: 'root-secret' }
const app = { accessKey: 'app', secretKey: 'app-secret' }
const emptied = (file: Record<string, string>) => ({ ...file, storePathRootDir: temporaryDirectory() })

test('a group restored at other addresses has the messages, offsets, timers, transactions and users', async () => {
  const security = { authenticationEnabled: 'true', authorizationEnabled: 'true' }
  const initAuthenticationUser = '{"username":"root","password":"root-secret"}'
  const cluster = opened(
    await startCluster({
      scriptFilters: true,
      properties: { ...security, initAuthenticationUser, fileReservedTime: '48' },
    }),
  )
  const old = { namesrv: cluster.namesrv, ...root }
  const connection = opened(new AdminConnection(old))
  await new Admin(connection).createTopic({ topic: 'T', queues: 1 })
  await new Admin(connection).updateConfig('broker-a', { fileReservedTime: '720' })
  const access = new Access(connection)
  await access.createUser(app.accessKey, { password: app.secretKey })
  await access.setAcl(app.accessKey, [{ resource: '*', actions: ['All'], sourceIps: [], decision: 'Allow' }])
  await new ScriptFilters(connection).set('filtered', '() => false')
  await new Admin(connection).setQuota({ type: 'topic', name: 'limited', messagesPerSecond: 5 })
  // Leaves more membership entries in the log.
  await cluster.addNode()
  const producer = opened(new Producer(old))
  const transactions = opened(new TransactionProducer({ ...old, group: 'tx', check: () => 'unknown' }))
  await Promise.all([producer.start(), transactions.start()])
  await producer.send({ topic: 'T', body: 'consumed' })
  await consume(old, 'readers', (bodies) => bodies.length > 0)
  await producer.send({ topic: 'T', body: 'unread' })
  const { recallHandle = '' } = await producer.send({ topic: 'T', body: 'tomorrow', delayMs: 86_400_000 })
  await producer.send({ topic: 'T', body: 'soon', delayMs: 5_000 })
  await transactions.send({ topic: 'T', body: 'pending' }, () => 'unknown')

  const path = join(temporaryDirectory(), 'backup')
  const group = await connection.brokerOf('broker-a')
  const asApp = opened(new AdminConnection({ ...old, ...app }))
  await expect(takeBackup({ connection: asApp, group, path })).rejects.toThrow('only a super user')
  const state = { sent: 0, isRunning: true }
  const load = (async () => {
    while (state.isRunning) await producer.send({ topic: 'T', body: `load-${state.sent++}` })
  })()
  await vi.waitFor(() => expect(state.sent).toBeGreaterThan(5), PATIENT)
  const acknowledged = state.sent - 1
  const onPlainPasswords = vi.fn<() => void>()
  await takeBackup({ connection, group, path, onPlainPasswords }).finally(() => {
    state.isRunning = false
  })
  expect(onPlainPasswords).toHaveBeenCalledOnce()
  await load
  await producer.send({ topic: 'T', body: 'after the backup' })
  const lostAtMs = Date.now()
  expect(statSync(path).mode & 0o777).toBe(0o600)

  // The old group keeps running. The third node starts empty and copies the others.
  const { namesrv, nodes } = await newGroup(security)
  for (const node of nodes.slice(0, 2)) expect(await restore(path, node)).toMatchObject({ error: undefined })
  const brokers = await Promise.all(nodes.map(startNode))
  await vi.waitFor(() => expect(brokers.every(({ status }) => status.isReady)).toBe(true), PATIENT)
  const restored = { namesrv, ...app }
  const { filters } = await new ScriptFilters(opened(new AdminConnection(restored))).list()
  const [loss, ...others] = await vi.waitUntil(async () => {
    const [node] = await opened(new Admin(restored)).nodes()
    const { losses } = parseNodeStatus(node?.runtime ?? new Map())
    return losses.length > 0 && losses
  }, PATIENT)
  expect([loss, others]).toMatchObject([{ maxBytes: Infinity, isUnclean: true }, []])
  expect(loss?.acknowledgedFromMs).toBeLessThanOrEqual(lostAtMs)
  expect(loss?.acknowledgedUntilMs).toBeGreaterThan(lostAtMs)
  expect(filters).toMatchObject([{ group: 'filtered', source: '() => false' }])
  expect(await opened(new Admin(restored)).quotas()).toMatchObject([{ name: 'limited', messagesPerSecond: 5 }])
  const checker = opened(
    new TransactionProducer({
      ...old,
      namesrv,
      group: 'tx',
      check: ({ body }) => (body.toString() === 'pending' ? 'commit' : 'rollback'),
    }),
  )
  const sender = opened(new Producer({ ...restored, ...PATIENT_SENDS }))
  await Promise.all([checker.start(), sender.start()])
  await sender.send({ topic: 'T', body: 'new' })
  // Registers the producer, so that the broker can check back.
  await checker.send({ topic: 'T', body: 'rolled back' }, () => 'rollback')
  const restoredConnection = opened(new AdminConnection(restored))
  await new Admin(restoredConnection).updateConfig('broker-a', {
    transactionCheckInterval: '1000',
    transactionTimeOut: '1000',
  })
  const scheduled = async (): Promise<string[]> =>
    (await pendingMessages(restoredConnection, { kind: 'scheduled', limit: 10 })).items.map(({ message }) =>
      message.body.toString(),
    )
  expect(await scheduled()).toContain('tomorrow')
  await sender.recall({ topic: 'T', recallHandle })
  expect(await scheduled()).not.toContain('tomorrow')
  const expected = ['unread', 'soon', 'pending', 'new']
  const bodies = await consume(restored, 'readers', (seen) => expected.every((body) => seen.includes(body)))
  const loaded = bodies.filter((body) => body.startsWith('load-'))
  expect(bodies.filter((body) => !loaded.includes(body)).toSorted()).toEqual(expected.toSorted())
  expect(loaded.length).toBeGreaterThanOrEqual(acknowledged)
  expect(new Set(loaded)).toEqual(new Set(loaded.map((_, n) => `load-${n}`)))
  // The new files omit this key.
  expect((await new BrokerStats(restoredConnection).config('broker-a')).get('fileReservedTime')).toBe('720')

  // The node that started empty is now needed for a quorum.
  await vi.waitFor(
    async () => expect(await restoredConnection.brokers()).toMatchObject([{ addresses: { size: 3 } }]),
    PATIENT,
  )
  await brokers[0]?.close()
  await sender.send({ topic: 'T', body: 'after a failover' })
  await producer.send({ topic: 'T', body: 'the old group is undisturbed' })
})

test('restores a log that retention has shortened, with its queue offsets', async () => {
  const properties = { mappedFileSizeCommitLog: String(1024 * 1024), fileReservedTime: '0' }
  const cluster = opened(await startCluster({ nodes: 1, properties }))
  const connection = opened(new AdminConnection({ namesrv: cluster.namesrv }))
  const admin = new Admin(connection)
  await admin.createTopic({ topic: 'T', queues: 1 })
  const producer = opened(new Producer({ namesrv: cluster.namesrv, compressOverBytes: Infinity }))
  await producer.start()
  const sendLarge = (n: number) => producer.send({ topic: 'T', body: String(n).padEnd(700_000) })
  await admin.createTopic({ topic: 'Keyed', deduplicationWindowMs: 3_600_000 })
  const keyed = { topic: 'Keyed', body: 'x', idempotencyKey: 'key' }
  const { messageId } = await producer.send(keyed)
  for (let n = 0; n < 5; n++) await sendLarge(n)
  await vi.waitFor(async () => {
    await connection.leader(await connection.brokerOf('broker-a'), { code: RequestCode.DELETE_EXPIRED_COMMITLOG })
    expect(await admin.topicStats('T')).toMatchObject([{ minOffset: 4 }])
  }, PATIENT)
  await producer.send({ topic: 'T', body: '5' })
  const path = join(temporaryDirectory(), 'backup')
  const outcome = await raftmq(['backup', 'create', path, '-n', cluster.namesrv])
  expect(outcome.notes).toMatch(
    /^copying: .* \(100%\)\nverifying: .* \(100%\)\nbacked up broker-a at commit index \d+/m,
  )
  expect((await verifyBackup({ path })).startIndex).toBeGreaterThan(1)

  const { namesrv, nodes } = await newGroup({})
  for (const node of nodes) await restore(path, node)
  await Promise.all(nodes.map(startNode))
  expect((await restore(path, { ...nodes[0], storePathRootDir: temporaryDirectory() })).error).toMatch('n6 is running')
  expect((await consume({ namesrv }, 'readers', (bodies) => bodies.length > 1)).toSorted()).toEqual(['4', '5'])
  expect(await opened(new Admin({ namesrv })).topicStats('T')).toMatchObject([{ minOffset: 4, maxOffset: 6 }])
  // Only the snapshot knows this message, whose segment is deleted.
  const another = opened(new Producer({ namesrv, ...PATIENT_SENDS }))
  await another.start()
  expect(await another.send(keyed)).toMatchObject({ messageId, wasDeduplicated: true })
})

test('a group that is restored in place has the members of its log, also after those entries have expired', async () => {
  const settings = { mappedFileSizeCommitLog: String(1024 * 1024), fileReservedTime: '0' }
  const { namesrv, nodes } = await newGroup(settings)
  const [kept = {}, replaced = {}, added = {}]: Record<string, string>[] = nodes
  // The files of the first two nodes never learn of the third.
  const dLegerPeers = kept['dLegerPeers']?.split(';').slice(0, 2).join(';') ?? ''
  const keptFile = { ...kept, dLegerPeers }
  const replacedFile = { ...replaced, dLegerPeers }
  const brokers = await Promise.all([keptFile, replacedFile].map(startNode))
  const run = runWith([memberCommand, backupCommand])
  const succeeds = (...args: string[]) =>
    vi.waitFor(
      async () => expect((await run([...args, '--broker', 'broker-a', '-n', namesrv])).error).toBeUndefined(),
      PATIENT,
    )
  const address = added['dLegerPeers']?.split('n7-')[1] ?? ''
  await succeeds('member', 'add', '--id', 'n7', '--address', address)
  brokers.push(await startNode(added))
  await succeeds('member', 'replace', '--id', 'n6', '--with', 'n7', '--yes')
  const [withEntries = '', path = ''] = ['a', 'b'].map((name) => join(temporaryDirectory(), name))
  await succeeds('backup', 'create', withEntries)
  const connection = opened(new AdminConnection({ namesrv }))
  const admin = new Admin(connection)
  await admin.createTopic({ topic: 'T', queues: 1 })
  const producer = opened(new Producer({ namesrv, compressOverBytes: Infinity, ...PATIENT_SENDS }))
  await producer.start()
  for (let n = 0; n < 3; n++) await producer.send({ topic: 'T', body: String(n).padEnd(700_000) })
  await vi.waitFor(async () => {
    const group = await connection.brokerOf('broker-a')
    await connection.leader(group, { code: RequestCode.DELETE_EXPIRED_COMMITLOG })
    const runtime = await admin.runtimeInfo(leaderAddress(group))
    expect(Number(runtime.get('raftmq.startIndex'))).toBeGreaterThan(1)
  }, PATIENT)
  await succeeds('backup', 'create', path)
  for (const broker of brokers.slice(0, 2)) await broker.close()
  expect((await restore(path, emptied(keptFile))).error).toMatch('n7 is running')
  await brokers[2]?.close()

  const members = new RegExp(`members, from the backup's log: n5 at \\S+, n7 at ${address}\n`)
  expect((await restore(withEntries, emptied(keptFile))).notes).toMatch(members)
  expect((await restore(path, emptied(replacedFile))).error).toMatch('n6 is not among the members')
  const files = [keptFile, added].map(emptied)
  for (const file of files) expect((await restore(path, file)).notes).toMatch(members)
  await Promise.all(files.map(startNode))
  await consume({ namesrv }, 'readers', (bodies) => bodies.includes('2'))
})

test('restores JMS queues and durable subscriptions, and redelivers what was unacknowledged', async () => {
  const cluster = opened(await startCluster({ nodes: 1, amqp: true }))
  const identity = { container_id: 'billing' }
  const durable = [{ address: 'topic://news', durable: 2 }, { name: 'all' }] as const
  const before = new Client(cluster, 0, identity)
  await before.receiver(...durable)
  await before.send('topic://news', 'kept')
  await before.send('jobs', 'held', 'done', 'new')
  await (await before.receiver('jobs')).one()
  const worker = new Client(cluster)
  const { delivery } = await (await worker.receiver('jobs')).one()
  delivery.accept()
  // A round trip sends the outcome, and the close waits until it is stored.
  await worker.sender('jobs')
  await worker.close()
  const path = join(temporaryDirectory(), 'backup')
  expect(await raftmq(['backup', 'create', path, '-n', cluster.namesrv])).toMatchObject({ error: undefined })

  const { nodes } = await newGroup({})
  for (const node of nodes) await restore(path, node)
  const [port = 0] = await unusedPorts(1, systemRandom)
  const amqp = { enableAmqp: 'true', amqpPort: String(port) }
  const brokers = await Promise.all(nodes.map((node, at) => startNode(at === 0 ? { ...node, ...amqp } : node)))
  await vi.waitFor(() => expect(brokers.every(({ status }) => status.isReady)).toBe(true), PATIENT)
  const after = new Client(cluster, 0, { ...identity, port })
  // The subscription is in use until the restored lease of the old connection expires.
  expect(amqpBodies(await (await after.receiver(...durable)).take(1))).toEqual(['kept'])
  expect(await (await after.receiver('jobs')).drain()).toEqual(['held', 'new'])
})

test('refuses a damaged backup and overwrites nothing', async () => {
  const cluster = opened(await startCluster({ nodes: 1 }))
  const dir = temporaryDirectory()
  const path = join(dir, 'backup')
  await raftmq(['backup', 'create', path, '-n', cluster.namesrv])
  const bytes = readFileSync(path)
  expect((await raftmq(['backup', 'create', path, '-n', cluster.namesrv])).error).toMatch('already exists')
  expect([readdirSync(dir), readFileSync(path).equals(bytes)]).toEqual([['backup'], true])
  expect((await raftmq(['backup', 'restore', path, '--dry-run'])).notes).toMatch('is a valid backup of broker-a')

  const node = { brokerName: 'broker-a', storePathRootDir: join(dir, 'store') }
  const damaged = join(dir, 'damaged')
  const positions = Array.from({ length: 60 }, (_, n) => Math.floor((n / 59) ** 2 * (bytes.length - 1)))
  for (const variant of [
    ...positions.map((at) => bytes.map((byte, n) => (n === at ? byte ^ 1 : byte))),
    ...positions.map((at) => bytes.subarray(0, at)),
    Buffer.concat([bytes, Buffer.of(0)]),
  ]) {
    writeFileSync(damaged, variant)
    await expect(verifyBackup({ path: damaged })).rejects.toMatchObject({ code: 'BACKUP_DAMAGED' })
  }
  expect((await restore(damaged, node)).error).toMatch('is not a valid backup')
  expect((await restore(path, { ...node, brokerName: 'broker-b' })).error).toMatch('is a backup of broker-a')
  expect(existsSync(node.storePathRootDir)).toBe(false)

  const used = join(dir, 'used')
  mkdirSync(used)
  writeFileSync(join(used, 'file'), 'mine')
  for (const key of ['storePathRootDir', 'storePathCommitLog']) {
    expect((await restore(path, { ...node, [key]: used })).error).toMatch('is not empty')
  }
  expect(readdirSync(used)).toEqual(['file'])

  expect((await restore(path, node)).error).toBeUndefined()
  expect((await restore(path, node)).error).toMatch('is not empty')
})

test('restores an encrypted backup only with its passphrase, and only if it is unmodified', async () => {
  const cluster = opened(await startCluster({ nodes: 1 }))
  const producer = opened(new Producer({ namesrv: cluster.namesrv, compressOverBytes: Infinity }))
  await producer.start()
  await producer.send({ topic: 'T', body: 'confidential'.padEnd(2_500_000) })
  const dir = temporaryDirectory()
  const [path = '', plain = '', damaged = '', secret = ''] = ['backup', 'create', 'plain', 'damaged', 'secret'].map(
    (name) => join(dir, name),
  )
  const passphrase = 'correct horse'
  writeFileSync(secret, `${passphrase}\n`)
  const withSecret = ['--passphrase-file', secret]
  expect((await raftmq(['backup', 'create', path, '-n', cluster.namesrv, ...withSecret])).notes).toMatch('encrypted')
  expect((await raftmq(['backup', 'create', plain, '-n', cluster.namesrv])).notes).not.toMatch('warning')
  const bytes = readFileSync(path)
  expect([bytes, readFileSync(plain)].map((file) => file.includes('confidential'))).toEqual([false, true])

  for (const file of [{ path }, { path, passphrase: 'wrong' }, { path: plain, passphrase }]) {
    await expect(verifyBackup(file)).rejects.toMatchObject({ code: 'BACKUP_PASSPHRASE' })
  }
  const head = bytes.subarray(0, HEAD_BYTES)
  const chunk = (number: number): Buffer => bytes.subarray(HEAD_BYTES + number * SEALED_BYTES).subarray(0, SEALED_BYTES)
  const node = { brokerName: 'broker-a', storePathRootDir: join(dir, 'store') }
  for (const [parts, reason] of [
    [[head, chunk(1), chunk(0), chunk(2)], 'chunk 1 was'],
    [[head, chunk(0)], 'chunk 1 was'],
    [[bytes.subarray(0, -1), Buffer.of((bytes.at(-1) ?? 0) ^ 1)], 'chunk 3 was'],
    [[bytes, Buffer.of(0)], 'bytes instead of'],
    [[head], 'truncated'],
  ] as const) {
    writeFileSync(damaged, Buffer.concat(parts))
    expect((await restore(damaged, node, ...withSecret)).error).toMatch(reason)
    expect(existsSync(node.storePathRootDir)).toBe(false)
  }

  vi.stubEnv('RAFTMQ_BACKUP_PASSPHRASE', passphrase)
  const checked = await raftmq(['backup', 'restore', path, '--dry-run']).finally(() => vi.unstubAllEnvs())
  expect(checked.notes).toMatch('is a valid backup')
  const { namesrv, nodes } = await newGroup({})
  for (const each of nodes.slice(0, 2)) await restore(path, each, ...withSecret)
  await Promise.all(nodes.slice(0, 2).map(startNode))
  await consume({ namesrv }, 'readers', (bodies) => bodies.includes('confidential'))
})

test('interrupted backups make room for a new one, and running ones do not', async () => {
  const { namesrv } = opened(await startCluster({ nodes: 1 }))
  const connect = (): AdminConnection => opened(new AdminConnection({ namesrv }))
  const first = connect()
  const second = connect()
  const third = connect()
  const group = await first.brokerOf('broker-a')
  const open = (connection: AdminConnection) =>
    connection.invoke(leaderAddress(group), { code: RaftmqCode.OPEN_BACKUP })
  const read = (connection: AdminConnection, id = '') =>
    connection.invoke(leaderAddress(group), { code: RaftmqCode.READ_BACKUP, header: { id, position: 0 } })
  const running = (await open(first)).fields.get('id')
  await read(first, running)
  // A caller that is aborted while its backup opens never learns the id, so it cannot close it.
  await open(second)
  expect((await open(third)).code).toBe(ResponseCode.SYSTEM_BUSY)
  expect((await open(first)).code).toBe(ResponseCode.SYSTEM_BUSY)
  expect((await open(second)).code).toBe(ResponseCode.SUCCESS)
  second.close()
  await vi.waitFor(async () => expect((await open(third)).code).toBe(ResponseCode.SUCCESS), PATIENT)
  expect((await read(first, running)).code).toBe(ResponseCode.SUCCESS)
})
