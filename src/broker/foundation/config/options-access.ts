/** Access control options (RocketMQ AuthConfig), included in `options-table.ts`. */
import { clusterSecretOptions } from '../../../domain/cluster-secret.ts'
import { option, optional, type OptionValues } from '../../../lib/options.ts'
import { boolean, integer, string, stringList, type TextType } from '../../../lib/value-types.ts'
import { requiresClientCertificates, type TlsOptions } from '../../../net/tls/options.ts'
import { SessionCredentials, decoded, userOption } from '../../../net/user-option.ts'

const requestCodes = stringList('comma-separated numbers', (code) => /^\d+$/.test(code))

const credentials: TextType<{ readonly accessKey: string; readonly secretKey: string }> = {
  allowed: '{"accessKey":"…","secretKey":"…"}',
  fromText(text) {
    const { accessKey = '', secretKey = '' } = decoded(SessionCredentials, text) ?? {}
    return accessKey.trim() === '' || secretKey.trim() === '' ? undefined : { accessKey, secretKey }
  },
  toText: (value) => JSON.stringify(value),
}

export const accessOptions = {
  authenticationEnabled: option(boolean, {
    default: false,
    scope: 'group',
    doc: 'Requires every client request to be signed by a user (docs/operations/security.md).',
  }),
  authorizationEnabled: option(boolean, {
    default: false,
    scope: 'group',
    doc: 'Denies users other than super users whatever no ACL allows. Only authenticationEnabled verifies their names (docs/operations/security.md).',
  }),
  accessLeaseSeconds: option(integer(0), {
    default: 60,
    doc: 'With authenticationEnabled: how long a node serves messages while it cannot learn of changes to users and ACLs (docs/operations/security.md). 0 is unlimited.',
  }),
  initAuthenticationUser: userOption({
    scope: 'group',
    doc: 'The initial super user, created if it does not exist.',
  }),
  innerClientAuthenticationCredentials: optional(credentials, {
    isSecret: true,
    scope: 'group',
    doc: 'Credentials of an internal super user. A RocketMQ proxy or a slave that has the same value signs with them.',
  }),
  authenticationWhitelist: option(requestCodes, {
    default: [],
    defaultDoc: 'none',
    scope: 'group',
    doc: 'Request codes that are exempt from authentication.',
  }),
  authorizationWhitelist: option(requestCodes, {
    default: [],
    defaultDoc: 'none',
    scope: 'group',
    doc: 'Request codes that are exempt from authorization.',
  }),
  ...clusterSecretOptions,
  raftPeerSecretRequired: option(boolean, {
    default: true,
    doc: 'Rejects peers without the cluster secret, if one is set. Disable it only to roll out a secret (docs/operations/security.md).',
  }),
  exposeUserPasswords: option(boolean, {
    default: false,
    doc: 'Returns passwords to super users, for copying users and for the RocketMQ proxy.',
  }),
  aclEnable: option(boolean, {
    default: false,
    scope: 'group',
    doc: 'Enforces ACL 1.0 from aclFile (docs/operations/security.md).',
  }),
  aclFile: option(string, {
    default: '',
    defaultDoc: '`conf/acl/` and `conf/plain_acl.yml` in `$ROCKETMQ_HOME`',
    doc: 'The ACL 1.0 file, or a directory of such files. Reloaded when it changes.',
  }),
} as const

export type InitialUserOptions = Partial<
  Pick<OptionValues<typeof accessOptions>, 'initAuthenticationUser' | 'innerClientAuthenticationCredentials'>
>

/** The super users that the file names. */
export function initialUsers(options: InitialUserOptions): { username: string; password: string }[] {
  const { initAuthenticationUser: first, innerClientAuthenticationCredentials: inner } = options
  return [
    ...(first === undefined ? [] : [first]),
    ...(inner === undefined ? [] : [{ username: inner.accessKey, password: inner.secretKey }]),
  ]
}

export const authenticatesClients = (
  options: TlsOptions & Readonly<Record<'authenticationEnabled' | 'aclEnable', boolean>>,
): boolean => options.authenticationEnabled || options.aclEnable || requiresClientCertificates(options)

/** Whether any client request can be rejected for missing credentials or permissions. */
export function controlsAccess(
  options: Readonly<Record<'authenticationEnabled' | 'authorizationEnabled' | 'aclEnable', boolean>>,
): boolean {
  return options.authenticationEnabled || options.authorizationEnabled || options.aclEnable
}
