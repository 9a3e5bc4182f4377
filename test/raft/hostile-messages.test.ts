/** Sends replicas messages that no correct peer would. None may stop, and the group must still elect and commit. */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { isMessage } from '../../src/raft/protocol/message-guards.ts'
import { maxAcceptedTerm } from '../../src/raft/core/message-validation.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { ScriptedGroup } from './scripted-group.ts'

const ids = ['n0', 'n1', 'n2']
const MAX = Number.MAX_SAFE_INTEGER
const CEILING = maxAcceptedTerm(new ManualClock().nowMs())

/** Scripted groups are deterministic, so this reveals the cluster id that `bootstrappedGroup` generates. */
async function bootstrapTranscript(): Promise<string[]> {
  const group = new ScriptedGroup()
  for (const command of ['group n0 n1 n2', 'boot n0 n1 n2']) await group.run(command)
  return group.run('stabilize n0 n1 n2')
}

const clusterId = /"clusterId":"(\w+)"/.exec((await bootstrapTranscript()).join())?.[1]

/** A group led by n0 in which entries 1 to 3 of term 1 are committed on all nodes. */
async function bootstrappedGroup(): Promise<ScriptedGroup> {
  const group = new ScriptedGroup()
  for (const command of ['bootstrap n0 n1 n2', 'propose n0 2', 'stabilize n0 n1 n2']) await group.run(command)
  return group
}

/** Delivers the message only if it passes the type guard, as the transport does. */
async function inject(group: ScriptedGroup, message: unknown, payload: readonly Uint8Array[] = []): Promise<string[]> {
  return isMessage(message) && ids.includes(message.to) ? group.inject({ message, payload }) : []
}

/** Advances time until a new entry is committed on all nodes. Returns the transcript. */
async function recover(group: ScriptedGroup): Promise<string[]> {
  const lines: string[] = []
  for (let round = 0; round < 100; round++) {
    // One clock runs faster, or equal timeouts would split every vote.
    const ticks = ids.flatMap((id, at) => [`tick ${id} ${at === round % 3 ? 400 : 200}`, 'stabilize n0 n1 n2'])
    for (const command of ticks) lines.push(...(await group.run(command)))
    const leader = (await group.run('status')).find((line) => line.includes(' leader '))?.slice(0, 2)
    if (leader === undefined) continue
    const index = /proposes \((\d+)/.exec((await group.run(`propose ${leader}`)).join())?.[1]
    const after = await group.run('stabilize n0 n1 n2')
    if (ids.every((id) => after.includes(`${id} commits ${index}`))) return lines
  }
  throw new Error(`the group did not recover: ${(await group.run('status')).join('; ')}`)
}

const fatalLines = (lines: readonly string[]): readonly string[] => lines.filter((line) => line.includes(' fails: '))

/** Entries in the format of the simulated disk. */
const framesOf = (runs: readonly { term: number; first: number; last: number }[]): Uint8Array[] =>
  runs.flatMap(({ term, first, last }) =>
    Array.from(
      { length: Math.min(4, last - first + 1) },
      (_, at) => new Uint8Array(Float64Array.of(first + at, term, 7, 0).buffer),
    ),
  )

const small = fc.integer({ min: 0, max: 5 })
const number = fc.oneof(
  { arbitrary: small, weight: 6 },
  { arbitrary: fc.constantFrom(2 ** 31, 2 ** 32, CEILING, CEILING + 1, 2 ** 52, MAX - 1, MAX), weight: 2 },
)
const junk = fc.constantFrom(-1, 0.5, NaN, Infinity, '1', null, undefined, [], {}, 2n ** 63n, true)
const id = fc.constantFrom(...ids, 'n9', 'constructor')
const idList = fc.array(id, { maxLength: 3 })
const membership = fc.record({
  index: small,
  membership: fc.record({
    voters: idList,
    outgoing: idList,
    learners: idList,
    removed: idList,
    clusterId: fc.constantFrom(clusterId, 'other'),
  }),
})
const fields = (...names: string[]): Record<string, fc.Arbitrary<number>> =>
  Object.fromEntries(names.map((name) => [name, number]))
const flag = fc.boolean()
const bodies: Readonly<Record<string, Record<string, fc.Arbitrary<unknown>>>> = {
  preVote: fields('lastIndex', 'lastTerm'),
  preVoteReply: { granted: flag },
  vote: { ...fields('lastIndex', 'lastTerm'), transfer: flag },
  voteReply: { granted: flag },
  append: {
    ...fields('session', 'prevIndex', 'prevTerm', 'commit'),
    runs: fc.array(fc.record(fields('term', 'first', 'last')), { maxLength: 2 }),
    memberships: fc.array(membership, { maxLength: 1 }),
    durable: flag,
  },
  appendReply: fields('session', 'match', 'end', 'durable', 'syncIncarnation'),
  appendReject: fields('session', 'prevIndex', 'hintIndex', 'hintTerm', 'syncIncarnation'),
  heartbeat: { ...fields('session', 'round', 'sent', 'commit'), durable: flag },
  heartbeatReply: fields(
    'session',
    'round',
    'sent',
    'received',
    'match',
    'durable',
    'syncIncarnation',
    'unrepairableIndex',
  ),
  commit: fields('session', 'commit'),
  stale: {},
  timeoutNow: {},
  snapshotChunk: {
    ...fields('session', 'transferId', 'position'),
    meta: fc.record({ start: fc.record(fields('index', 'term')), membership, byteLength: fc.constant(MAX) }),
  },
  snapshotReply: { ...fields('session', 'transferId', 'position', 'match', 'syncIncarnation'), done: flag },
  syncComplete: fields('syncIncarnation'),
  bootstrapQuery: { round: number, members: idList },
  bootstrapReply: { ...fields('round', 'start'), empty: flag, isSynced: flag },
  bootstrap: fields('round', 'start'),
}

const head = { from: id, to: fc.constantFrom(...ids), term: fc.oneof(fc.constant(1), number) }
const anyMessage = fc.oneof(
  ...Object.entries(bodies).map(([type, body]) => fc.record({ type: fc.constant(type), ...head, ...body })),
)
/** Replies with the leader's term and a valid session, which random fields rarely produce. */
const inSession = anyMessage.chain((message) =>
  fc
    .constantFrom({ from: 'n1', session: 2 }, { from: 'n2', session: 3 })
    .map((peer) => ({ ...message, ...peer, to: 'n0', term: 1, syncIncarnation: 0 })),
)
const mistyped = fc.tuple(anyMessage, fc.nat(), junk).map(([message, at, value]) => {
  const names = Object.keys(message)
  return { ...message, [names[at % names.length] ?? '']: value }
})

test('arbitrary messages stop no replica and do not prevent elections', async () => {
  const messages = fc.array(fc.oneof(anyMessage, inSession, mistyped), { minLength: 1, maxLength: 12 })
  const property = fc.property(messages, async (all) => {
    const group = await bootstrappedGroup()
    const lines: string[] = []
    for (const message of all) lines.push(...(await inject(group, message)))
    lines.push(...(await recover(group)))
    expect(fatalLines(lines)).toEqual([])
  })
  await fc.assert(property, { numRuns: Number(process.env['RAFTMQ_PROPERTY_RUNS'] ?? 150) })
})

test('a follower that claims to be stuck at entry 0 does not stop its leader', async () => {
  const reply = { type: 'heartbeatReply', from: 'n1', to: 'n0', term: 1, session: 2, round: 0, syncIncarnation: 0 }
  const lines = await inject(await bootstrappedGroup(), {
    ...reply,
    sent: 0,
    received: 0,
    match: 0,
    durable: 0,
    unrepairableIndex: 0,
  })
  expect(fatalLines(lines)).toEqual([])
})

describe('terms', () => {
  const vote = { type: 'vote', from: 'n9', lastIndex: 3, lastTerm: 1, transfer: true }

  test.each([MAX, MAX - 1, 2 ** 52, CEILING + 10_000])('%i is ignored', async (term) => {
    const group = await bootstrappedGroup()
    for (const to of ids) expect(await inject(group, { ...vote, to, term })).toEqual([])
  })

  test('elections still work after repeated jumps to the highest accepted term and a restart', async () => {
    const group = await bootstrappedGroup()
    for (let term = 2; term < MAX; term *= 2) {
      for (const [at, to] of ids.entries()) await inject(group, { ...vote, to, term: term / 2 ** at })
    }
    await inject(group, { ...vote, to: 'n0', term: CEILING })
    for (const command of ['sync n0 n1 n2', 'crash n0 n1 n2', 'boot n0 n1 n2']) await group.run(command)
    expect(fatalLines(await recover(group))).toEqual([])
  })
})

describe('a forged leader', () => {
  const base = { from: 'n9', to: 'n1', term: 2, session: 1 }
  const append = { ...base, type: 'append', prevIndex: 3, prevTerm: 1, commit: 0, durable: true, memberships: [] }
  const run = { term: 2, first: 4, last: 4 }
  const withMembership = (voters: string[], outgoing: string[] = []): object => ({
    runs: [run],
    memberships: [{ index: 4, membership: { voters, outgoing, learners: [], clusterId } }],
  })

  test.each<[string, object]>([
    ['entries with a gap', { runs: [{ term: 2, first: 5, last: 5 }] }],
    ['entries of a future term', { runs: [{ term: 9, first: 4, last: 4 }] }],
    ['a replacement of the first entry', { prevIndex: 0, prevTerm: 0, runs: [{ term: 2, first: 1, last: 1 }] }],
    ['a replacement of committed entries', { prevIndex: 1, runs: [{ term: 2, first: 2, last: 2 }] }],
    ['a second leader of the term', { term: 1, runs: [{ term: 1, first: 4, last: 4 }] }],
    ['a membership without voters', withMembership([])],
    ['a membership of unknown nodes', withMembership(['x', 'y'])],
    ['a joint membership with unknown nodes', withMembership(['x', 'y'], ids)],
  ])('cannot change the state with %s', async (_, change) => {
    const group = await bootstrappedGroup()
    const before = await group.run('status')
    const message = { ...append, runs: [run], ...change }
    await inject(group, message, framesOf(message.runs))
    await group.run('sync n1')
    expect(await group.run('status')).toEqual(before)
  })

  test('cannot truncate the log by announcing entries without sending them', async () => {
    const group = await bootstrappedGroup()
    for (const command of ['propose n0', 'deliver n0>n1', 'sync n1']) await group.run(command)
    expect(await inject(group, { ...append, runs: [run] })).toEqual([
      expect.stringMatching(/expected frames to end at \d+, got 3/),
    ])
    expect(await inject(group, { ...append, runs: [run] }, framesOf([run]))).toContain('n1 truncates after 3')
  })

  test('does not block elections with snapshots that never end', async () => {
    const group = await bootstrappedGroup()
    const membership = { index: 1, membership: { voters: ids, outgoing: [], learners: [], clusterId } }
    const meta = { start: { index: 100, term: 2 }, membership, byteLength: 1e9 }
    const chunk = { ...base, type: 'snapshotChunk', transferId: 1, position: 0, meta }
    for (const to of ids) expect((await inject(group, { ...chunk, to })).join()).toContain('in term 2')
    expect(fatalLines(await recover(group))).toEqual([])
  })
})
