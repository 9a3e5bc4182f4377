/**
 * Server TLS options. The keys are RocketMQ's (TlsSystemConfig), but are set in the main configuration file rather than
 * as system properties or in `tls.properties`.
 */
import type { UnsupportedSettingRule } from '../../domain/file-policy.ts'
import { must, option, type OptionValues, type Problem } from '../../lib/options.ts'
import { boolean, oneOf, string } from '../../lib/value-types.ts'
import { addressRangesOption } from '../address-ranges.ts'
import { trustedNetworksOption } from '../protected-mode.ts'
import type { CertificatePaths } from './certificate-files.ts'

export const clientPortOptions = {
  'tls.server.mode': option(oneOf(['disabled', 'permissive', 'enforcing']), {
    default: 'permissive',
    doc: 'TLS on the client port: disabled, permissive (beside plain text) or enforcing.',
  }),
  'tls.server.certPath': option(string, {
    default: '',
    defaultDoc: 'a generated self-signed certificate, which authenticates nothing',
    doc: 'PEM file with the certificate and its intermediate certificates.',
  }),
  'tls.server.keyPath': option(string, { default: '', doc: 'PEM file with the private key.' }),
  'tls.server.keyPassword': option(string, {
    default: '',
    isSecret: true,
    doc: 'Password of the private key, if it is encrypted.',
  }),
  'tls.server.trustCertPath': option(string, {
    default: '',
    doc: 'PEM file with the CA certificates used to verify peers.',
  }),
  'tls.server.need.client.auth': option(oneOf(['none', 'optional', 'require']), {
    default: 'none',
    doc: 'Whether a client certificate is requested, or required and verified against tls.server.trustCertPath.',
  }),
  'tls.server.authClient': option(boolean, {
    default: false,
    doc: 'Whether an optional client certificate is verified too.',
  }),
  'tls.node.names': option(string, {
    default: '',
    defaultDoc: "without a cluster secret: the subject of this server's certificate, or a host in `dLegerPeers`",
    doc: 'Comma-separated common names or subjectAltNames. A node certificate must contain one of them (docs/operations/tls.md).',
  }),
  trustedNetworks: trustedNetworksOption,
  proxyProtocolTrustedSources: addressRangesOption(
    'Load balancers whose PROXY protocol header (version 1 or 2) replaces the client address for ACLs, limits and logs (docs/operations/failover.md).',
  ),
} as const

export type TlsOptions = Omit<OptionValues<typeof clientPortOptions>, 'trustedNetworks'>

/** Whether every client must present a certificate of the trusted CA. */
export const requiresClientCertificates = (v: TlsOptions): boolean =>
  v['tls.server.mode'] === 'enforcing' && v['tls.server.need.client.auth'] === 'require'

/** The entries of `tls.node.names`. */
export function configuredNodeNames(options: TlsOptions): string[] {
  return options['tls.node.names'].split(',').flatMap((name) => (name.trim() === '' ? [] : [name.trim()]))
}

/** Whether any setting asks for real security, which a generated certificate would only appear to provide. */
const requestsRealTls = (v: TlsOptions): boolean =>
  v['tls.server.mode'] === 'enforcing' ||
  v['tls.server.need.client.auth'] !== 'none' ||
  [v['tls.server.certPath'], v['tls.server.keyPath'], v['tls.server.trustCertPath']].some((path) => path !== '')

/** Whether the server uses TLS with a configured certificate. A generated one never counts. */
export const usesCertificateFiles = (v: TlsOptions): boolean =>
  v['tls.server.mode'] !== 'disabled' && v['tls.server.certPath'] !== ''

export const tlsRules: readonly ((values: TlsOptions) => Problem<keyof TlsOptions> | undefined)[] = [
  ...(['tls.server.certPath', 'tls.server.keyPath'] as const).map(
    (key) => (v: TlsOptions) =>
      must(
        v['tls.server.mode'] === 'disabled' || v[key] !== '' || !requestsRealTls(v),
        key,
        'set with tls.server.mode=enforcing or any other tls.server.* setting',
      ),
  ),
  (v) =>
    must(
      !v['tls.server.authClient'] || v['tls.server.need.client.auth'] !== 'none',
      'tls.server.need.client.auth',
      'optional or require with tls.server.authClient=true; otherwise clients present no certificate',
    ),
  (v) =>
    must(
      !v['tls.server.authClient'] || v['tls.server.trustCertPath'] !== '',
      'tls.server.trustCertPath',
      'set with tls.server.authClient=true',
    ),
  (v) =>
    must(
      v['tls.server.need.client.auth'] !== 'require' || v['tls.server.trustCertPath'] !== '',
      'tls.server.trustCertPath',
      'set with tls.server.need.client.auth=require; otherwise any certificate would be accepted',
    ),
]

export const tlsConfigFileRule: UnsupportedSettingRule = {
  keys: ['tls.config.file'],
  applies: () => true,
  reason: 'the TLS settings in that file would not apply. Copy its lines into this file (docs/operations/tls.md).',
}

export function certificatePaths(options: TlsOptions): CertificatePaths {
  return {
    certPath: options['tls.server.certPath'],
    keyPath: options['tls.server.keyPath'],
    keyPassword: options['tls.server.keyPassword'],
    trustCertPath: options['tls.server.trustCertPath'],
  }
}
