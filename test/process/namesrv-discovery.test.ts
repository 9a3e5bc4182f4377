import { once } from 'node:events'
import { createServer } from 'node:http'
import { expect, onTestFinished, test } from 'vitest'
import { readBrokerOptions } from '../../src/broker/foundation/config/options.ts'
import { thisMachine } from '../../src/process/machine.ts'
import { discoverNamesrvs } from '../../src/process/namesrv-discovery.ts'
import { silentLog } from '../../src/lib/log.ts'
import { propertiesOf } from '../../src/lib/properties.ts'
import { freePorts } from '../../testkit/ports.ts'
import { allowFetch } from '../support/system.ts'

/** `refresh` runs the next query and resolves with the name servers after it. */
async function discover(settings: Record<string, string | boolean>, dns = new Map<string, string[]>()) {
  const { options } = readBrokerOptions(propertiesOf(settings, 'test'), { ...thisMachine(), namesrvAddr: undefined })
  let next: (() => void) | undefined
  let scheduled = Promise.withResolvers<undefined>()
  const after = (_ms: number, run: () => void) => {
    next = run
    scheduled.resolve(undefined)
    return { cancel: () => undefined }
  }
  const resolve = (name: string) => Promise.resolve(dns.get(name) ?? [])
  const current = await discoverNamesrvs(options, { resolve, clock: { after }, log: silentLog })
  const refresh = async () => {
    scheduled = Promise.withResolvers()
    next?.()
    await scheduled.promise
    return current?.()
  }
  return { current, refresh }
}

test('follows the address server, and keeps its last valid list', async () => {
  allowFetch()
  let response = { status: 200, text: 'a:1;b:2\r\nignored' }
  const server = createServer(({ url }, out) => {
    out.writeHead(url === '/rocketmq/eu' ? response.status : 404, { connection: 'close' }).end(response.text)
  })
  const port = await freePorts(1)
  await once(server.listen(port, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const settings = { rmqAddressServerDomain: `127.0.0.1:${port}`, rmqAddressServerSubGroup: 'eu' }
  const { current, refresh } = await discover({ ...settings, fetchNamesrvAddrByAddressServer: true })
  expect(current?.()).toEqual(['a:1', 'b:2'])
  for (response of [
    { status: 500, text: 'c:3' },
    { status: 200, text: '<html>' },
    { status: 200, text: '' },
    { status: 200, text: 'c:3;'.repeat(2_000) },
  ]) {
    expect(await refresh()).toEqual(['a:1', 'b:2'])
  }
  response = { status: 200, text: 'c:3\n' }
  expect(await refresh()).toEqual(['c:3'])
})

test('follows every address of a name, and keeps them while DNS fails', async () => {
  const dns = new Map([['ns', ['10.0.0.1', '10.0.0.2', 'fd00::1']]])
  const { current, refresh } = await discover({ namesrvAddr: 'ns:9876', fetchNameSrvAddrByDnsLookup: true }, dns)
  expect(current?.()).toEqual(['10.0.0.1:9876', '10.0.0.2:9876'])
  dns.clear()
  expect(await refresh()).toEqual(['10.0.0.1:9876', '10.0.0.2:9876'])
  dns.set('ns', ['10.0.0.3'])
  expect(await refresh()).toEqual(['10.0.0.3:9876'])
})

test("prefers a broker's namesrvAddr to the address server", async () => {
  expect((await discover({ namesrvAddr: 'a:1', fetchNamesrvAddrByAddressServer: true })).current).toBeUndefined()
})

test('resolves a namesrvAddr that was changed at run time', async () => {
  const dns = new Map([
    ['ns', ['10.0.0.1']],
    ['other', ['10.0.0.2']],
  ])
  const { current } = await discover({ namesrvAddr: 'ns:9876', fetchNameSrvAddrByDnsLookup: true }, dns)
  const changed = [{ host: 'other', port: 9876 }]
  await expect.poll(() => current?.(changed)).toEqual(['10.0.0.2:9876'])
})
