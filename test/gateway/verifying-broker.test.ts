import { expect, test } from 'vitest'
import { ForwardedSession, type RequestContext } from '../../src/broker/foundation/api/context.ts'
import { produceOperations } from '../../src/broker/messaging/produce/operations.ts'
import { verifyingBroker } from '../../src/gateway/routing/verifying-broker.ts'
import { ManualClock } from '../support/manual-clock.ts'

test('a one-way send stays one-way, so that it is stored although its client has disconnected', () => {
  const contexts: RequestContext[] = []
  const broker = verifyingBroker({
    broker: { call: (_operation, context) => void contexts.push(context) },
    verify: () => ({ username: 'app' }),
    leadership: { isServing: true },
    clock: new ManualClock(),
  })
  const context = { principal: { username: 'claimed' }, session: new ForwardedSession('127.0.0.1', 1), isOneway: true }
  broker.call(produceOperations.send, context, { topic: 'T', queueId: 0, body: Buffer.from('x'), bornMs: 0 }, () => {})
  expect(contexts).toMatchObject([{ principal: { username: 'app' }, isOneway: true }])
})
