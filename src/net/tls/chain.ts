/** Checks a certificate as a client would during a handshake, without a connection (RFC 5280 §6, RFC 6125). */
import type { X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'

/** `serverAuth` in extendedKeyUsage (RFC 5280 §4.2.1.12). */
export const SERVER_AUTH_OID = '1.3.6.1.5.5.7.3.1'

const CLIENT_AUTH_OID = '1.3.6.1.5.5.7.3.2'

export const expiryMsOf = (certificate: X509Certificate): number => Date.parse(certificate.validTo)

/** On one line. Node.js returns undefined for an empty subject, despite the declared type. */
export const subjectOf = (certificate: X509Certificate): string => (certificate.subject ?? '').replaceAll('\n', ', ')

export const isIssuedBy = (certificate: X509Certificate, issuer: X509Certificate): boolean =>
  certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey)

/** Whether a subjectAltName matches. Go and browsers ignore the common name. */
export const hasAltName = (certificate: X509Certificate, name: string): boolean =>
  (isIP(name) === 0 ? certificate.checkHost(name, { subject: 'never' }) : certificate.checkIP(name)) !== undefined

/** The CAs above `certificate`, nearest first. Of several versions of one CA, it takes the last to expire. */
export function issuersOf(certificate: X509Certificate, candidates: readonly X509Certificate[]): X509Certificate[] {
  const others = candidates.filter((other) => other.ca && !other.publicKey.equals(certificate.publicKey))
  const [issuer] = others
    .filter((other) => isIssuedBy(certificate, other))
    .toSorted((a, b) => expiryMsOf(b) - expiryMsOf(a))
  return issuer === undefined ? [] : [issuer, ...issuersOf(issuer, others)]
}

const isTrusted = (path: readonly X509Certificate[], trusted: readonly X509Certificate[]): boolean =>
  path.some((link) => trusted.some(({ fingerprint256 }) => fingerprint256 === link.fingerprint256))

/** Despite its name, `keyUsage` is extendedKeyUsage. It is undefined without that extension, which allows any use. */
const allows = ({ keyUsage }: X509Certificate, usage: string): boolean => keyUsage?.includes(usage) ?? true

/**
 * Why nodes that trust `trusted` would reject a node that presents `chain`, at any time. Nodes connect to each other,
 * so each is both a server and a client.
 */
export function nodeCertificateError(
  [certificate, ...intermediates]: readonly [X509Certificate, ...X509Certificate[]],
  trusted: readonly X509Certificate[],
): string | undefined {
  const path = [certificate, ...issuersOf(certificate, [...trusted, ...intermediates])]
  if (!isTrusted(path, trusted)) {
    return 'no CA in tls.server.trustCertPath has issued it; add its CA to that file on every node first, or append its intermediate certificates'
  }
  for (const [name, usage] of Object.entries({ serverAuth: SERVER_AUTH_OID, clientAuth: CLIENT_AUTH_OID })) {
    const limited = path.find((link) => !allows(link, usage))
    if (limited === undefined) continue
    return `the extendedKeyUsage of ${subjectOf(limited)} lacks ${name}; use a certificate with both serverAuth and clientAuth`
  }
  return undefined
}

export interface Expectation {
  /** If empty, the issuer is not checked. */
  readonly trusted: readonly X509Certificate[]
  /** The names under which clients reach the server. */
  readonly hosts: readonly string[]
  readonly nowMs: number
}

/** Why a client would reject a server that presents `chain`, or undefined if it would accept it. */
export function serverCertificateError(
  [certificate, ...intermediates]: readonly X509Certificate[],
  { trusted, hosts, nowMs }: Expectation,
): string | undefined {
  if (certificate === undefined) return 'it has no certificate in tls.server.certPath'
  const path = [certificate, ...issuersOf(certificate, [...trusted, ...intermediates])]
  if (trusted.length > 0 && !isTrusted(path, trusted)) return 'its certificate was not issued by a trusted CA'
  for (const link of path) {
    const what = link === certificate ? 'its certificate' : `its CA ${subjectOf(link)}`
    if (nowMs > expiryMsOf(link)) return `${what} expired on ${link.validTo}`
    if (nowMs < Date.parse(link.validFrom)) return `${what} is not valid before ${link.validFrom}`
  }
  if (!allows(certificate, SERVER_AUTH_OID)) return 'its certificate does not allow server authentication'
  const missing = [...new Set(hosts)].filter((host) => !hasAltName(certificate, host))
  if (missing.length === 0) return undefined
  return `its certificate names ${certificate.subjectAltName ?? 'no host'}, but not ${missing.join(' or ')}`
}
