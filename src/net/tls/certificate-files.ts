/** A server's TLS files, loaded at start-up and reloaded on change, so that certificate renewal needs no restart. */
import { createPrivateKey } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { createSecureContext, type SecureContext } from 'node:tls'
import type { Clock } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { remotingErrors } from '../errors.ts'
import { certificateOf, reasonOf } from './pem.ts'

export interface CertificatePaths {
  /** The certificate, followed by its intermediate certificates. */
  readonly certPath: string
  readonly keyPath: string
  /** Empty if the key is not encrypted. */
  readonly keyPassword: string
  /** CA certificates for verifying peers. Empty if peers are not verified. */
  readonly trustCertPath: string
}

export interface CertificateFilesDeps {
  readonly paths: CertificatePaths
  readonly clock: Clock
  readonly log: Log
}

/** In the form of Node's TLS options. */
export interface Certificates {
  readonly cert: Buffer
  readonly key: Buffer
  readonly passphrase?: string
  readonly ca?: Buffer
  /** Built once and shared by all outbound connections. */
  readonly context: SecureContext
  /** The certificate's validity period. */
  readonly valid: { readonly fromMs: number; readonly toMs: number }
}

/** Minimum interval between checks for changed files. Checks happen only before a handshake. */
const LOOK_MS = 1_000
/** Warn during this final fraction of the validity period; automated renewal happens earlier. */
const LAST_PART = 0.1
const LAST_PART_MAX_MS = 14 * 86_400_000
const WARNING_PERIOD_MS = 86_400_000

export class CertificateFiles {
  readonly #deps: CertificateFilesDeps
  #certificates: Certificates
  /** Fingerprint of the files in use. */
  #marks: string
  /** Fingerprint of the last unusable files, so that they are logged only once. */
  #refused: string | undefined
  #lookedMs: number
  /** Time of the last expiry warning. */
  #warnedMs = Number.NEGATIVE_INFINITY

  /** @throws `REMOTING_TLS_FILE`, which names the file. */
  constructor(deps: CertificateFilesDeps) {
    this.#deps = deps
    this.#lookedMs = deps.clock.monotonicMs()
    // Fingerprint first, so that the next check detects a change made during the read.
    this.#marks = marksOf(deps.paths)
    this.#certificates = this.#read()
    this.#warnOfAge()
  }

  /** The current certificates. Returns a new object after a reload. */
  get current(): Certificates {
    const nowMs = this.#deps.clock.monotonicMs()
    if (nowMs - this.#lookedMs < LOOK_MS) return this.#certificates
    this.#lookedMs = nowMs
    this.#renew()
    this.#warnOfAge()
    return this.#certificates
  }

  #renew(): void {
    const { log, paths } = this.#deps
    const marks = marksOf(paths)
    if (marks === this.#marks) return
    try {
      this.#certificates = this.#read()
      this.#marks = marks
      this.#warnedMs = Number.NEGATIVE_INFINITY
      log.info({ file: paths.certPath }, 'TLS certificate reloaded for new connections')
    } catch (error) {
      // Retry at the next check: the files may be mid-replacement, or lack a permission that the fingerprint does not
      // cover.
      if (marks !== this.#refused) {
        log.warn({ reason: errorMessage(error) }, 'changed TLS files are unusable; keeping the previous certificate')
      }
      this.#refused = marks
    }
  }

  #read(): Certificates {
    const { certPath, keyPath, keyPassword, trustCertPath } = this.#deps.paths
    const passphrase = keyPassword === '' ? {} : { passphrase: keyPassword }
    const [cert, certificate] = parsed(certPath, certificateOf)
    const [key, privateKey] = parsed(keyPath, (pem) => createPrivateKey({ key: pem, ...passphrase }))
    if (!certificate.checkPrivateKey(privateKey)) throw unusable(keyPath, `it is not the key of ${certPath}`)
    const trusted = trustCertPath === '' ? {} : { ca: parsed(trustCertPath, certificateOf)[0] }
    const files = { cert, key, ...passphrase, ...trusted }
    const valid = { fromMs: Date.parse(certificate.validFrom), toMs: Date.parse(certificate.validTo) }
    return { ...files, context: contextOf(certPath, files), valid }
  }

  /** Only warns: clients that do not verify certificates keep working, and the others report the error. */
  #warnOfAge(): void {
    const { clock, log, paths } = this.#deps
    const { fromMs, toMs } = this.#certificates.valid
    const nowMs = clock.nowMs()
    const lastMs = Math.min((toMs - fromMs) * LAST_PART, LAST_PART_MAX_MS)
    if (nowMs >= fromMs && nowMs < toMs - lastMs) return
    if (clock.monotonicMs() - this.#warnedMs < WARNING_PERIOD_MS) return
    this.#warnedMs = clock.monotonicMs()
    const validTo = new Date(toMs).toISOString()
    const isValid = nowMs >= fromMs && nowMs <= toMs
    const what = isValid ? 'the TLS certificate expires soon' : 'the TLS certificate is expired or not yet valid'
    log.warn({ file: paths.certPath, validFrom: new Date(fromMs).toISOString(), validTo }, what)
  }
}

/** A value that changes when any of the files does. */
const marksOf = ({ certPath, keyPath, trustCertPath }: CertificatePaths): string =>
  [certPath, keyPath, trustCertPath].map(markOf).join('\n')

/** Follows symbolic links, which are often used for rotation. Never throws, since it runs on incoming connections. */
function markOf(path: string): string {
  try {
    const { ino, size, mtimeMs } = statSync(path)
    return `${ino} ${size} ${mtimeMs}`
  } catch (error) {
    return errorCode(error) ?? 'no file'
  }
}

function parsed<T>(path: string, parse: (pem: Buffer) => T): readonly [bytes: Buffer, value: T] {
  try {
    const bytes = readFileSync(path)
    return [bytes, parse(bytes)]
  } catch (error) {
    throw unusable(path, reasonOf(error), error)
  }
}

function contextOf(path: string, files: Omit<Certificates, 'context' | 'valid'>): SecureContext {
  try {
    return createSecureContext(files)
  } catch (error) {
    throw unusable(path, reasonOf(error), error)
  }
}

function unusable(path: string, why: string, cause?: unknown): Error {
  return remotingErrors.create('REMOTING_TLS_FILE', `${path} cannot be used for TLS: ${why}`, cause)
}
