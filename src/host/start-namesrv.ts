/** Starts a name server with the real file system, clock and network. */
import { systemClock } from '../lib/clock.ts'
import type { Log } from '../lib/log.ts'
import { Namesrv } from '../namesrv/namesrv.ts'
import { brokerCertificateNames, type NamesrvOptions } from '../namesrv/options.ts'
import { nodeTextFiles } from '../namesrv/text-files.ts'
import { nodeSockets, type Sockets } from '../net/sockets.ts'
import { loadClusterSecret } from './cluster-secret-file.ts'
import { openFilesMax } from './open-files.ts'
import { namesrvSecurityWarnings } from './security-warnings.ts'

/** @throws `OPTIONS_INVALID`, `REMOTING_LISTEN_FAILED`, `REMOTING_TLS_FILE`, `NAMESRV_KV_UNREADABLE`. */
export async function startNamesrv(options: NamesrvOptions, log: Log): Promise<Namesrv> {
  const clusterSecret = loadClusterSecret(options)
  const sockets =
    options['tls.server.mode'] === 'disabled'
      ? nodeSockets
      : await tlsSockets(options, clusterSecret !== undefined, log)
  const deps = { files: nodeTextFiles, clock: systemClock, log, sockets, openFilesMax: openFilesMax() }
  const namesrv = new Namesrv({ options, clusterSecret, ...deps })
  for (const warning of namesrvSecurityWarnings(options, clusterSecret !== undefined)) log.warn({}, warning)
  await namesrv.start()
  return namesrv
}

async function tlsSockets(options: NamesrvOptions, hasClusterSecret: boolean, log: Log): Promise<Sockets> {
  const { serverSockets } = await import('../net/tls/server-sockets.ts')
  const nodeNames = brokerCertificateNames(options, hasClusterSecret)
  return serverSockets({ options, nodeNames, usesOutboundTls: false, sockets: nodeSockets, clock: systemClock, log })
    .clientsAndNodes
}
