/**
 * Carries out a definition in this group, with the operations that serve per-broker requests and all of their checks.
 */
import { errorCode } from '../../../lib/errors.ts'
import { isObject } from '../../../lib/guards.ts'
import { tryParseJson } from '../../../lib/json.ts'
import { FIXED_ATTRIBUTES } from '../../../domain/topic-flags.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { adminOperations } from '../admin/operations.ts'
import { callAsync } from '../../foundation/api/broker-api.ts'
import { ForwardedSession } from '../../foundation/api/context.ts'
import { invalidRequest, type Operation } from '../../foundation/api/operation.ts'
import { chargedTo } from '../../foundation/common/ports.ts'
import { consumeOperations } from '../../messaging/consume/operations.ts'
import type { AttributeChanges, Attributes } from '../../foundation/metadata/attributes.ts'
import { requestModeCommands } from '../../foundation/metadata/request-modes.ts'
import { scriptFilterOperations } from '../../messaging/script-filters/operations.ts'
import type { ScriptFilters } from '../../messaging/script-filters/table.ts'
import { failureKind } from '../../foundation/tasks/failures.ts'
import { type Kind, mergeChanges, type Variant } from './definitions-table.ts'

export interface LocalChangesDeps extends Foundation {
  readonly scriptFilters: ScriptFilters
}

/** `owner` is charged for what is created. */
export interface LocalChanges {
  exists(name: string): boolean
  define(name: string, variant: Variant, owner: string): Promise<unknown>
  delete(name: string, owner: string): Promise<unknown>
}

const transientCodes: ReadonlySet<unknown> = new Set([
  'BROKER_NOT_LEADER',
  'BROKER_BUSY',
  'BROKER_DISK_FULL',
  'BROKER_OUTCOME_UNKNOWN',
  'FILTER_SANDBOX',
])

/**
 * Whether a change that has failed should be tried again. Any other failure is a refusal, which is recorded for good.
 */
export const isTransientFailure = (error: unknown): boolean =>
  transientCodes.has(errorCode(error)) || ['invariant', 'bug', 'shutdown'].includes(failureKind(error))

/**
 * Removes the audit entry from an operation that is called as a step of another audited one. Only a few audited
 * operations of one owner run at a time (`AdminTurns`), so an audited step could wait for the turn that its own caller
 * holds.
 */
export function unaudited<Request, Result>({
  audit: _audit,
  ...operation
}: Operation<Request, Result>): Operation<Request, Result> {
  return operation
}

export function localChanges(deps: LocalChangesDeps): Readonly<Record<Kind, LocalChanges>> {
  const { topics, groups, requestModes, scriptFilters } = deps

  /** Calls an operation without checking permissions or auditing it, because the metadata group has done both. */
  function call<Request, Result>(operation: Operation<Request, Result>, request: unknown, owner: string) {
    if (!operation.request(request)) return Promise.reject(invalidRequest(operation, request))
    const context = { principal: { username: owner }, session: new ForwardedSession(owner, 0) }
    return callAsync(
      deps.broker,
      { ...unaudited(operation), isInternal: true },
      deps.tickets.admit(operation, context, request),
      request,
    )
  }

  return {
    topic: {
      exists: (topic) => topics.has(topic),
      define(topicName, variant, owner) {
        const attributes = changesTo(topics.get(topicName)?.attributes, variant)
        return call(adminOperations.updateTopics, { topics: [{ ...configOf(variant), topicName, attributes }] }, owner)
      },
      delete: (topic, owner) => call(adminOperations.deleteTopic, { topic }, owner),
    },
    group: {
      exists: (group) => groups.has(group),
      define(groupName, variant, owner) {
        const attributes = changesTo(groups.get(groupName)?.attributes, variant)
        return call(adminOperations.updateGroups, { groups: [{ ...configOf(variant), groupName, attributes }] }, owner)
      },
      delete: (group, owner) => call(adminOperations.deleteGroup, { group, withOffsets: true }, owner),
    },
    requestMode: {
      exists: (name) => requestModes.get(...topicAndGroup(name)) !== undefined,
      define(name, variant, owner) {
        const [topic, group] = topicAndGroup(name)
        const request = { ...configOf(variant), topic, group }
        if (topics.has(topic) || !consumeOperations.setRequestMode.request(request)) {
          return call(consumeOperations.setRequestMode, request, owner)
        }
        // This group lacks the topic, for which the operation would refuse the mode. Store the mode directly, because
        // the topic may come to this group later.
        const mode = {
          mode: request.mode === 'POP' ? 'POP' : 'PULL',
          popShareQueueNum: request.popShareQueueNum,
        } as const
        return deps.proposals.command(chargedTo(owner, requestModeCommands.set({ topic, group, ...mode })))
      },
      delete: (name) => deps.proposals.command(requestModeCommands.delete(name)),
    },
    scriptFilter: {
      exists: (group) => scriptFilters.get(group) !== undefined,
      define: (group, variant, owner) =>
        call(scriptFilterOperations.setScriptFilter, { ...configOf(variant), group }, owner),
      delete: (group, owner) => call(scriptFilterOperations.deleteScriptFilter, { group }, owner),
    },
  }
}

/** Empty if the text is malformed, so that the operation refuses it. */
export function configOf({ config }: Variant): Readonly<Record<string, unknown>> {
  const parsed = tryParseJson(config)
  return isObject(parsed) ? parsed : {}
}

function topicAndGroup(name: string): [topic: string, group: string] {
  const [topic = '', group = ''] = name.split('@')
  return [topic, group]
}

/**
 * The attribute changes of a variant that are not in effect yet. The others are left out, because removing an attribute
 * from a new topic or group would be refused.
 */
function changesTo(current: Attributes | undefined, { earlier, changes = {} }: Variant): AttributeChanges {
  const isNeeded = ([key, value]: readonly [string, string]): boolean => {
    const name = key.slice(1)
    if (key.startsWith('-')) return current?.[name] !== undefined
    if (current === undefined) return true
    if (!FIXED_ATTRIBUTES.has(name)) return current[name] !== value
    // A fixed attribute cannot be changed. A mismatch is sent only with the revision that asks for it, so it is refused
    // once and does not block later changes.
    return (current[name] ?? FIXED_ATTRIBUTES.get(name)) !== value && Object.hasOwn(changes, key)
  }
  return Object.fromEntries(Object.entries(mergeChanges(earlier, changes)).filter(isNeeded))
}
