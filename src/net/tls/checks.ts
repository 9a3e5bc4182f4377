/** Who may come in by TLS: what a port asks of the certificates of others. */
import { X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import type { TLSSocket } from 'node:tls'
import type { CertificateCheck } from './listener.ts'

export interface ClientRule {
  /** Whether clients are asked for a certificate, and must show one. */
  readonly auth: 'none' | 'optional' | 'require'
  /** Whether one that is shown must be of a trusted authority. */
  readonly isVerified: boolean
}

/** RocketMQ TlsHelper: `tls.server.need.client.auth` and `tls.server.authClient`. */
export function clientCheck({ auth, isVerified }: ClientRule): CertificateCheck {
  return {
    isAsked: auth !== 'none',
    fault(socket) {
      if (auth === 'none') return undefined
      if (!hasCertificate(socket)) return auth === 'require' ? 'it showed none' : undefined
      return isVerified && !socket.authorized ? doubt(socket) : undefined
    },
  }
}

/** `serverAuth` in extendedKeyUsage (RFC 5280 §4.2.1.12). */
const FOR_SERVERS = '1.3.6.1.5.5.7.3.1'

/**
 * Of nodes among themselves. Clients may have their certificates from the same authority: one that is not for servers
 * opens no node's door.
 */
export const nodeCheck: CertificateCheck = {
  isAsked: true,
  fault(socket) {
    if (!hasCertificate(socket)) return 'it showed none'
    if (!socket.authorized) return doubt(socket)
    const usages = socket.getPeerCertificate().ext_key_usage
    return usages === undefined || usages.includes(FOR_SERVERS) ? undefined : 'it is for clients alone'
  },
}

/**
 * Which certificates of the trusted authorities belong to nodes. Client certificates often have no `extendedKeyUsage`, or both
 * usages, so only a name tells them apart.
 */
export type NodeNames =
  /** One of these as common name or subjectAltName. */
  | { readonly names: readonly string[] }
  /** One of these as subjectAltName, or the subject of this node's own certificate. */
  | { readonly hosts: readonly string[] }

/** Why the certificate `shown` (DER) is not that of a node; undefined if it is. `own` is this node's (PEM). */
export function nodeNameFault(shown: Buffer, own: Buffer, nodes: NodeNames): string | undefined {
  const certificate = new X509Certificate(shown)
  // Undefined for an empty subject, whatever its type says.
  const subject: string = certificate.subject ?? ''
  const hasAltName = (name: string): boolean =>
    (isIP(name) === 0 ? certificate.checkHost(name, { subject: 'never' }) : certificate.checkIP(name)) !== undefined
  const isNode =
    'names' in nodes
      ? nodes.names.some((name) => hasAltName(name) || subject.split('\n').includes(`CN=${name}`))
      : nodes.hosts.some(hasAltName) || (subject !== '' && subject === new X509Certificate(own).subject)
  return isNode ? undefined : `the certificate of ${JSON.stringify(subject)} names no node: see tls.node.names`
}

/** Node gives an empty object where there is none. */
const hasCertificate = (socket: TLSSocket): boolean => Object.keys(socket.getPeerCertificate()).length > 0

/** Its type says an error; it is OpenSSL's code, as `CERT_HAS_EXPIRED`. */
const doubt = (socket: TLSSocket): string => String(socket.authorizationError)
