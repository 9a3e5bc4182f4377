/** The operations of quotas. */
import { Propagation } from '../../../domain/contracts/cluster.ts'
import * as field from '../api/fields.ts'
import { arrayOf, isBoolean, isString, maybe, shape } from '../../../lib/guards.ts'
import { defineOperations, type Handlers, operation, query } from '../api/operation.ts'
import { onCluster } from '../api/permissions.ts'
import { Edit } from '../api/edits.ts'
import { QuotaChange, QuotaEntity, QuotaRow } from './shapes.ts'

export const quotaOperations = defineOperations({
  /** Changes the limits that the request names, and keeps the others. */
  setQuota: operation({
    request: shape({ ...QuotaChange.fields, only: Edit.fields.only }),
    result: Propagation,
    runsOn: 'cluster',
    expires: 'withTerm',
    permissions: onCluster('Update'),
    audit: ({ type, name, messagesPerSecond, bytesPerSecond, connections }) => [
      'quota set',
      { type, entity: name, messagesPerSecond, bytesPerSecond, connections },
    ],
  }),
  deleteQuota: operation({
    request: QuotaEntity,
    result: shape({ existed: isBoolean, ...Propagation.fields }),
    runsOn: 'cluster',
    expires: 'withTerm',
    permissions: onCluster('Update'),
    audit: ({ type, name }) => ['quota deleted', { type, entity: name }],
  }),
  /** A page of quotas. Pass `next` as `after` to continue; it is absent on the last page. */
  listQuotas: query({
    request: shape({ after: maybe(field.shortText) }),
    result: shape({ quotas: arrayOf(QuotaRow), next: maybe(isString) }),
    runsOn: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: onCluster('Get'),
  }),
})

export type QuotaHandlers = Handlers<typeof quotaOperations>
