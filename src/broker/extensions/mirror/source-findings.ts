/** The preflight of a mirror: it reads the settings, topics and users of the running source. */
import { errorCode } from '../../../lib/errors.ts'
import { type Finding, Findings } from '../../../lib/findings.ts'
import type { AclDetails, UserDetails } from '../../foundation/api/shapes.ts'
import type { Acls, Policy } from '../../foundation/auth/acls.ts'
import { parsePolicy } from '../../foundation/auth/handlers.ts'
import type { Users } from '../../foundation/auth/users.ts'
import { canonicalRow } from '../../foundation/metadata/table-rows.ts'
import { preflight, type PreflightDestination } from './preflight.ts'
import { describeSource, type MirrorSource } from './source.ts'
import { selects } from './tables.ts'

export interface SourceFindingsDeps {
  readonly options: PreflightDestination
  readonly users: Pick<Users, 'get'>
  readonly acls: Pick<Acls, 'get'>
}

/** `source` must be located. */
export async function findingsOf(
  deps: SourceFindingsDeps,
  source: MirrorSource,
  patterns: readonly string[],
): Promise<Finding[]> {
  const findings = new Findings()
  const [described, settings, { configs }] = await Promise.all([
    describeSource(source),
    source.settings(),
    source.topics(),
  ])
  const topics = [...configs.values()].filter(({ topicName }) => selects(patterns, topicName))
  preflight({ isStock: described === undefined, setting: (key) => settings.get(key), topics }, deps.options, findings)
  const isEnabledInBoth = (key: 'authenticationEnabled' | 'authorizationEnabled'): boolean =>
    deps.options[key] && settings.get(key)?.toLowerCase() === 'true'
  if (isEnabledInBoth('authenticationEnabled')) {
    const acls = new Map(
      (isEnabledInBoth('authorizationEnabled') ? await source.acls() : []).map((acl) => [acl.subject, acl]),
    )
    const differing = (await source.users()).filter((user) => !isCopied(deps, user, acls.get(`User:${user.username}`)))
    findings.list(
      'users',
      'these users of the source are missing or different here',
      differing.map(({ username }) => username),
    )
  }
  return findings.all
}

const rulesOf = ({ policyType, entries }: Policy): string[] => entries.map((entry) => canonicalRow([policyType, entry]))

function isCopied({ users, acls }: SourceFindingsDeps, theirs: UserDetails, acl: AclDetails | undefined): boolean {
  const { username, password = '', userType = 'Normal', userStatus = 'enable' } = theirs
  const own = users.get(username)
  if (own === undefined || own.userType !== userType || own.userStatus !== userStatus) return false
  // Each cluster usually has its own password for its administrator.
  if (own.userType === 'Super') return true
  if (!/^\**$/.test(password) && password !== own.password) return false
  const ownRules = new Set(acls.get(username)?.flatMap(rulesOf))
  try {
    const policies = acl?.policies.filter(({ entries }) => entries.length > 0) ?? []
    return policies.flatMap((policy) => rulesOf(parsePolicy(policy))).every((rule) => ownRules.has(rule))
  } catch (error) {
    // This group refuses such a rule, so it cannot have it.
    if (errorCode(error) !== 'BROKER_NO_PERMISSION') throw error
    return false
  }
}
