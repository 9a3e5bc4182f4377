/** Growing a single node with a corrupt log into a group (docs/operations/membership.md). */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startBroker } from '../../../../src/server/main.ts'
import type { RunningBroker } from '../../../../src/server/running-broker.ts'
import { register } from '../../../../src/cli/commands/cluster/clean.ts'
import { unusedPorts } from '../../../../src/local-cluster/free-ports.ts'
import { startNamesrv } from '../../../../src/process/start-namesrv.ts'
import { localNamesrvOptions } from '../../../../src/local-cluster/cluster-directory.ts'
import { Admin, Producer, PushConsumer } from '../../../../src/client/index.ts'
import { type Clock, systemClock } from '../../../../src/lib/clock.ts'
import { silentLog, type Log } from '../../../../src/lib/log.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import { opened } from '../../../support/open.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { runWith } from '../../../support/terminal.ts'
import { until } from '../../../support/until.ts'
import { nodeConfiguration } from '../../../support/cluster.ts'

const cli = runWith([register])
const warnings: string[] = []
const log: Log = {
  ...silentLog,
  warn: (_fields, text) => warnings.push(text),
  error: (_fields, text) => warnings.push(text),
}
/** How far the nodes' monotonic clock is ahead of the system's. */
let aheadMs = 0
const clock: Clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + aheadMs }

async function start(properties: Readonly<Record<string, string>>): Promise<RunningBroker> {
  const parts = { log, clock, random: systemRandom, pid: process.pid }
  return opened(await startBroker(nodeConfiguration(properties), parts))
}

interface GrowingGroup {
  readonly namesrv: string
  readonly admin: Admin
  readonly leader: RunningBroker
  /** Adds a learner and starts it, without waiting for its initial sync. */
  readonly add: (id: string) => Promise<RunningBroker>
  readonly isSynced: (id: string) => Promise<boolean>
}

const MESSAGES = 300

/** Stores 300 messages on one node, applies `corrupt` to its first segment and restarts it. */
async function startCorrupt(corrupt: (segment: Buffer) => void): Promise<GrowingGroup> {
  warnings.length = 0
  const dir = temporaryDirectory()
  const { port } = opened(await startNamesrv(localNamesrvOptions(dir, 0), silentLog))
  const namesrv = `127.0.0.1:${port}`
  const ports = await unusedPorts(6, systemRandom)
  const addressOf = (id: string): string => `127.0.0.1:${ports[Number(id.slice(1))]}`
  const propertiesFor = (id: string): Readonly<Record<string, string>> => ({
    brokerName: 'broker-a',
    enableDLegerCommitLog: 'true',
    namesrvAddr: namesrv,
    brokerIP1: '127.0.0.1',
    bindAddress: '127.0.0.1',
    vipChannel: 'false',
    mappedFileSizeCommitLog: '65536',
    dLegerSelfId: id,
    dLegerPeers: [...new Set(['n0', id])].map((each) => `${each}-${addressOf(each)}`).join(';'),
    storePathRootDir: join(dir, id),
    listenPort: String(ports[3 + Number(id.slice(1))]),
  })
  const before = await start(propertiesFor('n0'))
  await until('the node is ready', () => before.status.isReady)
  const producer = new Producer({ namesrv, group: 'test-producers' })
  await producer.start()
  for (let at = 0; at < MESSAGES; at++) {
    await producer.send({ topic: 'traffic', body: `${at} of many ${'x'.repeat(1_000)}` })
  }
  await producer.close()
  await before.close()
  const segment = join(dir, 'n0', 'commitlog', '0'.repeat(20))
  const bytes = readFileSync(segment)
  corrupt(bytes)
  writeFileSync(segment, bytes)

  const leader = await start(propertiesFor('n0'))
  await until('the node is the leader', () => leader.status.isReady)
  const admin = opened(new Admin({ namesrv }))
  return {
    namesrv,
    admin,
    leader,
    async add(id) {
      await admin.changeMembers('broker-a', { change: 'add', id, peerAddress: addressOf(id) })
      return start(propertiesFor(id))
    },
    async isSynced(id) {
      const row = (await admin.members('broker-a')).members.find((member) => member.id === id)
      return row?.isInitialSyncComplete === true && row.lagEntries === 0
    },
  }
}

test('a single node with a corrupt message grows to three, and the new nodes serve all other messages', async () => {
  const group = await startCorrupt((bytes) => bytes.write('X', bytes.indexOf('9 of many') + 2))
  await group.add('n1')
  await until('the leader reports the unrecoverable entry', () =>
    warnings.some((text) => text.includes('rereading them from disk')),
  )
  expect(await group.isSynced('n1')).toBe(false)
  aheadMs += 60_000
  await until('n1 has caught up', () => group.isSynced('n1'))
  await group.add('n2')
  await until('n2 has caught up', () => group.isSynced('n2'))
  for (const id of ['n1', 'n2']) await group.admin.changeMembers('broker-a', { change: 'promote', id })
  await group.leader.close()

  const consumer = new PushConsumer({ namesrv: group.namesrv, group: 'readers', from: 'first' }).subscribe('traffic')
  const seen: number[] = []
  await consumer.run((message) => {
    seen.push(Number.parseInt(message.body.toString()))
    return Promise.resolve()
  })
  await until('all intact messages are delivered', () => seen.length >= MESSAGES - 1)
  const producer = new Producer({ namesrv: group.namesrv, group: 'test-producers' })
  await producer.start()
  for (let at = MESSAGES; at < MESSAGES + 20; at++) await producer.send({ topic: 'traffic', body: String(at) })
  await producer.close()
  await until('the later messages are delivered', () => seen.length >= MESSAGES + 19)
  await consumer.close()
  const all = Array.from({ length: MESSAGES + 20 }, (_, at) => at)
  expect(seen.toSorted((a, b) => a - b)).toEqual(all.filter((at) => at !== 9))
})

test('a corrupt topic creation blocks the initial sync until the operator deletes that segment', async () => {
  const group = await startCorrupt((bytes) => bytes.write('X', bytes.indexOf('traffic')))
  await group.add('n1')
  await until('the leader reports the unrecoverable entry', () =>
    warnings.some((text) => text.includes('rereading them from disk')),
  )
  aheadMs += 60_000
  await until('the leader logs the reason', () => warnings.some((text) => text.includes('may have changed topics')))
  expect(await group.isSynced('n1')).toBe(false)
  await group.admin.updateConfig('broker-a', { fileReservedTime: '0' })
  expect((await cli(['clean', 'log', '--yes', '-n', group.namesrv, '--broker', 'broker-a'])).error).toBeUndefined()
  await until('the new member has caught up', () => group.isSynced('n1'))
})
