/**
 * How servers speak TLS, in RocketMQ's words (TlsSystemConfig): there they are system properties or stand in a file
 * `tls.properties`, here they are keys like all others.
 */
import type { Refusal } from '../../lib/file-policy.ts'
import { boolean, must, oneOf, type OptionValues, type Problem, string } from '../../lib/options.ts'
import type { CertificatePaths } from './certificate-files.ts'

export const tlsOptions = {
  'tls.server.mode': oneOf(['disabled', 'permissive', 'enforcing'], {
    default: 'disabled',
    doc: 'Whether clients are taken by TLS, at the same port: none, those that speak it beside others, or no others.',
  }),
  'tls.server.certPath': string({
    default: '',
    doc: 'The file (PEM) of the certificate, with those between it and its authority.',
  }),
  'tls.server.keyPath': string({ default: '', doc: 'The file (PEM) of its key.' }),
  'tls.server.keyPassword': string({
    default: '',
    isSecret: true,
    doc: 'The password of that file, if it is encrypted.',
  }),
  'tls.server.trustCertPath': string({
    default: '',
    doc: 'The file (PEM) of the authorities that others have their certificates from.',
  }),
  'tls.server.need.client.auth': oneOf(['none', 'optional', 'require'], {
    default: 'none',
    doc: 'Whether clients are asked for a certificate, and must show one.',
  }),
  'tls.server.authClient': boolean({
    default: false,
    doc: 'Whether a certificate that a client shows must be of tls.server.trustCertPath.',
  }),
} as const

export type TlsOptions = OptionValues<typeof tlsOptions>

export const tlsRules: readonly ((values: TlsOptions) => Problem<keyof TlsOptions> | undefined)[] = [
  ...(['tls.server.certPath', 'tls.server.keyPath'] as const).map(
    (key) => (v: TlsOptions) =>
      must(v['tls.server.mode'] === 'disabled' || v[key] !== '', key, 'set unless tls.server.mode is disabled'),
  ),
  (v) =>
    must(
      !v['tls.server.authClient'] || v['tls.server.need.client.auth'] !== 'none',
      'tls.server.need.client.auth',
      'optional or require with tls.server.authClient=true: who is asked for no certificate shows none',
    ),
  (v) =>
    must(
      !v['tls.server.authClient'] || v['tls.server.trustCertPath'] !== '',
      'tls.server.trustCertPath',
      'set with tls.server.authClient=true',
    ),
]

export const tlsConfigFileRefusal: Refusal = {
  keys: ['tls.config.file'],
  applies: () => true,
  why: 'the TLS settings in that file would not apply. Copy its lines into this file (docs/operations/tls.md).',
}

export function certificatePaths(options: TlsOptions): CertificatePaths {
  return {
    certPath: options['tls.server.certPath'],
    keyPath: options['tls.server.keyPath'],
    keyPassword: options['tls.server.keyPassword'],
    trustCertPath: options['tls.server.trustCertPath'],
  }
}
