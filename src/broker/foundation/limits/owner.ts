/** Owners: the parties that state and work are charged to. */

/** Owns what no client caused, such as system topics. */
export const BROKER_OWNER = ''

/** The part of a request's context that identifies its owner. */
export interface OwnerSource {
  readonly principal: { readonly username: string; readonly isUnverified?: boolean | undefined }
  readonly session: { readonly remoteHost: string }
}

/** The user who sent a request or, without authentication, its source address. */
export function ownerOf({ principal, session }: OwnerSource): string {
  return principal.username === '' || principal.isUnverified === true ? session.remoteHost : principal.username
}
