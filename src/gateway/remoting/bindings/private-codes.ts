/**
 * The request codes of script filters, quotas and budgets. CALL_OPERATION serves the same operations, but the previous
 * release knows them only by these codes.
 */
import { isUtf8 } from 'node:buffer'
import { quotaOperations } from '../../../broker/foundation/quotas/operations.ts'
import { parseOnly } from '../../../broker/foundation/api/edits.ts'
import { brokerError } from '../../../broker/foundation/common/errors.ts'
import { adminOperations } from '../../../broker/management/admin/operations.ts'
import { scriptFilterOperations } from '../../../broker/messaging/script-filters/operations.ts'
import type { QuotaEntity } from '../../../domain/contracts/quotas.ts'
import { parseQuotaLimit, QUOTA_LIMIT_MAX, QUOTA_TYPES } from '../../../domain/quota.ts'
import { defineRequestBody, integer, listOf, name, optional, required, text } from '../../../net/shape.ts'
import { QuotaList } from '../../../remoting/bodies/quota.ts'
import { RaftmqCode } from '../../../remoting/codes.ts'
import { defineHeader } from '../../../remoting/header.ts'
import { GroupRequestHeader } from '../../../remoting/headers/group.ts'
import { bind, type Binding, withBody, withHeader, withJson, withPropagation } from './binding.ts'

const entity = { type: required(name), name: required(name) }

/** A limit is a positive integer, `unlimited` or `default`. */
const SetQuotaRequestHeader = defineHeader({
  ...entity,
  messagesPerSecond: optional(name),
  bytesPerSecond: optional(name),
  connections: optional(name),
  /** `create` or `update`. */
  only: optional(name),
})

const UsageQuery = defineRequestBody({ maxOwners: required(integer) })
const RowQuery = defineRequestBody({ budget: required(text), owner: optional(text), after: optional(text) })
const RowKeys = defineRequestBody({ budget: required(text), keys: required(listOf(text)) })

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

export const privateCodeBindings: readonly Binding[] = [
  bind(scriptFilterOperations.setScriptFilter, {
    code: RaftmqCode.SET_SCRIPT_FILTER,
    header: GroupRequestHeader,
    decode({ group }, { body }) {
      if (!isUtf8(body)) throw brokerError('BROKER_INVALID_PARAMETER', 'a script filter must be JavaScript in UTF-8')
      return { group, source: body.toString() }
    },
  }),
  bind(scriptFilterOperations.deleteScriptFilter, {
    code: RaftmqCode.DELETE_SCRIPT_FILTER,
    header: GroupRequestHeader,
    encode: (existed) => withHeader({ existed }),
  }),
  bind(scriptFilterOperations.listScriptFilters, {
    code: RaftmqCode.GET_SCRIPT_FILTERS,
    header: defineHeader({ group: optional(name) }),
    encode: withJson,
  }),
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
    header: defineHeader(entity),
    decode: entityOf,
    encode: ({ existed, ...propagation }) => withPropagation(propagation, { existed }),
  }),
  bind(quotaOperations.listQuotas, {
    code: RaftmqCode.LIST_QUOTAS,
    header: defineHeader({ after: optional(name) }),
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
  bind(adminOperations.getUsage, {
    code: RaftmqCode.GET_USAGE,
    decode: (_header, { body }) => UsageQuery.decode(body),
    encode: (budgets) => withJson({ budgets }),
  }),
  bind(adminOperations.listRows, {
    code: RaftmqCode.LIST_ROWS,
    decode: (_header, { body }) => RowQuery.decode(body),
    encode: withJson,
  }),
  bind(adminOperations.deleteRows, {
    code: RaftmqCode.DELETE_ROWS,
    decode: (_header, { body }) => RowKeys.decode(body),
    encode: withJson,
  }),
]
