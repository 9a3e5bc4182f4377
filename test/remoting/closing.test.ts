import { connect } from 'node:net'
import { expect, test } from 'vitest'
import { silentLog } from '../../src/lib/log.ts'
import { Router } from '../../src/remoting/route.ts'
import { RemotingServer } from '../../src/remoting/server.ts'
import { AwakeClock } from '../support/awake-clock.ts'
import { until } from '../support/until.ts'

const host = '127.0.0.1'

test('close keeps the process alive even if all clients disconnect first', async () => {
  const awake = new AwakeClock()
  const router = new Router({ routes: [], log: silentLog })
  const server = new RemotingServer({ host, port: 0, router, clock: awake.clock, log: silentLog })
  await server.listen()
  const socket = connect({ host, port: server.port })
  await until('the client is connected', () => server.connections.size === 1)
  awake.holdsAtWaits.length = 0
  const closed = server.close(1_000)
  socket.destroy()
  await closed
  expect(Math.min(...awake.holdsAtWaits)).toBe(1)
  expect(awake.holds).toBe(0)
})
