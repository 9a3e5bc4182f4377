import { afterEach, beforeEach, expect, test } from 'vitest'
import { register as recover } from '../../src/cli/commands/recovery/recover.ts'
import { RaftmqCode, RequestCode } from '../../src/remoting/codes.ts'
import { FakeCluster, type FakeNode } from '../support/fake-broker.ts'
import { runWith, type Outcome } from '../support/terminal.ts'

let cluster: FakeCluster
/** The nodes that received the recovery override. */
let overridden: FakeNode[] = []
/** The voter lists sent with the override. */
let voterLists = new Set<string | undefined>()
/** The nodes that drop the connection when they receive the override. */
let disconnecting: FakeNode[] = []

beforeEach(async () => {
  cluster = await FakeCluster.start({ nodes: 3 })
  cluster.leader = undefined
  overridden = []
  voterLists = new Set()
  disconnecting = []
  cluster.runtime = (node) => ({
    'raftmq.nodeId': `n${cluster.nodes.indexOf(node)}`,
    'raftmq.role': 'follower',
    'raftmq.voters': 'n0,n1,n2',
    'raftmq.trusted': 'false',
  })
  cluster.fault = (call, node) => {
    if (call.code === RequestCode.GET_ALL_CONSUMER_OFFSET) {
      return { code: 0, body: Buffer.from(JSON.stringify({ offsetTable: { 'T@b': {}, 'T@a': {}, 'U@a': {} } })) }
    }
    if (call.code !== RaftmqCode.ACCEPT_UNTRUSTED_VOTES) return undefined
    if (disconnecting.includes(node)) return 'disconnect'
    overridden.push(node)
    cluster.leader ??= node
    voterLists.add(call.fields.get('voters'))
    return { code: 0 }
  }
})

afterEach(() => cluster.close())

const command = runWith([recover])
const run = (...args: string[]): Promise<Outcome> =>
  command(['recover', '--broker', 'broker-a', '--unsafe', ...args, '-n', cluster.namesrv])

test('continues with the other nodes if one request fails, and reports the failure', async () => {
  disconnecting = cluster.nodes.slice(0, 1)
  const { notes, error } = await run('--yes')
  expect(new Set(overridden.map((node) => cluster.nodes.indexOf(node)))).toEqual(new Set([1, 2]))
  expect(notes).toContain('recovery enabled on: n1, n2\n')
  expect(error).toMatch(
    /^error: the request to n0 failed \(.+\)\. If broker-a does not elect a leader soon, repeat the command\n$/,
  )
})

test('sends the override to all available nodes', async () => {
  const { notes, error } = await run('--yes')
  expect([overridden.length, error]).toEqual([3, undefined])
  expect(notes).toContain('n0, n1, n2 will now elect the node with the most complete log\n')
  expect(notes).toMatch(/after a gap .* consumer groups that have to cross it: a, b$/m)
})

test('changes nothing in a dry run, or in a script without --yes', async () => {
  expect((await run('--dry-run')).notes).toContain('dry run: nothing was changed')
  expect((await run()).error).toContain('pass --yes')
  expect(overridden).toEqual([])
})

test('changes nothing if the available nodes are not a majority', async () => {
  const all = cluster.runtime
  cluster.runtime = (node) => ({ ...all?.(node), 'raftmq.voters': 'n0,n1,n2,n3,n4,n5' })
  const { error } = await run('--yes')
  expect(overridden).toEqual([])
  expect(error).toContain(
    'error: the available voters (n0, n1, n2) are not a majority of the voters (n0, n1, n2, n3, n4, n5)',
  )
})

test('counts a node with an empty disk as missing', async () => {
  const all = cluster.runtime
  const isSynced = new Map(cluster.nodes.map((node, index) => [node, index !== 1]))
  cluster.runtime = (node) => ({ ...all?.(node), 'raftmq.isSynced': String(isSynced.get(node)) })
  const { notes } = await run('--yes')
  expect(notes).toMatch(/n1 +empty/)
  expect(notes).toContain('Missing voters: n1 (of n0, n1, n2).')
  expect(notes).toContain('n0, n2 will now elect the node with the most complete log\n')
  // A node that returns later must not take part in the decision.
  expect([...voterLists]).toEqual(['n0,n2'])
  overridden = []
  for (const node of cluster.nodes.slice(1)) isSynced.set(node, false)
  const { error } = await run('--yes')
  expect(overridden).toEqual([])
  expect(error).toContain('the available voters (n0) are not a majority of the voters (n0, n1, n2)')
  expect(error).toContain('These nodes have empty disks and cannot vote: n1, n2')
})

test('requires exactly one recovery method, and -c with --force-single-node', async () => {
  expect((await run('--force-single-node')).error).toContain(
    "option '--force-single-node' cannot be used with option '--broker <name>'",
  )
  const withoutConfig = await command(['recover', '--force-single-node', '--yes'])
  expect(withoutConfig.error).toBe('error: --force-single-node requires -c with the .properties file of the node\n')
  expect(overridden).toEqual([])
})
