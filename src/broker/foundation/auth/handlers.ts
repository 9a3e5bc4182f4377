/**
 * User and ACL administration (RocketMQ AuthenticationMetadataManagerImpl, AclConverter). The error texts are
 * RocketMQ's.
 */
import { hasNameCharacters, isRetryTopic, MQTT_TOPIC } from '../../../message/topic-name.ts'
import { isAddressRange } from '../../../net/address-ranges.ts'
import type { Principal, Requester } from '../api/context.ts'
import { actions } from '../api/permissions.ts'
import type { UserDetails, AclDetails } from '../api/shapes.ts'
import type { Base } from '../base/base.ts'
import { Claims, whileClaimed } from '../replication/claims.ts'
import type { AuthHandlers } from './operations.ts'
import { parseResource, resourceText } from '../../../domain/acl-resource.ts'
import type { Cluster } from '../cluster/cluster.ts'
import { brokerError } from '../common/errors.ts'
import { chargedTo } from '../common/ports.ts'
import { type Acls, ACL_BYTES_MAX, aclCommands, type PolicyEntry, type Policy } from './acls.ts'
import { type Users, type UserOutcome, userCommands, type User, type UserChanges } from './users.ts'
import type { StoredCredentials } from './stored-credentials.ts'
import { Underway } from '../replication/underway.ts'
import { checkOnly, type Edit, withChanges } from '../api/edits.ts'
import { ownerOf } from '../limits/owner.ts'

export interface AccessAdminDeps extends Base {
  readonly users: Users
  readonly acls: Acls
  readonly storedCredentials: StoredCredentials
  readonly cluster: Cluster
}

const BLANK_PASSWORD =
  'password can not be blank (to copy users, start the source brokers with exposeUserPasswords=true)'

export function userHandlers({ users, storedCredentials, cluster, proposals, leadership, options }: AccessAdminDeps) {
  /** The users whom an entry in flight deletes, demotes or disables. */
  const leaving = new Claims<string>(leadership)
  return {
    async createUser(request, context) {
      const { principal } = context
      storedCredentials.checkStorable(request)
      const outcome = await proposals.command(
        chargedTo(
          ownerOf(context),
          userCommands.create({ user: parseNewUser(request), isBySuper: isSuper(principal) }),
        ),
      )
      if (outcome === 'onlyBySuper') {
        throw brokerError('BROKER_REJECTED', 'The super user can only be create by super user')
      }
      checkOutcome(outcome)
      return cluster.propagation(context)
    },

    async updateUser(request, context) {
      const changes = parseUser(request)
      storedCredentials.checkStorable(changes)
      const command = userCommands.update({
        username: checkedName(request.username),
        changes,
        isBySuper: isSuper(context.principal),
      })
      const propose = (): Promise<UserOutcome> => proposals.command(chargedTo(ownerOf(context), command))
      const revokes = changes.userType === 'Normal' || changes.userStatus === 'disable'
      checkOutcome(await (revokes ? unlessLastSuper(request.username, context.principal, propose) : propose()))
      return cluster.propagation(context)
    },

    async deleteUser({ username }, context) {
      if (username.trim() === '') throw invalid('username can not be blank')
      const command = userCommands.delete({ username, isBySuper: isSuper(context.principal) })
      checkOutcome(await unlessLastSuper(username, context.principal, () => proposals.command(command)))
      return cluster.propagation(context)
    },

    async getUser({ username }, context) {
      checkedName(username)
      await leadership.readBarrier()
      const user = users.get(username)
      return user && visibleTo(context)(user)
    },

    async listUsers({ filter = '' }, context) {
      await leadership.readBarrier()
      return users
        .all()
        .filter(({ username }) => username.includes(filter.trim()))
        .map(visibleTo(context))
    },
  } satisfies Partial<AuthHandlers>

  /**
   * Calls `propose` unless that would remove the last enabled super user. Only a super user can create another, so the
   * last one could not be replaced without a restart.
   */
  function unlessLastSuper(username: string, by: Principal, propose: () => Promise<UserOutcome>): Promise<UserOutcome> {
    if (!options.authenticationEnabled || !isSuper(by)) return propose()
    if (!leadership.isReady) throw brokerError('BROKER_NOT_LEADER', 'leadership changed before the user was changed')
    const remains = (user: User): boolean => isActive(user) && user.username !== username && !leaving.has(user.username)
    if (isActive(users.get(username)) && !users.some(remains)) {
      throw invalid(`User:${username} is the last enabled super user; create another one first.`)
    }
    // The user may still be claimed by an earlier attempt whose outcome is unknown. That claim must not be released.
    return leaving.has(username) ? propose() : whileClaimed(leaving, [username], propose)
  }

  /** Anonymous clients reach this point only when access control is disabled, so they count as super users. */
  function isSuper({ username }: Principal): boolean {
    // ACL 1.0 admits only admin accounts to these operations.
    if (options.aclEnable && !options.authenticationEnabled) return true
    return username === '' || users.get(username)?.userType === 'Super'
  }

  /**
   * A hidden password is omitted, not masked: the RocketMQ proxy would accept the mask as the password, and a copy
   * would store it.
   */
  function visibleTo(requester: Requester): (user: User) => UserDetails {
    const seesPasswords = options.exposeUserPasswords && storedCredentials.mayRead(requester)
    return (user) => ({ ...user, password: seesPasswords ? user.password : undefined })
  }
}

export function aclHandlers({ users, acls, cluster, proposals, leadership, options }: AccessAdminDeps) {
  /** The changes of ACLs, by user. */
  const underway = new Underway()
  return {
    async updateAcl({ subject, policies, only, changed }, context) {
      if (policies.length === 0) throw brokerError('BROKER_REJECTED', 'The body of acl is null')
      const username = parseSubject(subject)
      for (const { resource } of policies.flatMap(({ entries }) => entries)) checkResource(resource ?? '')
      const parsed = policies.map(parsePolicy)
      const propose = (updates: readonly Policy[]) =>
        proposals.command(chargedTo(ownerOf(context), aclCommands.update({ username, policies: updates })))
      const outcome = await (only === undefined && changed === undefined
        ? underway.track(username, propose(parsed))
        : underway.alone(username, () => {
            if (!leadership.isReady) {
              throw brokerError('BROKER_NOT_LEADER', 'leadership changed before the ACL was changed')
            }
            context.ticket?.check()
            return propose(parsed.map((policy) => edited(username, policy, { only, changed })))
          }))
      if (outcome === 'tooLarge') {
        throw brokerError(
          'BROKER_LIMIT_EXCEEDED',
          `the ACL of ${username} would exceed ${ACL_BYTES_MAX} bytes; use prefixes such as Topic:app-*`,
        )
      }
      if (outcome !== 'done') throw missing(`The subject of User:${username} is not exist.`)
      return cluster.propagation(context)
    },

    async deleteAcl({ subject, policyType, resource = '' }, context) {
      const username = parseSubject(subject)
      const parsed = parseResource(resource)
      // An invalid resource is rejected. RocketMQ treats it as absent, and deletes all of the user's policies.
      if (parsed === undefined && resource.trim() !== '') throw invalid(`The resource ${resource} is invalid.`)
      const type = parsePolicyType(policyType)
      const deleted = parsed && resourceText(parsed)
      const isWidening =
        options.authenticationEnabled && !options.authorizationEnabled && users.get(username)?.userType === 'Normal'
      if (isWidening && acls.isEmptiedBy(username, type, deleted)) {
        throw brokerError(
          'BROKER_REJECTED',
          `with authorizationEnabled=false, ${username} could use every topic once it has no ACL; add a Deny rule first, or disable or delete the user`,
        )
      }
      const outcome = await underway.track(username, proposals.command(aclCommands.delete(username, type, deleted)))
      if (outcome !== 'done') throw missing('The subject is not exist.')
      return cluster.propagation(context)
    },

    async getAcl({ subject }) {
      const username = parseSubject(subject)
      await leadership.readBarrier()
      if (!users.has(username)) throw missing('The subject is not exist.')
      const policies = acls.get(username)
      return policies && { subject: `User:${username}`, policies }
    },

    async listAcls({ subjectFilter = '', resourceFilter = '' }) {
      await leadership.readBarrier()
      return acls.all().flatMap(({ username, policies }) => {
        const subject = `User:${username}`
        if (!subject.includes(subjectFilter.trim())) return []
        // As in RocketMQ, a resource filter that matches the subject selects all of its entries.
        const matches = ({ resource }: PolicyEntry): boolean =>
          [subject, resource].some((text) => text.includes(resourceFilter.trim()))
        const selected = policies
          .map((policy) => ({ ...policy, entries: policy.entries.filter(matches) }))
          .filter(({ entries }) => entries.length > 0)
        return selected.length === 0 ? [] : [{ subject, policies: selected }]
      })
    },
  } satisfies Partial<AuthHandlers>

  function edited(username: string, { policyType, entries }: Policy, { only, changed }: Edit): Policy {
    const stored = acls.get(username)?.find((policy) => policy.policyType === policyType)?.entries ?? []
    const byResource = new Map(stored.map((entry) => [entry.resource, entry]))
    const edit = (entry: PolicyEntry): PolicyEntry => {
      const present = byResource.get(entry.resource)
      checkOnly(only, `the rule of ${username} for ${entry.resource}`, present !== undefined)
      return withChanges(present, entry, changed)
    }
    return { policyType, entries: entries.map(edit) }
  }
}

const isActive = (user: User | undefined): boolean => user?.userType === 'Super' && user.userStatus === 'enable'

const invalid = (reason: string): Error => brokerError('BROKER_ACCESS_INVALID', reason)
const missing = (reason: string): Error => brokerError('BROKER_USER_NOT_EXIST', reason)

const findIgnoringCase = <Choice extends string>(choices: readonly Choice[], text = ''): Choice | undefined =>
  choices.find((choice) => choice.toLowerCase() === text.toLowerCase())

function checkedName(username: string): string {
  if (username.trim() === '') throw brokerError('BROKER_INVALID_PARAMETER', 'The username is blank')
  return username
}

function checkOutcome(outcome: UserOutcome): void {
  if (outcome === 'exists') throw brokerError('BROKER_EXISTS', 'The user is existed')
  if (outcome === 'missing') throw missing('The user is not exist')
  if (outcome === 'onlyBySuper') {
    throw brokerError('BROKER_NO_PERMISSION', 'The super user can only be update by super user')
  }
}

export function parseNewUser(request: UserDetails): User {
  const username = checkedName(request.username)
  const { password = '', userType = 'Normal', userStatus = 'enable' } = parseUser(request)
  if (password === '') throw invalid(BLANK_PASSWORD)
  return { username, password, userType, userStatus }
}

/** Omits a blank password and an unknown type or status. */
function parseUser({ password = '', ...user }: UserDetails): UserChanges {
  if (/^\*{3,}$/.test(password)) {
    throw brokerError(
      'BROKER_INVALID_PARAMETER',
      'the password consists of asterisks; pass the real password, not its mask',
    )
  }
  const userType = findIgnoringCase(['Super', 'Normal'], user.userType)
  const userStatus = findIgnoringCase(['enable', 'disable'], user.userStatus)
  return {
    ...(password.trim() !== '' && { password }),
    ...(userType && { userType }),
    ...(userStatus && { userStatus }),
  }
}

/** The name in `User:name`. */
export function parseSubject(subject = ''): string {
  const username = /^user:(.+)$/is.exec(subject)?.[1]
  if (username === undefined) {
    throw invalid(`The subject ${subject === '' ? 'is null' : `${subject} is not User:NAME`}.`)
  }
  return username
}

const parsePolicyType = (text: string | undefined): Policy['policyType'] =>
  findIgnoringCase(['Default'], text) ?? 'Custom'

export function parsePolicy({ policyType, entries }: AclDetails['policies'][number]): Policy {
  if (entries.length === 0) throw invalid('The policy entries is empty.')
  return { policyType: parsePolicyType(policyType), entries: entries.map(parseEntry) }
}

/**
 * Refuses a resource that cannot mean what was typed, because its rule would allow or deny nothing, or something else.
 * RocketMQ stores such rules, so `parsePolicy` accepts them from a migration.
 */
function checkResource(text: string): void {
  if (text === '') return
  if (/[\s,;，；、](?:topic|group|cluster|namespace):/i.test(text)) {
    throw invalid(`The resource ${text} is a list; add one rule for each resource.`)
  }
  const { type } = parseResource(text) ?? {}
  if (type === undefined || (type !== 'Any' && !/:./s.test(text))) {
    throw invalid(`The resource ${text} needs a type and a name; write Topic:NAME, Group:NAME, Cluster:NAME or *.`)
  }
  const name = text.slice(text.indexOf(':') + 1).replace(/\*$/, '')
  const isChecked = type === 'Group' || (type === 'Topic' && !name.startsWith(`${MQTT_TOPIC}/`) && !isRetryTopic(name))
  if (isChecked && !hasNameCharacters(name)) {
    throw invalid(
      `The resource ${text} matches nothing; give one name of letters, digits and %|_-, which may end with *.`,
    )
  }
}

function parseEntry(entry: AclDetails['policies'][number]['entries'][number]): PolicyEntry {
  const resource = parseResource(entry.resource ?? '')
  if (resource === undefined) throw invalid('The resource is null.')
  if (findIgnoringCase(entry.actions, 'Any') !== undefined) throw invalid('The actions can not be Any.')
  // RocketMQ drops it, and a `Deny` rule with a misspelled action would then deny less than its author thinks.
  const unknown = entry.actions.find((action) => action !== '' && findIgnoringCase(actions, action) === undefined)
  if (unknown !== undefined) throw invalid(`The action "${unknown}" is unknown; use ${actions.join(', ')}.`)
  const known = actions.filter((action) => findIgnoringCase(entry.actions, action) !== undefined)
  if (known.length === 0) throw invalid('The actions is empty.')
  for (const range of entry.sourceIps) {
    if (range.trim() === '') throw invalid('The source ip is empty.')
    if (!isAddressRange(range)) throw invalid('The source ip is invalid.')
  }
  const decision = findIgnoringCase(['Allow', 'Deny'], entry.decision)
  if (decision === undefined) throw invalid('The decision is null or illegal.')
  // ACLs do not interpret MQTT wildcards, so a `Deny` rule that contains one would protect no topic.
  if (decision === 'Deny' && resource.name.startsWith(`${MQTT_TOPIC}/`) && /[#+]/.test(resource.name)) {
    throw invalid(`The resource ${entry.resource} contains an MQTT wildcard; use a trailing * instead.`)
  }
  return { resource: resourceText(resource), actions: known, sourceIps: entry.sourceIps, decision }
}
