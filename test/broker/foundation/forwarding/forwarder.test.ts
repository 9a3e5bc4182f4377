import { expect, test } from 'vitest'
import type { CallOutcome } from '../../../../src/broker/foundation/api/operation.ts'
import { forwardingNode, type ForwardingOptions } from '../../../support/forwarding.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { ForwardedSession } from '../../../../src/broker/foundation/api/context.ts'
import { callAsync, type OperationName, operations, type RequestOf } from '../../../../testkit/operations.ts'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'

const context = { principal: { username: 'app' }, session: new ForwardedSession('10.0.0.1', 1) }
const message = { topic: 'T', queueId: 0, body: Buffer.from('a'), bornMs: 1 }
const queue = { topic: 'T', queueId: 0 }

/** Node n0 in a group led by n1. `respond` simulates the leader. */
function follower(respond: (attempt: number) => ReturnType<NonNullable<ForwardingOptions['respond']>>) {
  const clock = new ManualClock()
  const leadership = { isReady: false, isAlone: false, isReadOnly: false }
  const node = forwardingNode({ clock, leadership, respond: (_call, attempt) => respond(attempt) })
  node.elect('n1', 1)
  const call = <Name extends OperationName>(operation: Name, request: RequestOf<Name>, deadlineInMs?: number) => {
    const deadlineMs = deadlineInMs === undefined ? undefined : clock.monotonicMs() + deadlineInMs
    const result = callAsync(node.api, operation, { ...context, deadlineMs }, request)
    for (let step = 0; step < 300; step++) clock.advance(10)
    return result
  }
  return { ...node, leadership, call }
}

const peerError = (lost: string) => ({ lost })
const bounds: CallOutcome<unknown> = [undefined, { min: 0, max: 7 }]
const notLeader: CallOutcome<unknown> = [brokerError('BROKER_NOT_LEADER', '')]

test.each([
  ['no response', peerError('PEER_TIMEOUT')],
  ['a malformed response', bounds],
])('a request that must not take effect twice has an unknown outcome after %s', async (_name, response) => {
  const { call, forwarded } = follower(() => response)
  const failure = { code: 'BROKER_OUTCOME_UNKNOWN' }
  await expect(call('sendBack', { group: 'g', offset: 0, delayLevel: 0 })).rejects.toMatchObject(failure)
  expect(forwarded).toHaveLength(1)
})

test('a send without a response is repeated with the same id, and its outcome stays unknown', async () => {
  const { call, forwarded } = follower((attempt) => (attempt === 1 ? peerError('PEER_TIMEOUT') : notLeader))
  await expect(call('send', message)).rejects.toMatchObject({ code: 'BROKER_OUTCOME_UNKNOWN' })
  expect(forwarded[0]?.request).toMatchObject({ sendId: expect.any(String), body: message.body })
  expect(forwarded[1]?.request).toEqual(forwarded[0]?.request)
})

test('a send does not overtake one that a silent, deposed leader has not answered', () => {
  const clock = new ManualClock()
  const { api, elect, forwarded } = forwardingNode({ clock })
  const send = (topic: string): void => api.call(operations.send, context, { ...message, topic }, () => {})
  elect('n1', 1)
  send('a')
  clock.turn()
  elect('n2', 2)
  send('b')
  clock.advance(300)
  expect(forwarded).toMatchObject([
    { peer: 'n1', request: { topic: 'a' } },
    { peer: 'n2', request: { topic: 'a' } },
    { peer: 'n2', request: { topic: 'b' } },
  ])
})

test('a peer cannot forward an operation that concerns its own node', async () => {
  const [error] = await forwardingNode().receive(operations.getConfig, {})
  expect(error).toMatchObject({ code: 'BROKER_INVALID_PARAMETER', message: 'getConfig cannot be forwarded' })
})

test.each([
  ['is unreachable', peerError('PEER_UNREACHABLE')],
  ['has stepped down', notLeader],
])('a send is retried while the leader %s, and then fails as not stored', async (_name, response) => {
  const { call, forwarded } = follower(() => response)
  await expect(call('send', message)).rejects.toMatchObject({ code: 'BROKER_NOT_LEADER' })
  expect(forwarded.length).toBeGreaterThan(10)
})

test('a recall that reached a leader has an unknown outcome when no other leader is found', async () => {
  const recall = { topic: 'T', recallHandle: '' }
  const lost = follower((attempt) => peerError(attempt === 1 ? 'PEER_TIMEOUT' : 'PEER_UNREACHABLE'))
  await expect(lost.call('recall', recall)).rejects.toMatchObject({ code: 'BROKER_OUTCOME_UNKNOWN' })
  const unsent = follower(() => peerError('PEER_UNREACHABLE'))
  await expect(unsent.call('recall', recall)).rejects.toMatchObject({ code: 'BROKER_NOT_LEADER' })
})

test('the session of a forwarded request closes with the connection from the forwarding node', () => {
  const link = { isClosed: false }
  const session = new ForwardedSession('10.0.0.1', 1, link)
  expect(session.closed).toBe(false)
  link.isClosed = true
  expect(session.closed).toBe(true)
})

test("retries end at the caller's deadline", async () => {
  const { call, forwarded } = follower(() => notLeader)
  await expect(call('send', message, 100)).rejects.toMatchObject({ code: 'BROKER_NOT_LEADER' })
  expect(forwarded.length).toBeLessThan(5)
})

test('a read without a response is retried', async () => {
  const { call } = follower((attempt) => (attempt === 1 ? peerError('PEER_TIMEOUT') : bounds))
  expect(await call('getQueueBounds', queue)).toEqual({ min: 0, max: 7 })
})

test('an operation that concerns this node fails as busy during recovery', async () => {
  await expect(follower(() => bounds).call('getConfig', {})).rejects.toMatchObject({ code: 'BROKER_BUSY' })
})

test('an operation is forwarded if this node loses leadership before executing it', async () => {
  const { forwarder, leadership, call } = follower(() => bounds)
  leadership.isReady = true
  forwarder.open({
    call(_operation, _context, _request, done) {
      leadership.isReady = false
      done(brokerError('BROKER_NOT_LEADER', 'stepped down'))
    },
  })
  expect(await call('getQueueBounds', queue)).toEqual({ min: 0, max: 7 })
})
