/** Creates keys and X.509 certificates that strict verifiers accept (RFC 5280). It does no I/O. */
import { createPublicKey, generateKeyPair, type KeyObject, randomBytes, webcrypto, X509Certificate } from 'node:crypto'
import { promisify } from 'node:util'
// @peculiar/x509 needs this polyfill while it loads.
import 'reflect-metadata'
import * as x509 from '@peculiar/x509'
import { canonicalIp } from '../../lib/hosts.ts'
import { expiryMsOf, subjectOf } from '../../net/tls/chain.ts'
import { certificateErrors } from './errors.ts'

export const CERTIFICATE_DAYS = 825
export const CA_DAYS = 3650
export const DAY_MS = 86_400_000

export interface Authority {
  readonly certificate: X509Certificate
  readonly key: KeyObject
}

export interface Validity {
  readonly nowMs: number
  readonly days: number
}

/** A node presents its certificate on incoming and outgoing connections. A client's can never pass for a node's. */
export type Usage = 'node' | 'client'

export interface CertificateRequest extends Validity {
  readonly usage: Usage
  /** A common name, or the certificate whose subject and names to keep. */
  readonly subject: string | X509Certificate
  /** Host names and IP addresses to add. */
  readonly names: readonly string[]
  readonly publicKey: KeyObject
}

x509.cryptoProvider.set(webcrypto)

/** RSA, which every RocketMQ client supports. */
export async function createKey(): Promise<KeyObject> {
  return (await promisify(generateKeyPair)('rsa', { modulusLength: 2048 })).privateKey
}

/** PKCS #8, the only format that the Java client reads. */
export const keyPem = (key: KeyObject): string => key.export({ type: 'pkcs8', format: 'pem' })

export async function createAuthority({ nowMs, days }: Validity): Promise<Authority> {
  const key = await createKey()
  const publicKey = spkiOf(createPublicKey(key))
  // Some verifiers select a CA by its subject alone, so the two CAs of a rotation need different ones.
  const subject = commonName(`raftmq-ca-${randomBytes(4).toString('hex')}`)
  const extensions = [
    new x509.BasicConstraintsExtension(true, undefined, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
    await x509.SubjectKeyIdentifierExtension.create(publicKey),
    await x509.AuthorityKeyIdentifierExtension.create(publicKey),
  ]
  const notAfter = new Date(nowMs + days * DAY_MS)
  return { key, certificate: await sign(key, nowMs, { subject, issuer: subject, publicKey, notAfter, extensions }) }
}

/** The certificate expires no later than its CA. @throws `CERT_FILE` if the CA has expired. */
export async function issueCertificate(ca: Authority, request: CertificateRequest): Promise<X509Certificate> {
  const { usage, subject, nowMs, days } = request
  if (expiryMsOf(ca.certificate) <= nowMs) {
    throw certificateErrors.create(
      'CERT_FILE',
      `the CA ${subjectOf(ca.certificate)} expired on ${ca.certificate.validTo}: replace it with "raftmq cert rotate-ca trust"`,
    )
  }
  const issuer = parse(ca.certificate)
  const publicKey = spkiOf(request.publicKey)
  const previousNames = typeof subject === 'string' ? [] : altNamesOf(subject)
  const names = [...previousNames, ...request.names.map(altName)]
  const distinct = [...new Map(names.map((name) => [`${name.type} ${name.value.toLowerCase()}`, name])).values()]
  const issuerKeyId = issuer.getExtension(x509.SubjectKeyIdentifierExtension)?.keyId
  const { serverAuth, clientAuth } = x509.ExtendedKeyUsage
  const { digitalSignature, keyEncipherment } = x509.KeyUsageFlags
  const keyUsage = request.publicKey.asymmetricKeyType === 'rsa' ? digitalSignature | keyEncipherment : digitalSignature
  const extensions = [
    new x509.BasicConstraintsExtension(false, undefined, true),
    // oxlint-disable-next-line typescript/no-unsafe-enum-assignment -- The values are bit flags.
    new x509.KeyUsagesExtension(keyUsage, true),
    new x509.ExtendedKeyUsageExtension(usage === 'node' ? [serverAuth, clientAuth] : [clientAuth]),
    await x509.SubjectKeyIdentifierExtension.create(publicKey),
    issuerKeyId === undefined
      ? await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey)
      : new x509.AuthorityKeyIdentifierExtension(issuerKeyId),
    ...(distinct.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(distinct)]),
  ]
  return sign(ca.key, nowMs, {
    // Names keep their encoding, because Go compares them byte by byte.
    subject: typeof subject === 'string' ? commonName(subject) : parse(subject).subjectName,
    issuer: issuer.subjectName,
    publicKey,
    notAfter: new Date(Math.min(nowMs + days * DAY_MS, expiryMsOf(ca.certificate))),
    extensions,
  })
}

/** The host names and IP addresses in a certificate. */
export const namesOf = (certificate: X509Certificate): string[] =>
  altNamesOf(certificate).flatMap(({ type, value }) => (type === 'dns' || type === 'ip' ? [value] : []))

/** The extensions that strict verifiers, such as Python 3.13, require of a CA and that this one lacks. */
export function missingExtensions(ca: X509Certificate): string[] {
  const parsed = parse(ca)
  return [
    ...(parsed.getExtension(x509.SubjectKeyIdentifierExtension) === null ? ['subjectKeyIdentifier'] : []),
    ...(parsed.getExtension(x509.KeyUsagesExtension) === null ? ['keyUsage'] : []),
  ]
}

const parse = (certificate: X509Certificate): x509.X509Certificate => new x509.X509Certificate(certificate.toString())
const commonName = (name: string): x509.Name => new x509.Name([{ CN: [{ utf8String: name }] }])
const spkiOf = (key: KeyObject): x509.PublicKey => new x509.PublicKey(key.export({ type: 'spki', format: 'pem' }))

const altNamesOf = (certificate: X509Certificate): x509.JsonGeneralName[] =>
  parse(certificate).getExtension(x509.SubjectAlternativeNameExtension)?.names.toJSON() ?? []

function altName(name: string): x509.JsonGeneralName {
  const ip = canonicalIp(name)
  return ip === undefined ? { type: 'dns', value: name } : { type: 'ip', value: ip }
}

type Contents = Pick<
  x509.X509CertificateCreateWithKeyParams,
  'subject' | 'issuer' | 'publicKey' | 'notAfter' | 'extensions'
>

async function sign(key: KeyObject, nowMs: number, contents: Contents): Promise<X509Certificate> {
  const { kty, crv = '' } = key.export({ format: 'jwk' })
  const algorithm = {
    name: { RSA: 'RSASSA-PKCS1-v1_5', EC: 'ECDSA' }[kty ?? ''] ?? crv,
    namedCurve: crv,
    hash: 'SHA-256',
  }
  const der = key.export({ type: 'pkcs8', format: 'der' })
  const signingKey = await webcrypto.subtle.importKey('pkcs8', der, algorithm, false, ['sign'])
  // Backdated by a day, so that a host with a slow clock accepts a new certificate.
  const notBefore = new Date(nowMs - DAY_MS)
  const signed = await x509.X509CertificateGenerator.create({ ...contents, notBefore, signingKey })
  return new X509Certificate(signed.toString('pem'))
}
