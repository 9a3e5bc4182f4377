import { reportContracts } from '../../../domain/contracts/reports.ts'
import { Stuck } from '../../../domain/group-diagnosis.ts'
import { arrayOf, isBoolean, isCount, isNumber, isString, maybe, shape } from '../../../lib/guards.ts'
import * as field from '../../foundation/api/fields.ts'
import { defineOperations, query } from '../../foundation/api/operation.ts'
import { byHandler, onCluster, onGroup } from '../../foundation/api/permissions.ts'

const { code: _code, waitedMs: _waitedMs, ...stuckFields } = Stuck.fields

export const diagnosisOperations = defineOperations({
  diagnoseGroups: query({
    ...reportContracts.diagnoseGroups,
    runsOn: 'leader',
    staleReads: 'readOnlyLeader',
    ...byHandler('Get on each group and its topics; without `groups`, Get on the cluster'),
  }),
  /** The stuck queues of `diagnoseGroups`, as the nodes and tools of 0.4.0 ask for them during a rolling upgrade. */
  getStuckQueues: query({
    request: shape({ group: maybe(field.name), minMs: isCount }),
    result: shape({
      queues: arrayOf(shape({ ...stuckFields, group: isString, sinceMs: isNumber })),
      omitted: isCount,
      isCutShort: isBoolean,
    }),
    runsOn: 'leader',
    staleReads: 'readOnlyLeader',
    isPublic: true,
    permissions: ({ group }, cluster) => (group === undefined ? onCluster('Get')({}, cluster) : onGroup(group, 'Get')),
  }),
})
