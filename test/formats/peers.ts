/** The frames between the nodes of a group, and the calls that nodes and proxies forward. */
import { connect } from 'node:net'
import { expect } from 'vitest'
import { ForwardedSession } from '../../src/broker/foundation/api/context.ts'
import type { Operation } from '../../src/broker/foundation/api/operation.ts'
import {
  decodeCall,
  decodeOutcome,
  encodeCall,
  encodeOutcome,
} from '../../src/broker/foundation/forwarding/call-codec.ts'
import { proposeCommand } from '../../src/broker/foundation/forwarding/forwarded-commands.ts'
import { NONCE_BYTES, PeerProofs } from '../../src/broker/foundation/peers/peer-auth.ts'
import { helloOf, readHello, readRejection, removalOf } from '../../src/broker/foundation/peers/peer-handshake.ts'
import {
  encodePeerFrame,
  type PeerFrame,
  PeerFrameKind,
  PeerFrameSplitter,
} from '../../src/broker/foundation/peers/peer-wire.ts'
import { decodeFixed, encodeFixed } from '../../src/broker/foundation/peers/raft-layout.ts'
import { checkRemotingRequest } from '../../src/gateway/remoting/peer-requests.ts'
import { present } from '../../src/lib/assert.ts'
import { describe, type Description, isObject } from '../../src/lib/guards.ts'
import { isMessage } from '../../src/raft/protocol/message-guards.ts'
import type { Message } from '../../src/raft/protocol/message.ts'
import { operations, operationsByName } from '../../testkit/operations.ts'
import { opened } from '../support/open.ts'
import { until } from '../support/until.ts'
import { BROKER, clusterSecret, type Node, root } from './node.ts'

export interface PeerFixtures {
  /** A hello, challenge, proof and welcome, and a rejection of the same hello. */
  readonly handshake: readonly Buffer[]
  /** Sent on a service link, and the node's responses. */
  readonly requests: readonly Buffer[]
  readonly responses: readonly Buffer[]
  readonly raft: readonly { readonly frame: Buffer; readonly message: Message }[]
  readonly calls: readonly { readonly name: string; readonly bytes: Buffer; readonly request: unknown }[]
  readonly outcomes: readonly { readonly name: string; readonly bytes: Buffer; readonly result: unknown }[]
}

export const allOperations: ReadonlyMap<string, Operation> = new Map<string, Operation>([
  ...operationsByName,
  [proposeCommand.name, proposeCommand],
  [checkRemotingRequest.name, checkRemotingRequest],
])

const encode = (kind: PeerFrameKind, meta: unknown, ...payload: Uint8Array[]): Buffer =>
  Buffer.concat(encodePeerFrame(kind, meta, payload))
export const decode = (bytes: Buffer | undefined): PeerFrame =>
  present(new PeerFrameSplitter(1 << 20).push(present(bytes, 'a frame'))[0], 'a complete frame')

const header = { from: 'n1', to: 'n0', term: 2 }
const membership = {
  index: 1,
  membership: { voters: ['n0'], outgoing: ['n2'], learners: ['n1'], clusterId: 'cluster' },
}
const append = {
  session: 3,
  prevIndex: 4,
  prevTerm: 1,
  runs: [{ term: 2, first: 5, last: 6 }],
  commit: 4,
  durable: true,
}
const progress = { session: 3, match: 5, durable: 4, syncIncarnation: 7 }

/** Every optional field is present. */
const raftMessages: { readonly [Type in Message['type']]: Required<Extract<Message, { type: Type }>> } = {
  preVote: { type: 'preVote', ...header, lastIndex: 4, lastTerm: 1 },
  preVoteReply: {
    type: 'preVoteReply',
    ...header,
    granted: false,
    untrustedIncarnation: 7,
    keptDurable: true,
    hasMore: true,
  },
  vote: { type: 'vote', ...header, lastIndex: 4, lastTerm: 1, transfer: true },
  voteReply: { type: 'voteReply', ...header, granted: true, untrustedIncarnation: 7, keptDurable: true },
  append: { type: 'append', ...header, ...append, flush: true, memberships: [membership] },
  appendReply: { type: 'appendReply', ...header, ...progress, end: 6 },
  appendReject: {
    type: 'appendReject',
    ...header,
    session: 3,
    prevIndex: 5,
    hintIndex: 4,
    hintTerm: 1,
    syncIncarnation: 7,
  },
  heartbeat: {
    type: 'heartbeat',
    ...header,
    session: 3,
    round: 8,
    sent: 6,
    commit: 4,
    durable: true,
    flush: true,
    graceMs: 250,
  },
  heartbeatReply: {
    type: 'heartbeatReply',
    ...header,
    ...progress,
    round: 8,
    sent: 6,
    received: 6,
    isAwaited: true,
    diskBad: true,
    diskFull: true,
    unrepairableIndex: 1,
  },
  commit: { type: 'commit', ...header, session: 3, commit: 4 },
  stale: { type: 'stale', ...header },
  timeoutNow: { type: 'timeoutNow', ...header },
  snapshotChunk: {
    type: 'snapshotChunk',
    ...header,
    session: 3,
    transferId: 9,
    position: 10,
    meta: { start: { index: 4, term: 1 }, membership, byteLength: 100 },
  },
  snapshotReply: {
    type: 'snapshotReply',
    ...header,
    session: 3,
    transferId: 9,
    position: 100,
    done: true,
    match: 4,
    syncIncarnation: 7,
  },
  syncComplete: { type: 'syncComplete', ...header, syncIncarnation: 7 },
  bootstrapQuery: { type: 'bootstrapQuery', ...header, round: 8, members: ['n0', 'n1'] },
  bootstrapReply: { type: 'bootstrapReply', ...header, round: 8, empty: true, isSynced: false, start: 7 },
  bootstrap: { type: 'bootstrap', ...header, round: 8, start: 7 },
}

/** These have the fixed layout, in which `flush` and `durable` exclude each other. */
const fixedAppends: readonly Message[] = [
  { type: 'append', ...header, ...append, memberships: [] },
  { ...raftMessages.append, memberships: [], durable: false },
]

/** The compiler keeps this list complete. */
export const raftTypes = Object.keys(raftMessages)

function encodeRaft(message: Message): Buffer {
  const fixed = encodeFixed(message)
  return fixed === undefined ? encode(PeerFrameKind.raft, message) : encode(PeerFrameKind.fixedLayout, fixed)
}

const context = { principal: { username: root.accessKey }, session: new ForwardedSession('127.0.0.1', 1) }
const position = { topic: 'Plain', group: 'resumed', queueId: 0, queueOffset: 1 }
const puller = { remoteHost: '127.0.0.1', remotePort: 1, owner: '', topicsVersion: 0 }
const heartbeat = {
  clientId: 'client',
  language: 0,
  version: 1,
  address: '127.0.0.1:1',
  producerGroups: ['remote'],
  consumers: [],
  withoutSubscriptions: false,
}

/** A request for each method of `Peers.handle`. */
const serviceRequests: readonly (readonly [method: string, meta?: unknown, ...payload: Buffer[]])[] = [
  [
    'call',
    null,
    ...encodeCall(operations.getQueueBounds, context, { topic: 'Plain', queueId: 0 }, { timeoutMs: 60_000 }),
  ],
  ['caughtUp'],
  ['clientAddress'],
  ['clientPort'],
  ['clients.barrier'],
  ['clients.notify', { connectionId: 1e6, event: { kind: 'rebalance', group: 'resumed' } }],
  ['clients.pullOffsets', [{ ...position, owner: root.accessKey }]],
  [
    'clients.query',
    { connectionId: 1e6, query: { kind: 'offsets', topic: 'Plain', group: 'resumed' }, timeoutMs: 1_000 },
  ],
  [
    'clients.report',
    {
      kind: 'heartbeat',
      connectionId: 1,
      heartbeat,
      registrant: { principal: context.principal, session: { remoteHost: '127.0.0.1' } },
    },
  ],
  [
    'clients.report',
    { kind: 'unregister', connectionId: 1, username: root.accessKey, clientId: 'client', producerGroup: 'remote' },
  ],
  ['clients.report', { kind: 'closed', connectionId: 1 }],
  ['attempts', [['resumed', 1, 2]]],
  ['clock', false],
  [
    'deliveries',
    { term: 0, resetIndex: 0, positions: [{ topic: 'Plain', group: 'resumed', queueId: 0, queueOffset: 0 }] },
  ],
  ['disk'],
  ['entries', { first: 1e6, last: 1e6 }],
  [
    'fitness',
    {
      term: 0,
      hasLeader: false,
      appliedIndex: 1,
      fault: { cause: 'disk-full', detail: 'its disk is full' },
      nameServers: [{ address: '127.0.0.1:1', isLocal: true }],
      chosenLeader: 'n0',
      isLeaderFaint: true,
      isStarved: true,
      isChecked: true,
    },
  ],
  ['accessLeaseAge'],
  ['logStart'],
  ['pulls.resetTarget', { ...position, from: puller }],
  ['quotas.delivered', [['resumed', 1, 100]]],
  ['settings'],
  ['supportedLevel'],
  ['tier'],
  ['view', { role: 'follower', term: 0, leader: null }],
]

/** A value with every optional field. `variant` selects among alternatives. */
function sample(description: Description, variant: number): unknown {
  const of = (inner: Description): unknown => sample(inner, variant)
  switch (description.kind) {
    case 'string':
      return description.pattern === undefined ? 'a' : 'a'.repeat(16)
    case 'bytes':
      return Buffer.from('b')
    case 'json':
      return {}
    case 'boolean':
      return true
    case 'number':
      return Math.min(description.max, Math.max(description.min, 1))
    case 'literal':
      return description.choices[variant % description.choices.length]
    case 'optional':
      return of(description.value)
    case 'either':
      return of(present(description.choices[variant % description.choices.length], 'a choice'))
    case 'list':
      return [of(description.item)]
    case 'tuple':
      return description.items.map(of)
    case 'record':
      return { [String(of(description.key))]: of(description.item) }
    case 'struct':
      return Object.fromEntries(Object.entries(description.fields).map(([name, field]) => [name, of(field)]))
    case 'unknown':
      break
  }
  return undefined
}

const VARIANTS = 10

function samplesOf(guard: Operation['request']): unknown[] {
  const values = Array.from({ length: VARIANTS }, (_, variant) => sample(describe(guard), variant)).filter(guard)
  return [...new Map(values.map((value) => [JSON.stringify(value), value])).values()]
}

/**
 * Authenticates with the frame `hello`, sends `requests`, and returns all frames of the handshake and the responses by
 * id.
 */
async function exchange({ peerPort }: Node, hello: Buffer, requests: readonly Buffer[]) {
  const socket = connect({ host: '127.0.0.1', port: peerPort })
  opened({ close: () => socket.destroy() })
  const splitter = new PeerFrameSplitter(1 << 20)
  const received = new Array<Buffer>()
  socket.on('error', () => undefined)
  socket.on('data', (chunk: Buffer) =>
    received.push(...splitter.push(chunk).map(({ kind, meta, payload }) => encode(kind, meta, payload))),
  )
  const ask = (frame: Buffer): Promise<Buffer> => {
    socket.write(frame)
    return until('a frame from the node', () => received.shift())
  }
  const challenge = await ask(hello)
  const proof = encode(PeerFrameKind.proof, null, proofsOf(hello, challenge).ofDialler())
  const welcome = await ask(proof)
  const { kind, meta } = decode(welcome)
  expect(kind, JSON.stringify(meta)).toBe(PeerFrameKind.welcome)
  const responses: Buffer[] = []
  for (const request of requests) {
    if (decode(request).kind === PeerFrameKind.oneway) socket.write(request)
    else responses.push(await ask(request))
  }
  socket.destroy()
  return { handshake: [hello, challenge, proof, welcome], responses }
}

function proofsOf(hello: Buffer | undefined, challenge: Buffer | undefined): PeerProofs {
  const { meta, payload: dialler } = decode(hello)
  return new PeerProofs(clusterSecret, present(readHello(meta), 'a valid hello'), {
    dialler,
    acceptor: decode(challenge).payload,
  })
}

/** Removes from a response the tier's path on this machine, and the settings, whose list differs between builds. */
function portable(frame: Buffer): Buffer {
  const { kind, meta: head } = decode(frame)
  if (!isObject(head) || !isObject(head['meta'])) return frame
  const { meta } = head
  if ('url' in meta) return encode(kind, { ...head, meta: { ...meta, url: '/tier' } })
  return 'brokerName' in meta ? encode(kind, { ...head, meta: { brokerName: meta['brokerName'] } }) : frame
}

export async function writePeerFixtures(
  node: Node,
  clusterId: string,
  level: number,
  nowMs: number,
): Promise<PeerFixtures> {
  const names = { group: BROKER, brokerName: BROKER, brokerClusterName: 'DefaultCluster', id: 'n1', clusterId }
  const levels = { featureLevel: level, supportedLevel: level }
  const identity = {
    ...names,
    ...levels,
    incarnation: 'incarnation',
    peerAddress: undefined,
    maxUnflushedBytes: 1 << 20,
    nowMs,
  }
  const hello = encode(PeerFrameKind.hello, helloOf(identity, 'n0', 'service'), Buffer.alloc(NONCE_BYTES, 1))
  const requests = [
    encode(PeerFrameKind.oneway, { method: 'clients.report', meta: { kind: 'closed', connectionId: 2 } }),
    encode(PeerFrameKind.ping, null),
    ...serviceRequests.map(([method, meta = null, ...payload], id) =>
      encode(PeerFrameKind.request, { id, method, meta }, ...payload),
    ),
  ]
  const { handshake, responses } = await exchange(node, hello, requests)
  const heads = responses.map((frame) => JSON.stringify(decode(frame).meta))
  expect(heads.filter((head) => /malformed|unknown peer method/.test(head))).toEqual([])
  const rejection = removalOf(identity, 'n1')
  const all = [...allOperations]
  return {
    handshake: [
      ...handshake,
      encode(PeerFrameKind.rejection, rejection, proofsOf(hello, handshake[1]).ofAcceptor(rejection)),
    ],
    requests,
    responses: responses.map(portable),
    raft: [...Object.values(raftMessages), ...fixedAppends].map((message) => ({
      frame: encodeRaft(message),
      message,
    })),
    calls: all.flatMap(([name, operation]) =>
      samplesOf(operation.request).map((request) => ({
        name,
        request,
        bytes: Buffer.concat(encodeCall(operation, context, request, { timeoutMs: 1_000 })),
      })),
    ),
    outcomes: all.flatMap(([name, operation]) =>
      samplesOf(operation.result).map((result) => ({
        name,
        result,
        bytes: Buffer.concat(encodeOutcome(undefined, result)),
      })),
    ),
  }
}

/** An archive has a sample of all that its release accepts. 0.5.0 serves these, but calls neither. */
const NEVER_CALLED: ReadonlySet<string> = new Set(['remotingRequest', 'getStuckQueues'])
const isCalled = ({ name }: { readonly name: string }): boolean => !NEVER_CALLED.has(name)

export function verifyPeerFrames({ handshake, raft, calls, outcomes }: PeerFixtures): void {
  const proofs = proofsOf(handshake[0], handshake[1])
  const proof = decode(handshake[2])
  const welcome = decode(handshake[3])
  const rejection = decode(handshake[4])
  expect(proofs.isOfDialler(proof.payload)).toBe(true)
  expect(proofs.isOfAcceptor(welcome.payload, present(readHello(welcome.meta), 'a valid welcome'))).toBe(true)
  expect(proofs.isOfAcceptor(rejection.payload, readRejection(rejection.meta))).toBe(true)
  for (const { frame, message } of raft) {
    const { meta } = decode(frame)
    const decoded = Buffer.isBuffer(meta) ? decodeFixed(meta, message.from, message.to) : meta
    expect([isMessage(decoded), decoded]).toEqual([true, message])
    expect(encodeRaft(message), message.type).toEqual(frame)
  }
  for (const { name, bytes, request } of calls.filter(isCalled)) {
    expect(
      decodeCall(bytes, (one) => allOperations.get(one)),
      name,
    ).toMatchObject({ operation: { name }, request, principal: context.principal })
  }
  for (const { name, bytes, result } of outcomes.filter(isCalled)) {
    // A body of several buffers arrives as one.
    const body: unknown = isObject(result) ? result['body'] : undefined
    const isSplit = Array.isArray(body) && body.every((part) => Buffer.isBuffer(part))
    const expected = isObject(result) && isSplit ? { ...result, body: Buffer.concat(body) } : result
    expect(decodeOutcome(present(allOperations.get(name), name).result, bytes), name).toEqual([undefined, expected])
  }
}

/** What an older peer relies on in a response: its kind, its error, and the type or the field names of its value. */
function outlineOf(frame: Buffer): object {
  const { kind, meta: head, payload } = decode(frame)
  const { id, error, meta } = isObject(head) ? head : {}
  const fields = Object.fromEntries(Object.keys(isObject(meta) ? meta : {}).map((name) => [name, true]))
  const outcome = payload.length === 0 ? undefined : decodeOutcome(operations.getQueueBounds.result, payload)
  return { kind, id, error, type: typeof meta, fields, outcome }
}

export async function verifyPeerServices(node: Node, { handshake, requests, responses }: PeerFixtures): Promise<void> {
  const current = await exchange(node, present(handshake[0], 'a hello'), requests)
  expect(current.responses.map(outlineOf)).toMatchObject(responses.map(outlineOf))
}
