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
  const cutFirst = route({
    code: 1,
    request: EmptyHeader,
    handle() {
      if (accepted.length === 1) accepted[0]?.close()
      return { code: 0 }
    },
  })
  const world = { clock: systemClock, log: silentLog }
  const router = new Router({ routes: [cutFirst], log: silentLog })
  const onConnection = (connection: Connection): unknown => accepted.push(connection)
  const server = new RemotingServer({ host: '127.0.0.1', port: 0, router, onConnection, ...world })
  await server.listen()
  onTestFinished(() => server.close())
  const client = new RemotingClient(world)
  onTestFinished(() => client.close())
  const ask = (done: (error: Error | undefined, code: number | undefined) => void): void =>
    client.invokeCallback(`127.0.0.1:${server.port}`, { code: 1 }, 5_000, (error, answer) => done(error, answer?.code))
  const ends = await new Promise((resolve) => {
    ask((first) => ask((second, code) => resolve([errorCode(first), second, code])))
  })
  expect(ends).toEqual(['REMOTING_CONNECTION_CLOSED', undefined, 0])
})

/** A server and a client with a manual clock. Unless `isConnected`, connection attempts never complete. */
async function dialling(isConnected: boolean) {
  const clock = new ManualClock()
  const world = { clock: systemClock, log: silentLog }
  const router = new Router({ routes: [], log: silentLog, intercept: ({ code }) => code === 1 })
  const server = new RemotingServer({ host: '127.0.0.1', port: 0, router, ...world })
  await server.listen()
  onTestFinished(() => server.close())
  const connect: Sockets['connect'] = (place, connected) =>
    nodeSockets.connect(place, isConnected ? connected : () => undefined)
  const client = new RemotingClient({ clock, log: silentLog, sockets: { ...nodeSockets, connect } })
  onTestFinished(() => client.close())
  const address = `127.0.0.1:${server.port}`
  const ends: unknown[] = []
  const ask = (timeoutMs: number, code = 1): void =>
    client.invokeCallback(address, { code }, timeoutMs, (error, answer) => ends.push(errorCode(error) ?? answer?.code))
  return { clock, client, server, address, ends, ask }
}

test('the request timeout includes the time to connect', async () => {
  const { clock, ends, ask } = await dialling(false)
  ask(500)
  ask(2_000)
  clock.advance(500)
  expect(ends).toEqual(['REMOTING_CONNECT_FAILED'])
  clock.advance(1_500)
  expect(ends).toHaveLength(2)
})

test('disconnect aborts a connection attempt and fails its waiters', async () => {
  const { client, address, ends, ask } = await dialling(false)
  ask(2_000)
  client.disconnect(address, 'no longer the leader')
  expect(ends).toEqual(['REMOTING_CONNECT_FAILED'])
})

test('closes a connection only after it has received nothing for the full interval', async () => {
  const { clock, client, address, ends, ask } = await dialling(true)
  const connection = await client.connect(address)
  ask(3_000)
  clock.advance(15_000)
  ask(3_000, 2)
  clock.turn()
  await until('a response', () => ends.length === 2)
  clock.advance(15_000)
  client.leaveSilent(address)
  expect(connection.closed).toBe(false)
  clock.advance(5_000)
  client.leaveSilent(address)
  expect([connection.closed, ends]).toEqual([true, ['REMOTING_TIMEOUT', 3]])
})

test('a response received during a process pause does not time out', async () => {
  const { clock, client, address, ends, ask } = await dialling(true)
  await client.connect(address)
  ask(3_000, 2)
  clock.turn()
  clock.stall(5_000)
  await until('a response', () => ends.length > 0)
  clock.turn()
  expect(ends).toEqual([3])
})

test('a stopping server responds to requests that are already in transit', async () => {
  const { clock, client, server, address, ends, ask } = await dialling(true)
  await client.connect(address)
  const stopped = server.close(5_000)
  ask(3_000, 2)
  clock.turn()
  await until('a response', () => ends.length > 0)
  expect(ends).toEqual([3])
  await stopped
})

test('a connection does not retain the async context of its first caller', async () => {
  const { address } = await dialling(true)
  const client = new RemotingClient({ clock: systemClock, log: silentLog })
  onTestFinished(() => client.close())
  const user = new AsyncLocalStorage<string>()
  onTestFinished(() => user.disable())
  const found = (): Promise<unknown> =>
    new Promise((resolve) => client.invokeCallback(address, { code: 2 }, 5_000, () => resolve(user.getStore())))
  await user.run('first', found)
  expect(await found()).toBeUndefined()
})
