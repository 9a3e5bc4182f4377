import { connect } from 'node:net'
import { expect, test } from 'vitest'
import { silentLog } from '../../src/lib/log.ts'
import { Router } from '../../src/remoting/route.ts'
import { RemotingServer } from '../../src/remoting/server.ts'
import { KeepAliveClock } from '../support/keep-alive-clock.ts'
import { until } from '../support/until.ts'

const host = '127.0.0.1'

test('close keeps the process alive even if all clients disconnect first', async () => {
  const clock = new KeepAliveClock()
  const router = new Router({ routes: [], log: silentLog })
  const server = new RemotingServer({ host, port: 0, router, clock, log: silentLog })
  await server.listen()
  const socket = connect({ host, port: server.port })
  await until('the client is connected', () => server.connections.size === 1)
  clock.holdsAtWaits.length = 0
  const closed = server.close(1_000)
  socket.destroy()
  await clock.advanceThrough(closed)
  expect(Math.min(...clock.holdsAtWaits)).toBe(1)
  expect(clock.holds).toBe(0)
})
