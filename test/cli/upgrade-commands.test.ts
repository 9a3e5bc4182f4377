import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { register as backup } from '../../src/cli/commands/recovery/backup.ts'
import { register as call } from '../../src/cli/commands/cluster/call.ts'
import { register as doctor } from '../../src/cli/commands/cluster/doctor.ts'
import { register as status } from '../../src/cli/commands/cluster/status.ts'
import { register as upgrade } from '../../src/cli/commands/cluster/upgrade.ts'
import { register as user } from '../../src/cli/commands/access/user.ts'
import type { Cluster, ClusterNode } from '../../src/index.ts'
import { environmentCredentials } from '../../src/process/environment-credentials.ts'
import { NEXT_LEVEL, nextLevelFeature } from '../../testkit/next-level.ts'
import { type Outcome, runWith, terminal } from '../support/terminal.ts'
import { startCluster } from '../support/cluster.ts'

const MORE_FEATURES = Symbol.for('raftmq.moreFeatures')
const LEVEL = NEXT_LEVEL - 1
const POLL = { timeout: 60_000 }

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({
    brokers: 2,
    properties: {
      authenticationEnabled: 'true',
      authorizationEnabled: 'true',
      initAuthenticationUser: '{"username":"root","password":"secret"}',
    },
  })
})
afterAll(() => cluster.close())

const commands = runWith([backup, call, doctor, status, upgrade, user])

function runAs(name: string, ...args: readonly string[]): Promise<Outcome> {
  const session = terminal()
  const connectionOptions = environmentCredentials({ RAFTMQ_ACCESS_KEY: name, RAFTMQ_SECRET_KEY: 'secret' })
  return commands([...args, '-n', cluster.namesrv], { ...session, io: { ...session.io, connectionOptions } })
}

/** Everything that the command prints when the administrator runs it. */
const root = async (...args: readonly string[]): Promise<string> => Object.values(await runAs('root', ...args)).join('')
const inA = (...args: readonly string[]): Promise<string> => root(...args, '--broker', 'broker-a')

async function upgradeNode(node: ClusterNode): Promise<void> {
  Reflect.set(globalThis, MORE_FEATURES, [nextLevelFeature])
  onTestFinished(() => void Reflect.deleteProperty(globalThis, MORE_FEATURES))
  await cluster.stop(node)
  await cluster.restart(node)
  await cluster.ready()
}

test('call reaches only public operations, with a valid request and the permission', async () => {
  expect(JSON.parse(await inA('call', 'describeUpgrade'))).toMatchObject({ level: LEVEL, members: { length: 3 } })
  expect(await inA('call', 'deleteTopic', '{"topic":"T"}')).toMatch(
    /not a public operation; this node has .*describeUpgrade/,
  )
  expect(await inA('call', 'finalizeUpgrade', '{"level":"2"}')).toContain('lacks a valid level')
  expect(await inA('call', 'finalizeUpgrade', '{"levle":1}')).toContain('has no field "levle"')
  expect(await inA('call', 'finalizeUpgrade', '{')).toContain('JSON')

  await root('user', 'create', 'shop', '--password', 'secret')
  for (const operation of ['describeUpgrade', 'finalizeUpgrade']) {
    expect((await runAs('shop', 'call', operation, '--broker', 'broker-a')).error).toMatch(/permission/)
  }
})

test('an upgrade is shown as pending until it is finalized, for each group', async () => {
  const [last, ...others] = cluster.nodes.filter(({ broker }) => broker === 'broker-a')
  if (last === undefined) throw new Error('broker-a has no nodes')
  expect(await inA('upgrade', 'finalize', '--yes')).toContain(`broker-a is already at feature level ${LEVEL}`)

  for (const node of others) await upgradeNode(node)
  await expect
    .poll(() => root('upgrade', 'status'), POLL)
    .toMatch(new RegExp(`n0: ${LEVEL}, .* level ${NEXT_LEVEL} waits for n0\nbroker-b .* finalized`))
  expect(await inA('upgrade', 'finalize', '--yes')).toContain(`n0 supports only level ${LEVEL}`)
  const pending = `broker-a is at feature level ${LEVEL}, and its upgrade to level ${NEXT_LEVEL} is not finalized`
  for (const command of ['status', 'doctor']) await expect.poll(() => root(command), POLL).toContain(pending)

  await upgradeNode(last)
  await expect.poll(() => inA('upgrade', 'status'), POLL).toContain(`ready to finalize level ${NEXT_LEVEL}`)
  expect(await inA('call', 'stamp')).toContain(`needs feature level ${NEXT_LEVEL}`)
  expect(await inA('upgrade', 'finalize', '--yes')).toContain(`broker-a is now at feature level ${NEXT_LEVEL}`)
  await expect.poll(() => inA('call', 'stamp'), POLL).toMatch(/^\d+\n$/)
  expect(await inA('upgrade', 'finalize', '--yes', '--level', String(LEVEL))).toContain('cannot be lowered')
  for (const command of ['status', 'doctor']) await expect.poll(() => root(command), POLL).not.toContain(pending)

  const dir = mkdtempSync(join(tmpdir(), 'raftmq-upgrade-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const file = join(dir, 'backup')
  await inA('backup', 'create', file)
  const check = (): Promise<Outcome> => commands(['backup', 'restore', file, '--dry-run'])
  expect((await check()).notes).toContain(`feature level ${NEXT_LEVEL}`)
  Reflect.deleteProperty(globalThis, MORE_FEATURES)
  expect((await check()).error).toContain(`this build supports only level ${LEVEL}`)
})
