/**
 * The files by which a server speaks TLS. They are read at its start, and again once they changed: who renews them on disk
 * needs no restart.
 */
import { createPrivateKey } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { createSecureContext, type SecureContext } from 'node:tls'
import type { Clock } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { remotingErrors } from '../errors.ts'
import { certificateOf, reasonOf } from './pem.ts'

export interface CertificatePaths {
  /** The certificate, then those between it and its authority. */
  readonly certPath: string
  readonly keyPath: string
  /** Empty: the key is not encrypted. */
  readonly keyPassword: string
  /** Authorities that others have their certificates from. Empty: nobody is verified. */
  readonly trustCertPath: string
}

export interface CertificateFilesDeps {
  readonly paths: CertificatePaths
  readonly clock: Clock
  readonly log: Log
}

/** As Node takes them. */
export interface Certificates {
  readonly cert: Buffer
  readonly key: Buffer
  readonly passphrase?: string
  readonly ca?: Buffer
  /** The same, put together once for all that is dialled. */
  readonly context: SecureContext
  /** The certificate counts from then to then. */
  readonly valid: { readonly fromMs: number; readonly toMs: number }
}

/** The files are looked at before a handshake, no more often than this: with none nobody looks. */
const LOOK_MS = 1_000
/** Of its time: what is renewed by itself is renewed before that. */
const LAST_PART = 0.1
const LAST_PART_MAX_MS = 14 * 86_400_000
const WARNING_PERIOD_MS = 86_400_000

export class CertificateFiles {
  readonly #deps: CertificateFilesDeps
  #certificates: Certificates
  /** Of the files that are used. */
  #marks: string
  /** Of those that could not be, and were told of. */
  #refused: string | undefined
  #lookedMs: number
  /** When it was warned of the certificate's age. */
  #warnedMs = Number.NEGATIVE_INFINITY

  /** @throws `REMOTING_TLS_FILE`, which names the file. */
  constructor(deps: CertificateFilesDeps) {
    this.#deps = deps
    this.#lookedMs = deps.clock.monotonicMs()
    // Before the files: what changes while they are read is seen at the next look.
    this.#marks = marksOf(deps.paths)
    this.#certificates = this.#read()
    this.#warnOfAge()
  }

  /** What to speak by now: another object once the files were renewed. */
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
      log.info({ file: paths.certPath }, 'new connections by TLS have the renewed certificate')
    } catch (error) {
      // The next look may find them to fit, as they are replaced one after the other; or to be readable, which marks do not show.
      if (marks !== this.#refused) {
        log.warn(
          { reason: errorMessage(error) },
          'renewed TLS files cannot be used: connections go on with the former ones',
        )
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

  /** No reason to stop: clients that verify nobody go on, and those that do say so. */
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
    const what = isValid ? 'the certificate for TLS ends soon' : 'the certificate for TLS is not valid now'
    log.warn({ file: paths.certPath, validFrom: new Date(fromMs).toISOString(), validTo }, what)
  }
}

/** What tells one state of the files from the next. */
const marksOf = ({ certPath, keyPath, trustCertPath }: CertificatePaths): string =>
  [certPath, keyPath, trustCertPath].map(markOf).join('\n')

/** Links are followed: by them some replace files. Total, for who connects must not end the server. */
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
