/** The secondary port, used by clients with the VIP channel enabled. */
import { createServer } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { unusedPorts } from '../../src/local-cluster/free-ports.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { type Log, silentLog } from '../../src/lib/log.ts'
import { systemRandom } from '../../src/lib/prng.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { EmptyHeader } from '../../src/remoting/header.ts'
import { route, Router } from '../../src/remoting/route.ts'
import { RemotingServer } from '../../src/remoting/server.ts'

const PING = 9_000
const host = '127.0.0.1'

async function start(sidePort: number, log: Log = silentLog): Promise<RemotingServer> {
  const routes = [route({ code: PING, request: EmptyHeader, handle: () => ({ code: 0 }) })]
  const router = new Router({ routes, log })
  const server = new RemotingServer({ host, port: 0, sidePort, router, clock: systemClock, log })
  await server.listen()
  onTestFinished(() => server.close())
  return server
}

async function invoke(port: number): Promise<number> {
  const client = new RemotingClient({ clock: systemClock, log: silentLog })
  onTestFinished(() => client.close())
  return (await client.invoke(`${host}:${port}`, { code: PING }, 5_000)).code
}

test('serves requests on both ports', async () => {
  const [secondaryPort = 0] = await unusedPorts(1, systemRandom)
  const server = await start(secondaryPort)
  expect([await invoke(server.port), await invoke(secondaryPort)]).toEqual([0, 0])
  await server.close()
  await expect(invoke(secondaryPort)).rejects.toThrow('cannot connect')
})

test('logs a warning and continues if the secondary port is in use', async () => {
  const other = createServer()
  await new Promise<void>((resolve) => other.listen(0, host, resolve))
  onTestFinished(() => void other.close())
  const address = other.address()
  const secondaryPort = typeof address === 'object' && address !== null ? address.port : 0
  const warnings: string[] = []
  const server = await start(secondaryPort, { ...silentLog, warn: (_, message) => void warnings.push(message) })
  expect(warnings).toEqual(['cannot listen on the secondary client port'])
  expect(await invoke(server.port)).toBe(0)
})
