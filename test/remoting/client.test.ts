import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, onTestFinished, test } from 'vitest'
import { systemClock } from '../../src/lib/clock.ts'
import { errorCode } from '../../src/lib/errors.ts'
import { silentLog } from '../../src/lib/log.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import type { Connection } from '../../src/remoting/connection.ts'
import { EmptyHeader } from '../../src/remoting/header.ts'
import { route, Router } from '../../src/remoting/route.ts'
import { RemotingServer } from '../../src/remoting/server.ts'
import { nodeSockets, type Sockets } from '../../src/net/sockets.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { until } from '../support/until.ts'

test('a retry from a failure callback uses a new connection', async () => {
  const accepted: Connection[] = []
  const closeFirstConnection = route({
    code: 1,
    request: EmptyHeader,
    handle() {
      if (accepted.length === 1) accepted[0]?.close()
      return { code: 0 }
    },
  })
  const deps = { clock: systemClock, log: silentLog }
  const router = new Router({ routes: [closeFirstConnection], log: silentLog })
  const onConnection = (connection: Connection): unknown => accepted.push(connection)
  const server = new RemotingServer({ host: '127.0.0.1', port: 0, router, onConnection, ...deps })
  await server.listen()
  onTestFinished(() => server.close())
  const client = new RemotingClient(deps)
  onTestFinished(() => client.close())
  const invoke = (done: (error: Error | undefined, code: number | undefined) => void): void =>
    client.invokeCallback(`127.0.0.1:${server.port}`, { code: 1 }, 5_000, (error, response) =>
      done(error, response?.code),
    )
  const outcomes = await new Promise((resolve) => {
    invoke((first) => invoke((second, code) => resolve([errorCode(first), second, code])))
  })
  expect(outcomes).toEqual(['REMOTING_CONNECTION_CLOSED', undefined, 0])
})

/** A server and a client with a manual clock. Unless `isConnected`, connection attempts never complete. */
async function setup(isConnected: boolean) {
  const clock = new ManualClock()
  const deps = { clock: systemClock, log: silentLog }
  const router = new Router({ routes: [], log: silentLog, intercept: ({ code }) => code === 1 })
  const server = new RemotingServer({ host: '127.0.0.1', port: 0, router, ...deps })
  await server.listen()
  onTestFinished(() => server.close())
  const connect: Sockets['connect'] = (endpoint, connected) =>
    nodeSockets.connect(endpoint, isConnected ? connected : () => undefined)
  const client = new RemotingClient({ clock, log: silentLog, sockets: { ...nodeSockets, connect } })
  onTestFinished(() => client.close())
  const address = `127.0.0.1:${server.port}`
  const outcomes: unknown[] = []
  const invoke = (timeoutMs: number, code = 1): void =>
    client.invokeCallback(address, { code }, timeoutMs, (error, response) =>
      outcomes.push(errorCode(error) ?? response?.code),
    )
  return { clock, client, server, address, outcomes, invoke }
}

test('the request timeout includes the time to connect', async () => {
  const { clock, outcomes, invoke } = await setup(false)
  invoke(500)
  invoke(2_000)
  clock.advance(500)
  expect(outcomes).toEqual(['REMOTING_CONNECT_FAILED'])
  clock.advance(1_500)
  expect(outcomes).toHaveLength(2)
})

test('disconnect aborts a connection attempt and fails its waiters', async () => {
  const { client, address, outcomes, invoke } = await setup(false)
  invoke(2_000)
  client.disconnect(address, 'no longer the leader')
  expect(outcomes).toEqual(['REMOTING_CONNECT_FAILED'])
})

test('closes a connection only after it has received nothing for the full interval', async () => {
  const { clock, client, address, outcomes, invoke } = await setup(true)
  const connection = await client.connect(address)
  invoke(3_000)
  clock.advance(15_000)
  invoke(3_000, 2)
  clock.turn()
  await until('a response', () => outcomes.length === 2)
  clock.advance(15_000)
  client.closeIfUnresponsive(address)
  expect(connection.closed).toBe(false)
  clock.advance(5_000)
  client.closeIfUnresponsive(address)
  expect([connection.closed, outcomes]).toEqual([true, ['REMOTING_TIMEOUT', 3]])
})

test('a response received during a process pause does not time out', async () => {
  const { clock, client, address, outcomes, invoke } = await setup(true)
  await client.connect(address)
  invoke(3_000, 2)
  clock.turn()
  clock.stall(5_000)
  await until('a response', () => outcomes.length > 0)
  clock.turn()
  expect(outcomes).toEqual([3])
})

test('a stopping server responds to requests that are already in transit', async () => {
  const { clock, client, server, address, outcomes, invoke } = await setup(true)
  await client.connect(address)
  const stopped = server.close(5_000)
  invoke(3_000, 2)
  clock.turn()
  await until('a response', () => outcomes.length > 0)
  expect(outcomes).toEqual([3])
  await stopped
})

test('a connection does not retain the async context of its first caller', async () => {
  const { address } = await setup(true)
  const client = new RemotingClient({ clock: systemClock, log: silentLog })
  onTestFinished(() => client.close())
  const user = new AsyncLocalStorage<string>()
  onTestFinished(() => user.disable())
  const found = (): Promise<unknown> =>
    new Promise((resolve) => client.invokeCallback(address, { code: 2 }, 5_000, () => resolve(user.getStore())))
  await user.run('first', found)
  expect(await found()).toBeUndefined()
})
