/**
 * The operations of cluster-wide definitions. Each needs the permissions of the per-broker operation that applies it.
 */
import { Propagation } from '../../../domain/contracts/cluster.ts'
import {
  arrayOf,
  type Guarded,
  isBoolean,
  isCount,
  isInteger,
  isString,
  literal,
  maybe,
  shape,
} from '../../../lib/guards.ts'
import { adminOperations } from '../admin/operations.ts'
import * as field from '../../foundation/api/fields.ts'
import { defineOperations, operation, query } from '../../foundation/api/operation.ts'
import { noPermissions, onGroup, onTopic } from '../../foundation/api/permissions.ts'
import { none, ofGroup, ofTopic, pairs } from '../../foundation/api/shapes.ts'
import { Edit } from '../../foundation/api/edits.ts'
import { consumeOperations } from '../../messaging/consume/operations.ts'
import { isSubscriptionGroup } from '../../foundation/metadata/subscription-groups.ts'
import { isTopicConfig } from '../../foundation/metadata/topics.ts'
import { scriptFilterOperations } from '../../messaging/script-filters/operations.ts'

export const Outcome = shape({
  state: literal('applied', 'pending', 'refused'),
  code: maybe(isString),
  message: maybe(isString),
})
export type Outcome = Guarded<typeof Outcome>

/**
 * The result of a change. If some group has refused the change and none has applied it, the operation fails instead,
 * and the previous definition is restored.
 */
export const DefinitionResult = shape({ ...Propagation.fields, refused: pairs(isString, isString) })
export type DefinitionResult = Guarded<typeof DefinitionResult>

/** What one broker group has under a key. `revision` is that of the latest definition that it knows. */
const Holding = shape({
  revision: maybe(isCount),
  exists: isBoolean,
  topic: maybe(isTopicConfig),
  group: maybe(isSubscriptionGroup),
})

/** The groups that have a topic, and the settings there that decide the queue of a key. */
const ExistingTopic = shape({
  brokers: arrayOf(field.name, 1_024),
  readQueueNums: isInteger,
  writeQueueNums: isInteger,
  perm: isInteger,
  order: isBoolean,
})
export type ExistingTopic = Guarded<typeof ExistingTopic>

const change = { result: DefinitionResult, runsOn: 'cluster', isPublic: true } as const
const internal = { isInternal: true, permissions: noPermissions } as const
const { updateTopics, deleteTopic, updateGroups, deleteGroup } = adminOperations
const { setRequestMode } = consumeOperations
const { setScriptFilter, deleteScriptFilter } = scriptFilterOperations
const definitionKey = field.shortText

export const definitionOperations = defineOperations({
  /**
   * Creates or updates a topic in `brokers`: by default the active groups, and the draining ones that are in its
   * definition. With `isNew`, it is refused if a group has the topic. With `existing`, it changes only the members
   * among those groups, and is refused unless they have the topic as described. Repeating a request that has taken
   * effect succeeds.
   */
  defineTopic: operation({
    request: shape({
      topic: isTopicConfig,
      brokers: maybe(arrayOf(field.name, 1_024)),
      isNew: maybe(isBoolean),
      existing: maybe(ExistingTopic),
    }),
    ...change,
    expires: 'withTerm',
    permissions: ({ topic }, cluster) => updateTopics.permissions({ topics: [topic] }, cluster),
    audit: ({ topic }) => updateTopics.audit?.({ topics: [topic] }),
  }),

  /** Deletes a topic and its messages in every group, however it was created. */
  deleteTopicEverywhere: operation({
    request: ofTopic,
    ...change,
    expires: 'withTerm',
    permissions: deleteTopic.permissions,
    audit: (request) => deleteTopic.audit?.(request),
  }),

  /**
   * Creates or updates a consumer group in every broker group, including those that join later. `mustExist` only
   * updates. With `changed`, the settings that it does not name keep their present values, whatever `group` says.
   */
  defineGroup: operation({
    request: shape({ group: isSubscriptionGroup, mustExist: maybe(isBoolean), changed: Edit.fields.changed }),
    ...change,
    expires: 'withTerm',
    permissions: ({ group }) => onGroup(group.groupName, 'Create'),
    audit: ({ group }) => updateGroups.audit?.({ groups: [group] }),
  }),

  /** Deletes a consumer group and its offsets in every broker group. */
  deleteGroupEverywhere: operation({
    request: ofGroup,
    ...change,
    expires: 'withTerm',
    permissions: deleteGroup.permissions,
    audit: ({ group }) => deleteGroup.audit?.({ group, withOffsets: true }),
  }),

  defineRequestMode: operation({
    request: setRequestMode.request,
    ...change,
    expires: 'withTerm',
    permissions: setRequestMode.permissions,
    audit: (request) => setRequestMode.audit?.(request),
  }),

  /** Without `source`, deletes the filter. */
  defineScriptFilter: operation({
    request: shape({ group: field.name, source: maybe(field.longText) }),
    ...change,
    expires: 'withTerm',
    needsAdminAccount: true,
    permissions: deleteScriptFilter.permissions,
    audit: ({ group, source }) =>
      source === undefined ? deleteScriptFilter.audit?.({ group }) : setScriptFilter.audit?.({ group, source }),
  }),

  /** The configuration that is defined for the topic, by broker group. `attributes` are changes. */
  getTopicDefinition: query({
    request: ofTopic,
    result: pairs(isString, isTopicConfig),
    runsOn: 'node',
    isPublic: true,
    permissions: ({ topic }) => onTopic(topic, 'Get', 'Create'),
  }),

  /** Responds once this group has dealt with the definitions that it has. */
  getDefinitionOutcomes: query({
    request: shape({ keys: arrayOf(definitionKey, 1_024) }),
    result: arrayOf(Outcome),
    runsOn: 'leader',
    ...internal,
    flushes: 'handler',
  }),

  /** Responds once this group has dealt with the definitions that it has. */
  getHolding: query({ request: shape({ key: definitionKey }), result: Holding, runsOn: 'leader', ...internal }),

  withdrawFromDefinition: operation({
    request: shape({ key: definitionKey, revision: isCount, member: field.shortText }),
    result: none,
    runsOn: 'cluster',
    expires: 'never',
    ...internal,
    flushes: 'caller',
  }),

  /** Removes a definition, and leaves what it defines. */
  forgetDefinition: operation({
    request: shape({ key: definitionKey }),
    result: none,
    runsOn: 'cluster',
    expires: 'never',
    ...internal,
  }),
})
