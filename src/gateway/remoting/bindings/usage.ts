/** Budgets and the rows that are charged to them, a RaftMQ extension. */
import { adminOperations } from '../../../broker/management/admin/operations.ts'
import { RowKeys, RowQuery, UsageQuery, UsageReport } from '../../../remoting/bodies/usage.ts'
import { RaftmqCode } from '../../../remoting/codes.ts'
import { bind, type Binding, withBody, withJson } from './binding.ts'

export const usageBindings: readonly Binding[] = [
  bind(adminOperations.getUsage, {
    code: RaftmqCode.GET_USAGE,
    decode: (_header, { body }) => UsageQuery.decode(body),
    encode: (budgets) => withBody(UsageReport.encode({ budgets })),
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
