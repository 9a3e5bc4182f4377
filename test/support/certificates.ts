/** Certificates for tests, made once by `certificates/make.sh`. */
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import type { ClientTls } from '../../src/client/core/client-tls.ts'
import type { CertificatePaths } from '../../src/net/tls/certificate-files.ts'

type Name = 'authority' | 'node' | 'renewed' | 'client' | 'stranger'

export const certificatePath = (file: string): string =>
  fileURLToPath(new URL(`./certificates/${file}`, import.meta.url))

export const pem = (file: string): Buffer => readFileSync(certificatePath(file))

/** What servers are told, as `node`, who trusts whom `authority` trusts. */
export const nodePaths: CertificatePaths = {
  certPath: certificatePath('node.pem'),
  keyPath: certificatePath('node.key'),
  keyPassword: '',
  trustCertPath: certificatePath('authority.pem'),
}

/** A server's file, the mode and what else differs left out. */
export const tlsProperties: Readonly<Record<string, string>> = {
  'tls.server.certPath': nodePaths.certPath,
  'tls.server.keyPath': nodePaths.keyPath,
  'tls.server.trustCertPath': nodePaths.trustCertPath,
}

/** What a client shows and believes. */
export function clientAs(name?: Name): ClientTls {
  const own = name === undefined ? {} : { cert: pem(`${name}.pem`), key: pem(`${name}.key`) }
  return { ca: pem('authority.pem'), ...own }
}
