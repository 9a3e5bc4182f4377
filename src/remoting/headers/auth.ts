/** Headers for ACL v2 administration. */
import { defineHeader, type HeaderOf, string } from '../header.ts'

/** AUTH_CREATE_USER, AUTH_UPDATE_USER, AUTH_DELETE_USER and AUTH_GET_USER. */
export const UserRequestHeader = defineHeader({
  username: string.optional(),
})
export type UserRequestHeader = HeaderOf<typeof UserRequestHeader.fields>

/** AUTH_LIST_USER. */
export const ListUsersRequestHeader = defineHeader({
  filter: string.optional(),
})
export type ListUsersRequestHeader = HeaderOf<typeof ListUsersRequestHeader.fields>

/** AUTH_CREATE_ACL, AUTH_UPDATE_ACL and AUTH_GET_ACL. */
export const AclRequestHeader = defineHeader({
  subject: string.optional(),
})
export type AclRequestHeader = HeaderOf<typeof AclRequestHeader.fields>

/** AUTH_DELETE_ACL. */
export const DeleteAclRequestHeader = defineHeader({
  subject: string.optional(),
  policyType: string.optional(),
  resource: string.optional(),
})
export type DeleteAclRequestHeader = HeaderOf<typeof DeleteAclRequestHeader.fields>

/** AUTH_LIST_ACL. */
export const ListAclsRequestHeader = defineHeader({
  subjectFilter: string.optional(),
  resourceFilter: string.optional(),
})
export type ListAclsRequestHeader = HeaderOf<typeof ListAclsRequestHeader.fields>
