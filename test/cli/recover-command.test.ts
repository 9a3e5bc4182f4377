import { afterEach, beforeEach, expect, test } from 'vitest'
import { register as recover } from '../../src/cli/commands/recover.ts'
import { RaftmqCode } from '../../src/remoting/codes.ts'
import { FakeCluster, type FakeNode } from '../support/fake-broker.ts'
import { runWith, type Outcome } from '../support/terminal.ts'

let cluster: FakeCluster
/** Nodes that accepted that logs in doubt elect. */
let told: FakeNode[] = []
/** Whose votes count then, as each was told. */
let deciding = new Set<string | undefined>()
/** Nodes whose connection breaks when they are asked to. */
let broken: FakeNode[] = []

beforeEach(async () => {
  cluster = await FakeCluster.start({ nodes: 3 })
  cluster.leader = undefined
  told = []
  deciding = new Set()
  broken = []
  cluster.runtime = (node) => ({
    'raftmq.nodeId': `n${cluster.nodes.indexOf(node)}`,
    'raftmq.role': 'follower',
    'raftmq.voters': 'n0,n1,n2',
    'raftmq.trusted': 'false',
  })
  cluster.fault = (call, node) => {
    if (call.code !== RaftmqCode.ACCEPT_DOUBT) return undefined
    if (broken.includes(node)) return 'cut'
    told.push(node)
    deciding.add(call.fields.get('voters'))
    return { code: 0 }
  }
})

afterEach(() => cluster.close())

const command = runWith([recover])
const run = (...words: string[]): Promise<Outcome> =>
  command(['recover', '--broker', 'broker-a', '--unsafe', ...words, '-n', cluster.namesrv])

test('a node that does not answer keeps none of the others from being told, and is named', async () => {
  broken = cluster.nodes.slice(0, 1)
  const { notes, error } = await run('--confirm')
  expect(new Set(told.map((node) => cluster.nodes.indexOf(node)))).toEqual(new Set([1, 2]))
  expect(notes).toContain('told: n1, n2\n')
  expect(error).toMatch(/^error: n0 was not told \(.+\): if nobody leads broker-a soon, say it again\n$/)
})

test('all that answer are told', async () => {
  const { notes, error } = await run('--confirm')
  expect([told.length, error]).toEqual([3, undefined])
  expect(notes).toContain('n0, n1, n2: the best of these logs is elected now\n')
})

test('nobody is told without --confirm', async () => {
  const { notes } = await run()
  expect(told).toEqual([])
  expect(notes).toContain('Nothing was changed.')
})

test('nobody is told while those that answer are no majority: what they are told would outlive the decision', async () => {
  const all = cluster.runtime
  cluster.runtime = (node) => ({ ...all?.(node), 'raftmq.voters': 'n0,n1,n2,n3,n4,n5' })
  const { error } = await run('--confirm')
  expect(told).toEqual([])
  expect(error).toContain(
    'error: the available voters (n0, n1, n2) are not a majority of the voters (n0, n1, n2, n3, n4, n5)',
  )
})

test('an empty disk counts as one that is missing: it has no vote, and nobody is elected by what the others are told', async () => {
  const all = cluster.runtime
  const isFilled = new Map(cluster.nodes.map((node, at) => [node, at !== 1]))
  cluster.runtime = (node) => ({ ...all?.(node), 'raftmq.filled': String(isFilled.get(node)) })
  const { notes } = await run('--confirm')
  expect(notes).toMatch(/n1 +empty/)
  expect(notes).toContain('n1 of n0, n1, n2 is missing.')
  expect(notes).toContain('n0, n2: the best of these logs is elected now\n')
  // Whoever comes back meanwhile is none of them.
  expect([...deciding]).toEqual(['n0,n2'])
  told = []
  for (const node of cluster.nodes.slice(1)) isFilled.set(node, false)
  const { error } = await run('--confirm')
  expect(told).toEqual([])
  expect(error).toContain('the available voters (n0) are not a majority of the voters (n0, n1, n2)')
  expect(error).toContain('Without a vote, as the disk is empty: n1, n2')
})

test('it is said which way a group is to lead again, and of which node the data is', async () => {
  const neither = await command(['recover', '--unsafe', '--confirm', '-n', cluster.namesrv])
  expect(neither.error).toBe('error: specify --broker, or --force-single-node if only one node survives\n')
  expect((await run('--force-single-node')).error).toContain(
    "option '--force-single-node' cannot be used with option '--broker <name>'",
  )
  const nameless = await command(['recover', '--force-single-node', '--confirm'])
  expect(nameless.error).toBe('error: say which node: -c with the .properties file that it is started with\n')
  expect(told).toEqual([])
})
