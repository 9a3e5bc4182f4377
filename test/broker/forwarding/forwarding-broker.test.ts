import { pack } from 'msgpackr'
import { expect, test } from 'vitest'
import { ManualClock } from '../../support/manual-clock.ts'
import { ForwardedSession } from '../../../src/broker/api/context.ts'
import type { ServiceResponse } from '../../../src/broker/peers/peer-link.ts'
import { LeaderLocator } from '../../../src/broker/group/leader-locator.ts'
import { Forwarder } from '../../../src/broker/forwarding/forwarder.ts'
import { ForwardingBroker } from '../../../src/broker/forwarding/forwarding-broker.ts'
import type { OperationName, RequestOf } from '../../../src/broker/api/operations.ts'
import { callAsync } from '../../../src/broker/api/broker-api.ts'
import { brokerError } from '../../../src/broker/common/errors.ts'

const context = { principal: { username: 'app' }, session: new ForwardedSession('10.0.0.1', 1) }
const message = { topic: 'T', queueId: 0, body: Buffer.from('a'), bornMs: 1 }
const queue = { topic: 'T', queueId: 0 }

/** Node n0 in a group led by n1. `respond` simulates the leader. */
function follower(respond: (attempt: number) => Error | ServiceResponse) {
  const clock = new ManualClock()
  const locator = new LeaderLocator({ ownId: 'n0', clock, maxWaiting: 10 })
  locator.learn('n1', { role: 'leader', leader: 'n1', term: 1 })
  const state = { attempts: 0 }
  const forwarder = new Forwarder({
    ownId: 'n0',
    locator,
    clock,
    isDiskFull: () => false,
    options: { withinMs: 1_000, maxInFlight: 10, maxInFlightBytes: 10_000 },
    peers: {
      request(_peer, _request, done) {
        const response = respond(++state.attempts)
        if (response instanceof Error) done(response, undefined)
        else done(undefined, response)
      },
    },
  })
  const leadership = { isReady: false, isAlone: false, isReadOnly: false }
  const broker = new ForwardingBroker({ leadership, forwarder, clock, peers: { handle() {} } })
  const call = <Name extends OperationName>(operation: Name, request: RequestOf<Name>, deadlineInMs?: number) => {
    const deadlineMs = deadlineInMs === undefined ? undefined : clock.monotonicMs() + deadlineInMs
    const result = callAsync(broker, operation, { ...context, deadlineMs }, request)
    for (let step = 0; step < 200; step++) clock.advance(10)
    return result
  }
  return { broker, leadership, state, call }
}

const peerError = (code: string): Error => Object.assign(new Error(code), { code })
const bounds: ServiceResponse = { meta: {}, payload: pack({ min: 0, max: 7 }) }
const notLeader: ServiceResponse = {
  meta: { error: { code: 'BROKER_NOT_LEADER', message: '' } },
  payload: Buffer.alloc(0),
}

test.each([
  ['no response', peerError('PEER_TIMEOUT')],
  ['a malformed response', bounds],
])('a send with %s has an unknown outcome and is not retried', async (_name, response) => {
  const { call, state } = follower(() => response)
  await expect(call('send', message)).rejects.toMatchObject({ code: 'BROKER_OUTCOME_UNKNOWN' })
  expect(state.attempts).toBe(1)
})

test.each([
  ['is unreachable', peerError('PEER_UNREACHABLE')],
  ['has stepped down', notLeader],
])('a send is retried while the leader %s, and then fails as not stored', async (_name, response) => {
  const { call, state } = follower(() => response)
  await expect(call('send', message)).rejects.toMatchObject({ code: 'BROKER_NOT_LEADER' })
  expect(state.attempts).toBeGreaterThan(10)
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
  const { call, state } = follower(() => notLeader)
  await expect(call('send', message, 100)).rejects.toMatchObject({ code: 'BROKER_NOT_LEADER' })
  expect(state.attempts).toBeLessThan(5)
})

test('a read without a response is retried', async () => {
  const { call } = follower((attempt) => (attempt === 1 ? peerError('PEER_TIMEOUT') : bounds))
  expect(await call('getQueueBounds', queue)).toEqual({ min: 0, max: 7 })
})

test('an operation that concerns this node fails as busy during recovery', async () => {
  await expect(follower(() => bounds).call('getConfig', {})).rejects.toMatchObject({ code: 'BROKER_BUSY' })
})

test('an operation is forwarded if this node loses leadership before executing it', async () => {
  const { broker, leadership, call } = follower(() => bounds)
  leadership.isReady = true
  broker.open({
    call: (_operation, _context, _request, done) => done(brokerError('BROKER_NOT_LEADER', 'stepped down')),
  })
  expect(await call('getQueueBounds', queue)).toEqual({ min: 0, max: 7 })
})
