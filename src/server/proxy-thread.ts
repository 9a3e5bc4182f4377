/** What an I/O thread of a proxy runs: a whole proxy. The main thread imports this module to learn where it is. */
import { type MainThread, mainThread } from '../net/threads/main-thread.ts'
import { GatewayThread, type GatewayThreadSetup } from './gateway-thread.ts'
import type { ProxyOptions } from './proxy-options.ts'

export interface ProxyThreadSetup extends GatewayThreadSetup {
  readonly options: ProxyOptions
}

export const PROXY_THREAD = new URL(import.meta.url)

async function serve(main: MainThread<ProxyThreadSetup>): Promise<void> {
  const { ProxyServer } = await import('./proxy.ts')
  const { options, openFilesMax } = main.setup
  const thread = new GatewayThread(main)
  const proxy = new ProxyServer(options, {
    thread,
    sockets: thread.ports.sockets,
    namesrvs: () => thread.namesrvs,
    clusterSecret: thread.clusterSecret,
    openFilesMax,
    clock: main.clock,
    log: main.log,
  })
  await proxy.listen()
  thread.serve(proxy)
  main.serve({ isMemoryTight: false, isBusy: false, close: () => Promise.resolve() })
  proxy.connect()
}

const main = mainThread<ProxyThreadSetup>()
if (main !== undefined) void serve(main)
