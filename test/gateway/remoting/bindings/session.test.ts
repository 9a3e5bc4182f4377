import { expect, test, vi } from 'vitest'
import { sessionOf } from '../../../../src/gateway/remoting/bindings/session.ts'
import { collectGarbage } from '../../../support/collect-garbage.ts'
import { FakeOrigin } from './harness.ts'

function closedSession() {
  const connection = new FakeOrigin()
  const session = sessionOf(connection)
  connection.close()
  return { session, connection: new WeakRef(connection) }
}

test('a session does not keep its closed connection in memory', async () => {
  const { session, connection } = closedSession()
  await collectGarbage()
  expect(connection.deref()).toBeUndefined()
  expect(session.closed).toBe(true)
})

test('a closed session calls a new close listener at once, ignores events and rejects queries', async () => {
  const { session } = closedSession()
  const listener = vi.fn<() => void>()
  session.onClose(listener)
  expect(listener).toHaveBeenCalledOnce()
  session.notify({ kind: 'rebalance', group: 'G' })
  await expect(session.query({ kind: 'offsets', topic: 'T', group: 'G' }, 1_000)).rejects.toMatchObject({
    code: 'BROKER_CONSUMER_OFFLINE',
  })
})
