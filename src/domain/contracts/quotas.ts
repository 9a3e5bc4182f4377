/** The operations of quotas. */
import { arrayOf, between, either, type Guarded, isBoolean, isString, literal, maybe, shape } from '../../lib/guards.ts'
import { QUOTA_LIMIT_MAX, QUOTA_TYPES } from '../quota.ts'
import { Propagation } from './cluster.ts'
import { defineContracts } from './contract.ts'
import * as field from './fields.ts'

const entity = { type: literal(...QUOTA_TYPES), name: field.name }
const limit = maybe(either(between(1, QUOTA_LIMIT_MAX), literal('unlimited')))
const change = maybe(either(between(1, QUOTA_LIMIT_MAX), literal('unlimited', 'default')))

export const QuotaEntity = shape(entity)
export type QuotaEntity = Guarded<typeof QuotaEntity>

export const QuotaRow = shape({ ...entity, messagesPerSecond: limit, bytesPerSecond: limit, connections: limit })
export type QuotaRow = Guarded<typeof QuotaRow>

export const QuotaChange = shape({ ...entity, messagesPerSecond: change, bytesPerSecond: change, connections: change })
export type QuotaChange = Guarded<typeof QuotaChange>

export const quotaContracts = defineContracts({
  /** Changes the limits that the request names, and keeps the others. */
  setQuota: { request: shape({ ...QuotaChange.fields, only: field.only }), result: Propagation },
  deleteQuota: { request: QuotaEntity, result: shape({ existed: isBoolean, ...Propagation.fields }) },
  /** A page of quotas. Pass `next` as `after` to continue; it is absent on the last page. */
  listQuotas: {
    request: shape({ after: maybe(field.shortText) }),
    result: shape({ quotas: arrayOf(QuotaRow), next: maybe(isString) }),
  },
})
