/** Users and permissions (ACL v2). */
import { bodyOf, defineRequestBody, listOf, objectOf, type Of, optional, text, withDefault } from '../../net/shape.ts'

/** Request body of AUTH_CREATE_USER and AUTH_UPDATE_USER; response body of AUTH_GET_USER. */
export const UserInfo = defineRequestBody({
  password: optional(text),
  userStatus: optional(text),
  userType: optional(text),
  username: optional(text),
})
export type UserInfo = Of<typeof UserInfo>

/** Response body of AUTH_LIST_USER. */
export const UserInfoList = bodyOf(listOf(UserInfo))

const PolicyEntryInfo = objectOf({
  actions: withDefault(listOf(text), []),
  decision: optional(text),
  resource: optional(text),
  sourceIps: withDefault(listOf(text), []),
})

const PolicyInfo = objectOf({
  entries: withDefault(listOf(PolicyEntryInfo), []),
  policyType: optional(text),
})

/** Request body of AUTH_CREATE_ACL and AUTH_UPDATE_ACL; response body of AUTH_GET_ACL. */
export const AclInfo = defineRequestBody({
  policies: withDefault(listOf(PolicyInfo), []),
  subject: optional(text),
})
export type AclInfo = Of<typeof AclInfo>

/** Response body of AUTH_LIST_ACL. */
export const AclInfoList = bodyOf(listOf(AclInfo))
