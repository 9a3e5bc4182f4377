/** Tests `raftmq lost` and `raftmq recover` from the built package against real processes. */
import { commandWord } from '../../../../src/lib/command-word.ts'
import { join } from 'node:path'
import { afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import { Producer } from '../../../../src/client/index.ts'
import type { NodeProcess } from '../../../../src/local-cluster/node-process.ts'
import { ProcessCluster, type ProcessClusterOptions } from '../../../../src/local-cluster/process-cluster.ts'
import { distDir } from '../../../../testkit/paths.ts'
import { buildPackage, PackageProcesses } from '../../../support/package-processes.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { until } from '../../../support/until.ts'

const processes = new PackageProcesses()
let dir = ''
let cluster: ProcessCluster | undefined
let producer: Producer | undefined

beforeAll(buildPackage)

beforeEach(() => {
  dir = temporaryDirectory()
})

afterEach(async () => {
  await producer?.close()
  producer = undefined
  await processes.end()
  await cluster?.kill()
  cluster = undefined
})

async function startGroup(
  options: Pick<ProcessClusterOptions, 'flush' | 'replication' | 'disk' | 'properties'>,
): Promise<ProcessCluster> {
  cluster = await ProcessCluster.start({ nodes: 3, dir, distDir, ...options })
  return cluster
}

/** The standard output of a command, which must succeed. `status` may also report a group without a leader. */
async function output(group: ProcessCluster, ...args: string[]): Promise<string> {
  const run = processes.raftmq(dir, [...args, '-n', group.namesrv])
  const code = await run.exit
  if (code === 0 || (args[0] === 'status' && run.output() !== '')) return run.output()
  throw new Error(`raftmq ${args.join(' ')} exited with ${code}: ${run.errors()}`)
}

/** Resolves with the leader once `status` shows `mode` and `nodes` running nodes. */
function waitForLeader(group: ProcessCluster, mode: string, nodes: number): Promise<NodeProcess> {
  return until(`${nodes} nodes are up with a leader in ${mode}`, async () => {
    const status = await output(group, 'status').catch(() => '')
    const leader = /^ {2}(n\d) .* leader\b/m.exec(status)?.[1]
    const up = status.match(/^ {2}n\d .* (leader|follower)\b/gm) ?? []
    return status.includes(mode) && up.length === nodes ? group.nodes.find(({ id }) => id === leader) : undefined
  })
}

async function startProducer(group: ProcessCluster): Promise<Producer> {
  producer = new Producer({ namesrv: group.namesrv, group: 'p' })
  await producer.start()
  return producer
}

test('messages lost in an async failover are listed, resent and marked individually', async () => {
  // A leader without followers stops acknowledging after an election timeout, which must outlast a stall.
  const timeouts = Object.entries({ raftElectionTimeoutMinMs: '3000', raftElectionTimeoutMaxMs: '3500' })
  const group = await startGroup({ flush: 'sync', replication: 'async', disk: 'plain', properties: () => timeouts })
  const old = await waitForLeader(group, 'flush sync, replication async', 3)
  const sender = await startProducer(group)
  await sender.send({ topic: 'demo', body: 'kept', keys: 'k0' })
  // The first sends wait for their commit, until the log records that the leader acknowledges early.
  for (let sent = 0; sent < 100; sent++) await sender.send({ topic: 'deleted', body: 'kept' })
  // The last sends were acknowledged before they were replicated.
  await until('all entries are committed on all nodes', async () => {
    const rows = (await output(group, 'status')).matchAll(/ (?:leader|follower) +(\d+) +(\d+) /g)
    return new Set([...rows].flatMap(([, last, committed]) => [last, committed])).size === 1
  })
  const others = group.nodes.filter(({ id }) => id !== old.id)
  await Promise.all(others.map((node) => node.kill()))
  // The leader keeps acknowledging within the loss bound until it detects the loss of its quorum.
  await Promise.all([
    sender.send({ topic: 'demo', body: 'waiting', keys: 'k1', delayMs: 10 }),
    sender.send({ topic: 'deleted', body: 'lost', keys: 'k2' }),
    sender.send({ topic: 'demo', body: 'lost', keys: 'k3' }),
  ])
  await old.kill()

  for (const node of others) node.start()
  const next = await waitForLeader(group, 'replication async', 2)
  expect(next.id).not.toBe(old.id)
  expect(await output(group, 'status')).toMatch(
    /Messages acknowledged between .* may be lost .* unknown until the former leader rejoins/,
  )
  old.start()
  const counted = await until('the loss is counted', async () =>
    (await output(group, 'status')).split('\n').find((line) => line.includes('all are saved')),
  )
  expect(counted).toContain('Their number is at most 3')
  const directory = join(old.plan.dir, 'store')
  await expect
    .poll(() => output(group, 'status'))
    .toContain(`run on ${old.id}: raftmq lost list --dir ${commandWord(directory)}\n`)

  const lost = (...args: string[]) => processes.raftmq(dir, ['lost', ...args, '--dir', directory])
  const listed = lost('list', '-n', group.namesrv)
  expect(await listed.exit, listed.errors()).toBe(0)
  expect(listed.output()).toMatch(/^topic +queue +offset +keys +stored +state\n(.* k\d .* lost\n){3}$/)
  await output(group, 'topic', 'delete', 'deleted', '--yes')
  const resent = lost('resend', '-n', group.namesrv)
  expect(await resent.exit).toBe(1)
  expect(resent.errors()).toBe('resent 2 messages\nraftmq: 1 message not sent: topic deleted does not exist\n')
  const again = lost('resend', '-n', group.namesrv)
  expect(await again.exit).toBe(1)
  expect(again.errors()).toContain('resent 0 messages\n')
  const marked = lost('list', '--json', '-n', group.namesrv)
  expect(await marked.exit).toBe(0)
  const rows: unknown = JSON.parse(marked.output())
  expect(rows).toHaveLength(3)
  expect(rows).toEqual(
    expect.arrayContaining([
      expect.objectContaining({ topic: 'demo', keys: 'k1', queueOffset: null, isResent: true }),
      expect.objectContaining({ topic: 'deleted', keys: 'k2', isResent: false }),
      expect.objectContaining({ topic: 'demo', keys: 'k3', isResent: true }),
    ]),
  )
  const consumed = await output(group, 'consume', '-t', 'demo', '-g', 'g', '--from', 'first', '--count', '3')
  expect(consumed.trim().split('\n').toSorted()).toEqual(['kept', 'lost', 'waiting'])

  expect(await output(group, 'status')).toContain('raftmq lost resend')
  await output(group, 'topic', 'create', 'deleted')
  await expect.poll(() => lost('resend', '-n', group.namesrv).exit).toBe(0)
  expect(await output(group, 'status')).not.toContain('lost')
})

test('`recover` lets two nodes with untrusted logs elect a leader without the third', async () => {
  const group = await startGroup({ flush: 'async', replication: 'sync', disk: 'write-back' })
  await waitForLeader(group, 'flush async, replication sync', 3)
  const sender = await startProducer(group)
  for (let n = 0; n < 20; n++) await sender.send({ topic: 'demo', body: `message ${n}` })
  await Promise.all(group.nodes.map((node) => node.kill()))
  const [first, second, gone] = group.nodes
  first?.start()
  second?.start()
  await until(
    'both nodes report an untrusted log',
    async () => ((await output(group, 'status').catch(() => '')).match(/log possibly incomplete/g) ?? []).length === 2,
  )

  const recover = (...args: string[]) =>
    processes.raftmq(dir, ['recover', '--broker', 'broker-a', ...args, '-n', group.namesrv])
  const withoutUnsafe = recover()
  expect(await withoutUnsafe.exit).toBe(2)
  expect(withoutUnsafe.errors()).toContain('error: recovery may lose acknowledged messages; add --unsafe')
  const dryRun = recover('--dry-run')
  expect(await dryRun.exit, dryRun.errors()).toBe(0)
  expect(dryRun.errors()).toMatch(
    /^n0 +possibly incomplete .*\nn1 +possibly incomplete .*\nMissing voters: n2 \(of n0, n1, n2\)\.$/m,
  )
  expect(dryRun.errors()).toContain('dry run: nothing was changed')
  expect(await output(group, 'status')).toContain('broker-a: no leader')

  const done = recover('--unsafe', '--yes')
  expect(await done.exit, done.errors()).toBe(0)
  expect(done.errors()).toContain('n0, n1 will now elect the node with the most complete log')
  expect(done.errors()).toMatch(/after a gap .* consumer groups that have to cross it: none$/m)
  await waitForLeader(group, 'flush async, replication sync', 2)
  expect(await output(group, 'status')).toMatch(
    /Messages acknowledged between .* may be lost .* cannot be known, because the logs may be incomplete/,
  )
  const late = recover('--unsafe', '--yes')
  expect(await late.exit).toBe(1)
  expect(late.errors()).toMatch(/error: broker-a already has a leader \(n\d\); no recovery is needed/)
  await sender.send({ topic: 'demo', body: 'after' })
  // A node that returns later adopts the group's log.
  gone?.start()
  await waitForLeader(group, 'flush async, replication sync', 3)
})
