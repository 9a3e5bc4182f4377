/** The operations behind the reports of missing broker groups and name servers (docs/operations/scaling.md). */
import { BROKER_GROUPS_MAX } from '../../../domain/contracts/fields.ts'
import { arrayOf, isBoolean, isCount, isString, maybe, shape } from '../../../lib/guards.ts'
import * as field from '../../foundation/api/fields.ts'
import { defineOperations, operation, query } from '../../foundation/api/operation.ts'
import { forAnyUser, noPermissions, onCluster } from '../../foundation/api/permissions.ts'
import { none } from '../../foundation/api/shapes.ts'
import { TopicList } from './group-topics.ts'

export const healthOperations = defineOperations({
  /**
   * What this node knows beyond `describeCluster`: whether it reaches its name servers, and the topics of every broker
   * group. Their names are included only for the groups in `namesOf`.
   */
  describeHealth: query({
    request: shape({ namesOf: maybe(arrayOf(field.name, BROKER_GROUPS_MAX)) }),
    result: shape({
      nameServers: arrayOf(shape({ address: isString, isReachable: isBoolean })),
      topics: arrayOf(shape({ brokerName: isString, ...TopicList.fields })),
    }),
    runsOn: 'node',
    isPublic: true,
    permissions: onCluster('Get'),
  }),
  /**
   * The active and draining groups; with `topic`, those that may have it. Any user may ask, because every user's
   * commands must be able to notice a missing group.
   */
  listExpectedGroups: query({
    request: shape({ topic: maybe(field.name) }),
    result: shape({ clusterId: isString, epoch: isCount, version: isCount, names: arrayOf(isString) }),
    runsOn: 'node',
    isPublic: true,
    ...forAnyUser('name servers tell anyone the same about the groups that are up'),
  }),
  reportGroupTopics: operation({
    request: shape({ brokerName: field.name, topics: TopicList }),
    result: none,
    runsOn: 'cluster',
    expires: 'never',
    isInternal: true,
    permissions: noPermissions,
  }),
  /**
   * A page of the `topic@group` keys of the consumer offsets. A key can be missed if others are deleted between two
   * pages.
   */
  listConsumedTopics: query({
    request: shape({ from: isCount }),
    result: shape({ keys: arrayOf(isString), isLast: isBoolean }),
    runsOn: 'leader',
    isInternal: true,
    permissions: noPermissions,
  }),
})
