/** The network of a server whose file says that it speaks TLS. */
import type { PeerCertificate } from 'node:tls'
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import type { Sockets } from '../sockets.ts'
import { CertificateFiles } from './certificate-files.ts'
import { clientCheck, nodeCheck, nodeNameFault, type NodeNames } from './checks.ts'
import { diallingByTls } from './dialer.ts'
import { type CertificateCheck, listeningByTls } from './listener.ts'
import { certificatePaths, type TlsOptions } from './options.ts'

export interface ServerSocketsDeps {
  readonly options: TlsOptions
  /** Whether others are dialled by TLS. */
  readonly isDialling: boolean
  /** What peers must be named in their certificates, in both directions; undefined: anything. */
  readonly nodeNames?: NodeNames | undefined
  readonly sockets: Sockets
  readonly clock: Clock
  readonly log: Log
}

export interface ServerSockets {
  /** Clients come in by these, and name servers are dialled. */
  readonly clients: Sockets
  /** As `clients`, for the port of a name server: it asks everybody for a certificate, to tell nodes from clients. */
  readonly clientsAndNodes: Sockets
  /** The same between nodes, each of which shows the other its certificate. */
  readonly nodes: Sockets
  /** As `clients`, for a port that has a mode of its own. `log` hears of who is turned away there. */
  readonly inMode: (mode: TlsMode, log: Log) => Sockets
}

type TlsMode = TlsOptions['tls.server.mode']

/** @throws `REMOTING_TLS_FILE`. */
export function serverSockets({ options, isDialling, nodeNames, ...deps }: ServerSocketsDeps): ServerSockets {
  const { sockets } = deps
  const warnings = new RateLimitedLogger(deps)
  const files = new CertificateFiles({ ...deps, paths: certificatePaths(options) })
  const listening = (check: CertificateCheck, mode = options['tls.server.mode'], log = deps.log): Sockets['listen'] =>
    listeningByTls({ ...deps, log, files, check, isPlainTaken: mode === 'permissive' })
  // Nodes are moved, and are known by addresses: what counts is who gave them their certificates, not for which name.
  const how = { checkServerIdentity: () => undefined }
  const dialling = isDialling
    ? { ...sockets, connect: diallingByTls({ context: () => files.current.context, how }) }
    : sockets
  const nameFault = ({ raw }: PeerCertificate): string | undefined =>
    nodeNames === undefined ? undefined : nodeNameFault(raw, files.current.cert, nodeNames)
  const peerCheck: CertificateCheck = {
    isAsked: true,
    fault: (socket) => nodeCheck.fault(socket) ?? nameFault(socket.getPeerCertificate()),
  }
  const checkServerIdentity = (_host: string, certificate: PeerCertificate): Error | undefined => {
    const reason = nameFault(certificate)
    if (reason !== undefined) warnings.warn({ reason }, 'a dialled peer was refused for its certificate')
    return reason === undefined ? undefined : new Error(reason)
  }
  const diallingPeers = isDialling
    ? { ...sockets, connect: diallingByTls({ context: () => files.current.context, how: { checkServerIdentity } }) }
    : sockets
  const clients = clientCheck({
    auth: options['tls.server.need.client.auth'],
    isVerified: options['tls.server.authClient'],
  })
  // Without authorities there is nothing to verify a node by: the others cannot speak TLS to it yet.
  const hasTrust = options['tls.server.trustCertPath'] !== ''
  return {
    clients: { ...dialling, listen: listening(clients) },
    clientsAndNodes: {
      ...dialling,
      listen: listening(
        hasTrust ? { ...clients, isAsked: true, isNode: (socket) => nodeCheck.fault(socket) === undefined } : clients,
      ),
    },
    nodes: hasTrust ? { ...diallingPeers, listen: listening(peerCheck) } : diallingPeers,
    inMode: (mode, log) => (mode === 'disabled' ? sockets : { ...sockets, listen: listening(clients, mode, log) }),
  }
}
