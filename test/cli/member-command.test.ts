import { PassThrough } from 'node:stream'
import { Command } from 'commander'
import { expect, test } from 'vitest'
import { register } from '../../src/cli/commands/cluster/member.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { sharedCluster } from '../support/cluster.ts'

const cluster = sharedCluster()

function sink(parts: string[]): PassThrough {
  const stream = new PassThrough()
  stream.on('data', (chunk: Buffer) => parts.push(chunk.toString()))
  return stream
}

async function run(...args: string[]): Promise<{ readonly out: string; readonly notes: string }> {
  const out: string[] = []
  const notes: string[] = []
  const program = new Command('raftmq').exitOverride()
  const io = { input: new PassThrough(), output: sink(out), stderr: sink(notes), clock: systemClock }
  register(program, { ...io, interrupted: () => new AbortController().signal })
  const target = ['-n', cluster.namesrv, '--broker', 'broker-a']
  await program.parseAsync(['member', ...args.slice(0, 1), ...target, ...args.slice(1)], { from: 'user' })
  await new Promise(setImmediate)
  return { out: out.join(''), notes: notes.join('') }
}

test('lists members, adds a learner and removes it', async () => {
  const list = await run('list')
  const leader = cluster.leader()?.id ?? ''
  expect(list.out.split('\n')[0]).toMatch(/^node +role +peer address +synced +lag entries +last contact$/)
  expect(list.out).toMatch(new RegExp(`${leader} +leader +127.0.0.1:\\d+ +yes +0 +–`))

  const added = await run('add', '--id', 'n3', '--address', '127.0.0.1:39')
  expect(added.notes).toContain('added n3 to broker-a as a learner; start it with dLegerSelfId=n3')
  expect(added.out).toMatch(/n3 +learner +127.0.0.1:39 +no/)

  const removed = JSON.parse((await run('remove', '--id', 'n3', '--yes', '--json')).out) as unknown
  expect(removed).toMatchObject({ broker: 'broker-a', isChanging: false, removed: ['n3'] })
  expect(removed).toMatchObject({
    members: [{ id: 'n0' }, { id: 'n1' }, { id: 'n2', role: 'voter', isInitialSyncComplete: true }],
  })
})

test('move changes a peer address without a restart', async () => {
  const moved = cluster.nodes.find(({ id }) => id !== cluster.leader()?.id)?.id ?? ''
  const before = (await run('list')).out
  const port = new RegExp(`${moved} +voter +127.0.0.1:(\\d+)`).exec(before)?.[1] ?? ''
  const { out, notes } = await run('move', '--id', moved, '--address', `localhost:${port}`)
  expect(notes).toContain(`changed the peer address of ${moved} in broker-a to localhost:${port}`)
  expect(out).toMatch(new RegExp(`${moved} +voter +localhost:${port} +yes`))
  await expect(run('move', '--id', moved, '--address', 'nowhere')).rejects.toThrow(
    'invalid address "nowhere": use host:port',
  )
})

test('explains why a membership change is rejected', async () => {
  await expect(run('promote', '--id', 'n7')).rejects.toThrow('the group has no member n7 (RAFT_UNKNOWN_MEMBER)')
  await expect(run('add', '--id', 'x', '--address', 'a:1')).rejects.toThrow('invalid node id "x": use an id such as n3')
  await expect(run('add', '--id', 'n8', '--address', 'nowhere')).rejects.toThrow(
    'invalid address "nowhere": use host:port',
  )
})
