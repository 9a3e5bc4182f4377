/** Quotas, a RaftMQ extension. */
import { quotaOperations } from '../../../broker/foundation/quotas/operations.ts'
import { parseOnly } from '../../../broker/foundation/api/edits.ts'
import { brokerError } from '../../../broker/foundation/common/errors.ts'
import type { QuotaEntity } from '../../../domain/contracts/quotas.ts'
import { parseQuotaLimit, QUOTA_LIMIT_MAX, QUOTA_TYPES } from '../../../domain/quota.ts'
import { QuotaList } from '../../../remoting/bodies/quota.ts'
import { RaftmqCode } from '../../../remoting/codes.ts'
import {
  DeleteQuotaRequestHeader,
  ListQuotasRequestHeader,
  SetQuotaRequestHeader,
} from '../../../remoting/headers/quota.ts'
import { type Binding, bind, withBody, withPropagation } from './binding.ts'

const invalid = (field: string, expected: string, text: string): Error =>
  brokerError('BROKER_INVALID_PARAMETER', `${field} must be ${expected}, got ${JSON.stringify(text.slice(0, 40))}`)

function entityOf(header: { readonly type: string; readonly name: string }): QuotaEntity {
  const type = QUOTA_TYPES.find((one) => one === header.type)
  if (type === undefined) throw invalid('type', 'user, topic or group', header.type)
  return { type, name: header.name }
}

function limitOf(field: string, text: string | undefined) {
  if (text === undefined) return undefined
  const limit = parseQuotaLimit(text)
  if (limit === undefined) throw invalid(field, `from 1 to ${QUOTA_LIMIT_MAX}, unlimited or default`, text)
  return limit
}

export const quotaBindings: readonly Binding[] = [
  bind(quotaOperations.setQuota, {
    code: RaftmqCode.SET_QUOTA,
    header: SetQuotaRequestHeader,
    decode: (header) => ({
      ...entityOf(header),
      messagesPerSecond: limitOf('messagesPerSecond', header.messagesPerSecond),
      bytesPerSecond: limitOf('bytesPerSecond', header.bytesPerSecond),
      connections: limitOf('connections', header.connections),
      only: parseOnly(header.only),
    }),
    encode: (result) => withPropagation(result),
  }),
  bind(quotaOperations.deleteQuota, {
    code: RaftmqCode.DELETE_QUOTA,
    header: DeleteQuotaRequestHeader,
    decode: entityOf,
    encode: ({ existed, ...propagation }) => withPropagation(propagation, { existed }),
  }),
  bind(quotaOperations.listQuotas, {
    code: RaftmqCode.LIST_QUOTAS,
    header: ListQuotasRequestHeader,
    encode({ quotas, next }) {
      const rows = quotas.map(({ type, name, messagesPerSecond, bytesPerSecond, connections }) => ({
        type,
        name,
        messagesPerSecond: messagesPerSecond?.toString(),
        bytesPerSecond: bytesPerSecond?.toString(),
        connections: connections?.toString(),
      }))
      return withBody(QuotaList.encode({ quotas: rows, next }))
    },
  }),
]
