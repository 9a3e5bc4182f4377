/**
 * The operations of cluster-wide definitions. Each needs the permissions of the per-broker operation that applies it.
 */
import { definitionContracts, isSubscriptionGroup, isTopicConfig } from '../../../domain/contracts/definitions.ts'
import { arrayOf, type Guarded, isBoolean, isCount, isString, literal, maybe, shape } from '../../../lib/guards.ts'
import { adminOperations } from '../admin/operations.ts'
import * as field from '../../foundation/api/fields.ts'
import { defineOperations, operation, query } from '../../foundation/api/operation.ts'
import { noPermissions, onGroup, onTopic } from '../../foundation/api/permissions.ts'
import { none } from '../../foundation/api/shapes.ts'
import { consumeOperations } from '../../messaging/consume/operations.ts'
import { scriptFilterOperations } from '../../messaging/script-filters/operations.ts'

export const Outcome = shape({
  state: literal('applied', 'pending', 'refused'),
  code: maybe(isString),
  message: maybe(isString),
})
export type Outcome = Guarded<typeof Outcome>

/** What one broker group has under a key. `revision` is that of the latest definition that it knows. */
const Holding = shape({
  revision: maybe(isCount),
  exists: isBoolean,
  topic: maybe(isTopicConfig),
  group: maybe(isSubscriptionGroup),
})

const change = { runsOn: 'cluster', expires: 'withTerm' } as const
const internal = { isInternal: true, permissions: noPermissions } as const
const { updateTopics, deleteTopic, updateGroups, deleteGroup } = adminOperations
const { setRequestMode } = consumeOperations
const { setScriptFilter, deleteScriptFilter } = scriptFilterOperations
const definitionKey = field.shortText

export const definitionOperations = defineOperations({
  defineTopic: operation({
    ...definitionContracts.defineTopic,
    ...change,
    permissions: ({ topic }, cluster) => updateTopics.permissions({ topics: [topic] }, cluster),
    audit: ({ topic }) => updateTopics.audit?.({ topics: [topic] }),
  }),

  deleteTopicEverywhere: operation({
    ...definitionContracts.deleteTopicEverywhere,
    ...change,
    permissions: deleteTopic.permissions,
    audit: (request) => deleteTopic.audit?.(request),
  }),

  defineGroup: operation({
    ...definitionContracts.defineGroup,
    ...change,
    permissions: ({ group }) => onGroup(group.groupName, 'Create'),
    audit: ({ group }) => updateGroups.audit?.({ groups: [group] }),
  }),

  deleteGroupEverywhere: operation({
    ...definitionContracts.deleteGroupEverywhere,
    ...change,
    permissions: deleteGroup.permissions,
    audit: ({ group }) => deleteGroup.audit?.({ group, withOffsets: true }),
  }),

  defineRequestMode: operation({
    ...definitionContracts.defineRequestMode,
    ...change,
    permissions: setRequestMode.permissions,
    audit: (request) => setRequestMode.audit?.(request),
  }),

  defineScriptFilter: operation({
    ...definitionContracts.defineScriptFilter,
    ...change,
    needsAdminAccount: true,
    permissions: deleteScriptFilter.permissions,
    audit: ({ group, source }) =>
      source === undefined ? deleteScriptFilter.audit?.({ group }) : setScriptFilter.audit?.({ group, source }),
  }),

  getTopicDefinition: query({
    ...definitionContracts.getTopicDefinition,
    runsOn: 'node',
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
