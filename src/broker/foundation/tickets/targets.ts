/**
 * What an administrative change concerns. Two changes conflict if the target of one contains that of the other: the
 * deletion of a group conflicts with each of its resets, but its resets in different topics do not conflict.
 */
import { isCount, isObject, isString } from '../../../lib/guards.ts'
import type { Operation, Target } from '../api/operation.ts'

export interface Targets {
  readonly changed: readonly Target[]
  /** The change is outdated if one of these has changed as a whole, as a reset is by the deletion of its topic. */
  readonly needed: readonly Target[]
}

export function targetsOf<Request>(operation: Operation<Request>, request: Request, clusterName: string): Targets {
  if (operation.targets !== undefined) return { changed: operation.targets(request), needed: [] }
  const named = operation.permissions(request, clusterName).filter(({ type }) => type !== 'Cluster')
  const resources = named.map(({ type, name }) => [`${type}:${name}`])
  const fields: Fields = isObject(request) ? request : {}
  const { group, topic } = fields
  const [first] = named
  if (first === undefined) return { changed: [unnamedTarget(fields)], needed: [] }
  if (!isString(topic) || topic.trim() === '') {
    return isString(group) ? { changed: [[`Group:${group}`]], needed: resources } : { changed: resources, needed: [] }
  }
  // A retry topic belongs to its group, and a lite topic to its parent.
  const owner = isString(group) ? `Group:${group}` : `${first.type}:${first.name}`
  const inOwner = owner === `Topic:${topic}` ? [owner] : [owner, `Topic:${topic}`]
  return { changed: [[...inOwner, ...partOfTopic(fields)]], needed: resources }
}

type Fields = Readonly<Record<string, unknown>>

function partOfTopic({ queueId, messageId, name }: Fields): Target {
  if (isCount(queueId)) return [`queue ${queueId}`]
  if (isString(messageId)) return [`message ${messageId}`]
  return isString(name) ? [JSON.stringify(name)] : []
}

/** For a change that needs no permission on a topic or group: a user, a named quota or mirror, or all the rest. */
function unnamedTarget({ username, name, topic }: Fields): Target {
  if (isString(username)) return [`User:${username}`]
  if (!isString(name)) return ['the cluster']
  return isString(topic) ? [JSON.stringify(name), `Topic:${topic}`] : [JSON.stringify(name)]
}
