/** Options of access control (RocketMQ AuthConfig); a part of `options-table.ts`. */
import { clusterSecretOptions } from '../../lib/cluster-secret.ts'
import { boolean, type Option, option, optional, string } from '../../lib/options.ts'
import { SessionCredentials, decoded, userOption } from '../../net/user-option.ts'

export const accessOptions = {
  authenticationEnabled: boolean({
    default: false,
    scope: 'group',
    doc: 'Clients are taken only with the signature of a user (docs/operations/security.md).',
  }),
  authorizationEnabled: boolean({
    default: false,
    scope: 'group',
    doc: 'Users that are no super users do only what they have a right to. Without authenticationEnabled whoever names a user is taken for it.',
  }),
  initAuthenticationUser: userOption({
    scope: 'group',
    doc: 'A super user that the group makes where it is not there: the first.',
  }),
  innerClientAuthenticationCredentials: optional(
    option({
      default: { accessKey: '', secretKey: '' },
      allowed: '{"accessKey":"…","secretKey":"…"}',
      parse: credentialsOf,
      format: (credentials) => JSON.stringify(credentials),
      isSecret: true,
      scope: 'group',
      doc: 'Another one, by which a slave comes to its master; and RocketMQ’s proxy, if its file says the same.',
    }),
  ),
  authenticationWhitelist: codes('Request codes that need no signature, with "," between them.'),
  authorizationWhitelist: codes('Request codes that need no right, with "," between them.'),
  ...clusterSecretOptions,
  raftPeerSecretRequired: boolean({
    default: true,
    doc: 'With a cluster secret, whether peers without one are refused. False only while a running group is given its secret (docs/operations/security.md).',
  }),
  'tls.node.names': string({
    default: '',
    defaultDoc: "without a cluster secret: the subject of this node's certificate, or a host in `dLegerPeers`",
    doc: 'Common names or subjectAltNames, with "," between them, one of which the certificate of a peer must have (docs/operations/tls.md).',
  }),
  exposeUserPasswords: boolean({
    default: false,
    doc: 'AUTH_GET_USER and AUTH_LIST_USER return passwords to super users. Needed to copy users, and by the RocketMQ proxy. Cannot be set remotely.',
  }),
  aclEnable: boolean({
    default: false,
    scope: 'group',
    doc: 'Enforces ACL 1.0 from aclFile (docs/operations/security.md). The node does not start if that is missing or invalid.',
  }),
  aclFile: string({
    default: '',
    defaultDoc: '`conf/acl/` and `conf/plain_acl.yml` in `$ROCKETMQ_HOME`',
    doc: 'The ACL 1.0 file, or a directory of such files. Reloaded when it changes.',
  }),
} as const

/** Whether any client request can be refused for lack of credentials or permissions. */
export function controlsAccess(
  options: Readonly<Record<'authenticationEnabled' | 'authorizationEnabled' | 'aclEnable', boolean>>,
): boolean {
  return options.authenticationEnabled || options.authorizationEnabled || options.aclEnable
}

function codes(doc: string): Option<readonly string[]> {
  return option<readonly string[]>({
    default: [],
    defaultDoc: 'none',
    allowed: 'numbers with "," between them',
    parse: (text) => {
      const list = text
        .split(',')
        .map((code) => code.trim())
        .filter((code) => code !== '')
      return list.every((code) => /^\d+$/.test(code)) ? list : undefined
    },
    format: (list) => list.join(','),
    scope: 'group',
    doc,
  })
}

function credentialsOf(text: string): { readonly accessKey: string; readonly secretKey: string } | undefined {
  const { accessKey = '', secretKey = '' } = decoded(SessionCredentials, text) ?? {}
  return accessKey.trim() === '' || secretKey.trim() === '' ? undefined : { accessKey, secretKey }
}
