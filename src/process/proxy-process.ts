/** Creates a proxy with the parts of this process. */
import { systemClock } from '../lib/clock.ts'
import type { Log } from '../lib/log.ts'
import type { ProxyOptions } from '../server/proxy-options.ts'
import type { ProxyServer } from '../server/proxy.ts'
import type { ThreadedProxy } from '../server/threaded-proxy.ts'
import { systemAddresses } from './broker-addresses.ts'
import { loadClusterSecret } from './cluster-secret-file.ts'
import { tuneGarbageCollector } from './garbage-collection.ts'
import { discoverNamesrvs } from './namesrv-discovery.ts'
import { openFilesMax } from './open-files.ts'

/** A single worker is the main thread. @throws `OPTIONS_INVALID`, `REMOTING_TLS_FILE` */
export async function createProxy(
  options: ProxyOptions,
  workers: number,
  log: Log,
): Promise<ProxyServer | ThreadedProxy> {
  tuneGarbageCollector(process.execArgv)
  const clock = systemClock
  const clusterSecret = loadClusterSecret(options)
  const namesrvs = await discoverNamesrvs(options, { clock, log, resolve: (name) => systemAddresses.resolve(name) })
  const parts = { clock, log, namesrvs, clusterSecret, openFilesMax: openFilesMax() }
  if (workers === 1) return new (await import('../server/proxy.ts')).ProxyServer(options, parts)
  return new (await import('../server/threaded-proxy.ts')).ThreadedProxy(workers, options, parts)
}
