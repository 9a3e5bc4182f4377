/** Builds a server's `Sockets` from its options: TLS and the PROXY protocol. */
import type { PeerCertificate, SecureContext } from 'node:tls'
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { AddressRanges } from '../address-ranges.ts'
import type { Sockets } from '../sockets.ts'
import { CertificateFiles, type CertificateFilesDeps } from './certificate-files.ts'
import { nodeCertificateError } from './chain.ts'
import { clientCheck, nodeCheck, nodeNameError, type NodeNames } from './checks.ts'
import { createTlsDialer } from './dialer.ts'
import { GeneratedCertificate } from './generated-certificate.ts'
import { ownHandshakeError } from './own-handshake.ts'
import { type CertificateCheck, type CertificateSource, type ServerCertificate, tlsListener } from './listener.ts'
import { certificatePaths, type TlsOptions, usesCertificateFiles } from './options.ts'

export type LoadedCertificate = ServerCertificate & { readonly cert: Buffer; readonly context: SecureContext }

export interface ServerSocketsDeps {
  readonly options: TlsOptions
  /** Whether outbound connections use TLS. */
  readonly usesOutboundTls: boolean
  /** Whether the server cannot work without connecting to other nodes of its group. */
  readonly hasPeers?: boolean
  /** Names required in peer certificates, in both directions. Undefined accepts any name. */
  readonly nodeNames?: NodeNames | undefined
  /** On an I/O thread: the contents of the certificate files, which the main thread reads. */
  readonly loaded?: { readonly current: LoadedCertificate } | undefined
  readonly sockets: Sockets
  readonly clock: Clock
  readonly log: Log
}

export interface ServerSockets {
  /** For the client port and for connections to name servers. */
  readonly clients: Sockets
  /** For a name server's port. Like `clients`, but always requests a certificate in order to identify nodes. */
  readonly clientsAndNodes: Sockets
  /** For connections between nodes, with mutual authentication. */
  readonly nodes: Sockets
  /**
   * Like `clients`, for a port with a separate TLS mode, without PROXY protocol or generated certificate. Rejected
   * connections are reported to `log`.
   */
  readonly inMode: (mode: TlsMode, log: Log) => Sockets
  /** Undefined without certificate files. */
  readonly certificates?: CertificateFiles | undefined
}

type TlsMode = TlsOptions['tls.server.mode']

const rejection = (reason: string | undefined): string | undefined =>
  reason && `other nodes would reject the certificate: ${reason} (docs/operations/tls.md#node-identity)`

/** @throws `REMOTING_TLS_FILE`. */
export function serverSockets({
  options,
  usesOutboundTls,
  hasPeers,
  nodeNames,
  loaded,
  ...deps
}: ServerSocketsDeps): ServerSockets {
  const { sockets } = deps
  const acceptsPlaintext = options['tls.server.mode'] !== 'enforcing'
  const trustedProxies = new AddressRanges(options.proxyProtocolTrustedSources)
  const forClients = (certificates: CertificateSource | undefined, check: CertificateCheck): Sockets['listen'] =>
    tlsListener({ ...deps, certificates, check, acceptsPlaintext, trustedProxies })
  const clients = clientCheck({
    auth: options['tls.server.need.client.auth'],
    isVerified: options['tls.server.authClient'] || options['tls.server.need.client.auth'] === 'require',
  })
  if (!usesCertificateFiles(options)) {
    const generated = options['tls.server.mode'] === 'disabled' ? undefined : new GeneratedCertificate(deps.log)
    const isPlain = generated === undefined && options.proxyProtocolTrustedSources.length === 0
    const detecting = forClients(generated, clients)
    const clientPort: Sockets = {
      connect: (endpoint, connected) => sockets.connect(endpoint, connected),
      listen: (port) => (isPlain && port.acceptHttp2 === undefined ? sockets.listen(port) : detecting(port)),
    }
    return { clients: clientPort, clientsAndNodes: clientPort, nodes: sockets, inMode: () => sockets }
  }
  const warnings = new RateLimitedLogger(deps)
  // Existing connections outlive a reload, so a certificate that the other nodes reject would go unnoticed until a
  // restart. They are configured like this node, which can therefore apply their checks to itself.
  const ownChecks: Partial<CertificateFilesDeps> = {
    hasPeers,
    problemOf: ({ cert, chain, trusted }) =>
      rejection(nodeCertificateError(chain, trusted) ?? (nodeNames && nodeNameError(chain[0].raw, cert, nodeNames))),
    handshakeProblemOf: ({ cert, key, passphrase, ca }) =>
      ownHandshakeError({ cert, key, passphrase, ca }).then(rejection),
  }
  const files =
    loaded ?? new CertificateFiles({ ...(usesOutboundTls && ownChecks), ...deps, paths: certificatePaths(options) })
  const listening = (check: CertificateCheck, mode = options['tls.server.mode'], log = deps.log): Sockets['listen'] =>
    tlsListener({ ...deps, log, certificates: files, check, acceptsPlaintext: mode === 'permissive' })
  // Nodes are addressed by IP and may move, so verify the issuer but not the host name.
  const tlsOptions = { checkServerIdentity: () => undefined }
  const outbound = usesOutboundTls
    ? { ...sockets, connect: createTlsDialer({ context: () => files.current.context, tlsOptions }) }
    : sockets
  const nameError = ({ raw }: PeerCertificate): string | undefined =>
    nodeNames === undefined ? undefined : nodeNameError(raw, files.current.cert, nodeNames)
  const peerCheck: CertificateCheck = {
    requestsCertificate: true,
    fault: (socket) => nodeCheck.fault(socket) ?? nameError(socket.getPeerCertificate()),
  }
  const checkServerIdentity = (_host: string, certificate: PeerCertificate): Error | undefined => {
    const reason = nameError(certificate)
    if (reason !== undefined) warnings.warn({ reason }, 'outbound connection rejected: invalid peer certificate')
    return reason === undefined ? undefined : new Error(reason)
  }
  const outboundToPeers = usesOutboundTls
    ? {
        ...sockets,
        connect: createTlsDialer({ context: () => files.current.context, tlsOptions: { checkServerIdentity } }),
      }
    : sockets
  // Without a CA, nodes cannot be verified, so the peer port stays plain text.
  const hasTrust = options['tls.server.trustCertPath'] !== ''
  return {
    certificates: files instanceof CertificateFiles ? files : undefined,
    clients: { ...outbound, listen: forClients(files, clients) },
    clientsAndNodes: {
      ...outbound,
      listen: forClients(
        files,
        hasTrust
          ? { ...clients, requestsCertificate: true, isNode: (socket) => peerCheck.fault(socket) === undefined }
          : clients,
      ),
    },
    nodes: hasTrust ? { ...outboundToPeers, listen: listening(peerCheck) } : outboundToPeers,
    inMode: (mode, log) => (mode === 'disabled' ? sockets : { ...sockets, listen: listening(clients, mode, log) }),
  }
}
