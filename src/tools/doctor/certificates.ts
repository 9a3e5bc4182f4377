/** The check of `raftmq doctor` for certificates that expire soon or are unusable (docs/operations/tls.md). */
import { type CertificateSummary, EXPIRY_WARNING_MS } from '../../net/tls/status.ts'
import { nodeTls } from '../certificates/servers.ts'
import type { Finding } from './finding.ts'
import type { Observation } from './observe.ts'

const GUIDE = '(docs/operations/tls.md)'
const RENEW = `Run "raftmq cert renew" and install the new node.pem ${GUIDE}.`
const ROTATE = `Replace the CA with "raftmq cert rotate-ca trust" ${GUIDE}.`
const DROP = `Finish the rotation, or remove that CA from tls.server.trustCertPath ${GUIDE}.`

export function certificates({ namesrvs, nodes, nowMs }: Observation): Finding[] {
  const servers = [
    ...namesrvs.map(({ address, tls, error }) => ({ name: `name server ${address}`, status: tls, error })),
    ...nodes.map(nodeTls),
  ]
  /** Servers share CAs, and those on one host share a certificate, so equal findings are merged. */
  const findings = new Map<string, Finding>()
  for (const { name, status, error } of servers) {
    const add = (severity: Finding['severity'], problem: string, fix: string): void => {
      const earlier = findings.get(problem + fix)
      findings.set(problem + fix, {
        severity,
        fix,
        problem: earlier ? `${earlier.problem}, ${name}` : `${problem}: ${name}`,
      })
    }
    // A server whose certificate has expired cannot report it, because the handshake fails.
    if (error?.includes('certificate has expired') === true) {
      add('error', 'the certificate or its CA has expired', RENEW)
    }
    if (status === undefined) continue
    const checkExpiry = (what: string, { subject, expiresAtMs }: CertificateSummary, fix: string): void => {
      if (expiresAtMs - nowMs > EXPIRY_WARNING_MS) return
      const date = new Date(expiresAtMs).toISOString().slice(0, 10)
      const isExpired = expiresAtMs < nowMs
      add(
        isExpired && fix !== DROP ? 'error' : 'warning',
        `${what} ${subject} ${isExpired ? 'expired' : 'expires'} on ${date}`,
        fix,
      )
    }
    const { certificate, issuers, trusted, problem, reloadError } = status
    checkExpiry('the certificate', certificate, RENEW)
    for (const ca of issuers) checkExpiry('the CA', ca, ROTATE)
    const others = trusted.filter((ca) => !issuers.some(({ fingerprint }) => fingerprint === ca.fingerprint))
    for (const ca of others) checkExpiry('the trusted CA', ca, DROP)
    if (problem !== undefined) {
      add('warning', problem, 'If the group has, or will get, other nodes, correct the files before any node restarts.')
    }
    if (reloadError !== '') {
      add(
        'error',
        `a restart would fail (${reloadError})`,
        `Correct the files before the next restart. Until then, the server uses the previous ones ${GUIDE}.`,
      )
    }
  }
  if (findings.size > 0 || servers.some(({ error }) => error === undefined)) return [...findings.values()]
  return [{ severity: 'skipped', problem: 'no server responded', fix: 'Run "raftmq cert show" to check the files.' }]
}
