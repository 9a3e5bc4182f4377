/** Users between the table's rows and the bodies of the wire (RocketMQ UserConverter). */
import { UserInfo } from '../../remoting/bodies/auth.ts'
import { refusal } from '../../broker/common/errors.ts'
import type { User, UserChanges } from '../../broker/metadata/users.ts'

const types = ['Super', 'Normal'] as const
const statuses = ['enable', 'disable'] as const

/** What the body says of a user; a type or status that is none is not said. */
export function readUser(body: Buffer): UserChanges {
  const { password, userType = '', userStatus = '' } = UserInfo.decode(body)
  if (/^\*{3,}$/.test(password ?? ''))
    throw refusal('BROKER_INVALID_PARAMETER', 'the password is a mask: give the real one')
  const type = types.find((one) => one.toLowerCase() === userType.toLowerCase())
  const status = statuses.find((one) => one === userStatus.toLowerCase())
  return {
    ...(password !== undefined && { password }),
    ...(type !== undefined && { userType: type }),
    ...(status !== undefined && { userStatus: status }),
  }
}

/** A hidden password is left out, not masked: the RocketMQ proxy would accept the mask as the password, and a copy would store it. */
export function userBody({ username, password, userType, userStatus }: User, withPassword: boolean): UserInfo {
  return { username, password: withPassword ? password : undefined, userType, userStatus }
}
