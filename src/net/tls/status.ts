/**
 * What a server reports about the certificates that it has loaded: to Prometheus, `raftmq doctor` and `raftmq cert`.
 */
import type { X509Certificate } from 'node:crypto'
import type { Metric } from '../metrics/exposition.ts'
import { integer, listOf, objectOf, type Of, optional, required, text } from '../shape.ts'
import { expiryMsOf, issuersOf, subjectOf } from './chain.ts'

/** How long before expiry a certificate should be renewed. `deploy/prometheus/alerts.yml` has the same value. */
export const EXPIRY_WARNING_MS = 30 * 86_400_000

const CertificateSummary = objectOf({
  expiresAtMs: required(integer),
  /** SHA-256. */
  fingerprint: required(text),
  subject: required(text),
})
export type CertificateSummary = Of<typeof CertificateSummary>

export const TlsStatus = objectOf({
  certificate: required(CertificateSummary),
  /** The CAs above the certificate, nearest first. */
  issuers: required(listOf(CertificateSummary)),
  /** Why other nodes would reject the certificate, which is in use nevertheless. */
  problem: optional(text),
  /** Why the files on disk are not the ones in use; empty if they are. */
  reloadError: required(text),
  /** The CAs in `tls.server.trustCertPath`. */
  trusted: required(listOf(CertificateSummary)),
})
export type TlsStatus = Of<typeof TlsStatus>

const summaryOf = (certificate: X509Certificate): CertificateSummary => ({
  expiresAtMs: expiryMsOf(certificate),
  fingerprint: certificate.fingerprint256,
  subject: subjectOf(certificate),
})

export function tlsStatusOf(
  [certificate, ...intermediates]: readonly [X509Certificate, ...X509Certificate[]],
  trusted: readonly X509Certificate[],
): TlsStatus {
  return {
    certificate: summaryOf(certificate),
    issuers: issuersOf(certificate, [...trusted, ...intermediates]).map(summaryOf),
    problem: undefined,
    reloadError: '',
    trusted: trusted.map(summaryOf),
  }
}

export const certificateExpiryFamily = {
  name: 'raftmq_tls_certificate_expiry_timestamp_seconds',
  type: 'gauge',
  help: 'When the server’s certificate (certificate="server") and the first of its issuing and trusted CAs (certificate="ca") expire',
} as const

export function tlsMetrics(status: TlsStatus | undefined): Metric[] {
  if (status === undefined) return []
  const kinds = { server: [status.certificate], ca: [...status.issuers, ...status.trusted] }
  const samples = Object.entries(kinds)
    .filter(([, all]) => all.length > 0)
    .map(([certificate, all]) => ({
      labels: { certificate },
      value: Math.min(...all.map(({ expiresAtMs }) => expiresAtMs)) / 1000,
    }))
  return [{ ...certificateExpiryFamily, samples }]
}
