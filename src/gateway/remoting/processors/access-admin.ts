/** Users and what they may do: 3001 to 3010 (RocketMQ AdminBrokerProcessor, AuthenticationMetadataManagerImpl). */
import { AclInfo, AclInfoList, UserInfo, UserInfoList } from '../../../remoting/bodies/auth.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import {
  AclRequestHeader,
  DeleteAclRequestHeader,
  ListAclsRequestHeader,
  ListUsersRequestHeader,
  UserRequestHeader,
} from '../../../remoting/headers/auth.ts'
import { type Call, type Reply, type Route, route } from '../../../remoting/route.ts'
import { AccessField } from '../../../remoting/signature.ts'
import { aclBody, aclsShown, policyTypeNamed, readPolicies, subjectOf } from '../acl-bodies.ts'
import { parseResource, resourceText } from '../../../broker/auth/resource.ts'
import { readUser, userBody } from '../user-bodies.ts'
import { refusal } from '../../../broker/common/errors.ts'
import type { Leadership } from '../../../broker/replication/leadership.ts'
import type { Proposals } from '../../../broker/common/ports.ts'
import { aclCommands, type Acls } from '../../../broker/metadata/acls.ts'
import { userCommands, type UserOutcome, type Users } from '../../../broker/metadata/users.ts'

export interface AccessAdminDeps {
  readonly access: { readonly users: Users; readonly acls: Acls }
  readonly proposals: Pick<Proposals, 'command'>
  readonly leadership: Pick<Leadership, 'readBarrier'>
  readonly options: Readonly<Record<'exposeUserPasswords' | 'authenticationEnabled' | 'aclEnable', boolean>>
}

const BLANK_PASSWORD =
  'password can not be blank (to copy users, start the source brokers with exposeUserPasswords=true)'

const done: Reply = { code: ResponseCode.SUCCESS }

/** What RocketMQ says where a command was not done. */
const userRefusals: Readonly<Record<Exclude<UserOutcome, 'done'>, string>> = {
  exists: 'The user is existed',
  missing: 'The user is not exist',
  onlyBySuper: 'The super user can only be update by super user',
}

export function accessAdmin(deps: AccessAdminDeps): Route<unknown>[] {
  const { users, acls } = deps.access
  const { proposals, leadership, options } = deps

  return [
    route({ code: RequestCode.AUTH_CREATE_USER, request: UserRequestHeader, handle: createUser }),
    route({ code: RequestCode.AUTH_UPDATE_USER, request: UserRequestHeader, handle: updateUser }),
    route({ code: RequestCode.AUTH_DELETE_USER, request: UserRequestHeader, handle: deleteUser }),
    route({ code: RequestCode.AUTH_GET_USER, request: UserRequestHeader, handle: getUser }),
    route({ code: RequestCode.AUTH_LIST_USER, request: ListUsersRequestHeader, handle: listUsers }),
    route({ code: RequestCode.AUTH_CREATE_ACL, request: AclRequestHeader, handle: updateAcl }),
    route({ code: RequestCode.AUTH_UPDATE_ACL, request: AclRequestHeader, handle: updateAcl }),
    route({ code: RequestCode.AUTH_DELETE_ACL, request: DeleteAclRequestHeader, handle: deleteAcl }),
    route({ code: RequestCode.AUTH_GET_ACL, request: AclRequestHeader, handle: getAcl }),
    route({ code: RequestCode.AUTH_LIST_ACL, request: ListAclsRequestHeader, handle: listAcls }),
  ]

  async function createUser({ username }: UserRequestHeader, call: Call): Promise<Reply> {
    const name = named(username)
    const { password = '', userType = 'Normal', userStatus = 'enable' } = readUser(call.body)
    if (password.trim() === '') throw refusal('BROKER_NO_PERMISSION', BLANK_PASSWORD)
    const user = { username: name, password, userType, userStatus }
    const outcome = await proposals.command(userCommands.create(user, isBySuper(call)))
    if (outcome !== 'onlyBySuper') return answer(outcome)
    throw refusal('BROKER_REFUSED', 'The super user can only be create by super user')
  }

  async function updateUser({ username }: UserRequestHeader, call: Call): Promise<Reply> {
    const { password = '', ...changes } = readUser(call.body)
    const all = password.trim() === '' ? changes : { ...changes, password }
    return answer(await proposals.command(userCommands.update(named(username), all, isBySuper(call))))
  }

  async function deleteUser({ username = '' }: UserRequestHeader, call: Call): Promise<Reply> {
    if (username.trim() === '') throw refusal('BROKER_NO_PERMISSION', 'username can not be blank')
    return answer(await proposals.command(userCommands.delete(username, isBySuper(call))))
  }

  async function getUser({ username }: UserRequestHeader, call: Call): Promise<Reply> {
    const name = named(username)
    await leadership.readBarrier()
    const user = users.get(name)
    return user === undefined ? done : { ...done, body: UserInfo.encode(userBody(user, seesPasswords(call))) }
  }

  async function listUsers({ filter = '' }: ListUsersRequestHeader, call: Call): Promise<Reply> {
    await leadership.readBarrier()
    const found = users.all().filter(({ username }) => username.includes(filter.trim()))
    return found.length === 0
      ? done
      : { ...done, body: UserInfoList.encode(found.map((user) => userBody(user, seesPasswords(call)))) }
  }

  function seesPasswords(call: Call): boolean {
    return options.exposeUserPasswords && (!options.authenticationEnabled || isBySuper(call))
  }

  /** Where access is not controlled, nobody says who asks: whoever reaches the port may do everything. */
  function isBySuper({ fields }: Call): boolean {
    // ACL 1.0 lets only admin accounts get this far.
    if (options.aclEnable && !options.authenticationEnabled) return true
    const username = fields.get(AccessField.accessKey) ?? ''
    return username === '' || users.get(username)?.userType === 'Super'
  }

  async function updateAcl({ subject }: AclRequestHeader, call: Call): Promise<Reply> {
    const info = AclInfo.decode(call.body)
    if (info.policies.length === 0) throw refusal('BROKER_REFUSED', 'The body of acl is null')
    const username = subjectOf(info.subject ?? subject)
    const outcome = await proposals.command(aclCommands.update(username, readPolicies(info)))
    if (outcome === 'done') return done
    throw refusal('BROKER_NO_PERMISSION', `The subject of User:${username} is not exist.`)
  }

  async function deleteAcl({ subject, policyType, resource = '' }: DeleteAclRequestHeader): Promise<Reply> {
    const username = subjectOf(subject)
    const of = parseResource(resource)
    if (of === undefined && resource.trim() !== '') {
      // RocketMQ takes it for no resource, and deletes all that the user may do.
      throw refusal('BROKER_NO_PERMISSION', `The resource ${resource} is none.`)
    }
    const text = of === undefined ? undefined : resourceText(of)
    const outcome = await proposals.command(aclCommands.delete(username, policyTypeNamed(policyType), text))
    if (outcome === 'done') return done
    throw refusal('BROKER_NO_PERMISSION', 'The subject is not exist.')
  }

  async function getAcl({ subject }: AclRequestHeader): Promise<Reply> {
    const username = subjectOf(subject)
    await leadership.readBarrier()
    if (!users.has(username)) throw refusal('BROKER_NO_PERMISSION', 'The subject is not exist.')
    const policies = acls.get(username)
    return policies === undefined ? done : { ...done, body: AclInfo.encode(aclBody({ username, policies })) }
  }

  async function listAcls(filters: ListAclsRequestHeader): Promise<Reply> {
    await leadership.readBarrier()
    const found = aclsShown(acls.all(), filters)
    return found.length === 0 ? done : { ...done, body: AclInfoList.encode(found) }
  }
}

function named(username = ''): string {
  if (username.trim() === '') throw refusal('BROKER_INVALID_PARAMETER', 'The username is blank')
  return username
}

function answer(outcome: unknown): Reply {
  if (outcome === 'exists' || outcome === 'missing' || outcome === 'onlyBySuper') {
    throw refusal('BROKER_NO_PERMISSION', userRefusals[outcome])
  }
  return done
}
