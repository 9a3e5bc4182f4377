/** TLS and access control for the servers and clients of a benchmark. */
import { randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { AdminConnection } from '../src/client/index.ts'
import { checkout } from '../testkit/paths.ts'

export const ADMIN = { accessKey: 'admin', secretKey: 'password-of-the-benchmark' }
export const REQUEST_TIMEOUT_MS = 60_000

export const ACCESS_CONTROL = {
  authenticationEnabled: 'true',
  authorizationEnabled: 'true',
  initAuthenticationUser: JSON.stringify({ username: ADMIN.accessKey, password: ADMIN.secretKey }),
}

const certificate = (file: string): string => join(checkout, 'test/support/certificates', file)

export const authority = (): Buffer => readFileSync(certificate('authority.pem'))

/** The TLS options of RaftMQ's nodes and name servers, and a cluster secret that is written into `dir`. */
export function securedProperties(dir: string): Record<string, string> {
  const secretFile = join(dir, 'cluster.secret')
  writeFileSync(secretFile, randomBytes(32).toString('hex'), { mode: 0o600 })
  return {
    clusterSecretFile: secretFile,
    'tls.server.mode': 'enforcing',
    'tls.server.certPath': certificate('node.pem'),
    'tls.server.keyPath': certificate('node.key'),
    'tls.server.trustCertPath': certificate('authority.pem'),
  }
}

export const connectToRaftmq = (namesrv: string, isSecured: boolean): AdminConnection =>
  new AdminConnection({
    namesrv,
    requestTimeoutMs: REQUEST_TIMEOUT_MS,
    ...(isSecured && { ...ADMIN, tls: { ca: authority() } }),
  })
