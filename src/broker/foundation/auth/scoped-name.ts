/**
 * Names that clients choose and that no ACL covers: client ids, and the names of shared and durable subscriptions. Each
 * user has a namespace of its own, so that nobody can reserve, take over or join those of another.
 */

const prefixOf = (username: string): string =>
  username === '' ? '' : `${username.replace(/[%/$]/g, encodeURIComponent)}/`

/** `username/name`, or just `name` without authentication. The prefix contains no `$`. */
export const scopedName = (username: string, name: string): string => prefixOf(username) + name

/** The inverse of `scopedName`. */
export const unscopedName = (username: string, scoped: string): string => scoped.slice(prefixOf(username).length)
