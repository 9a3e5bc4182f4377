/** Budgets and the rows that are charged to them, a RaftMQ extension. */
import { adminOperations } from '../../../broker/management/admin/operations.ts'
import { DeletedRows, RowKeys, RowPage, RowQuery, UsageQuery, UsageReport } from '../../../remoting/bodies/usage.ts'
import { RaftmqCode } from '../../../remoting/codes.ts'
import { type Binding, bind, withBody } from './binding.ts'

export const usageBindings: readonly Binding[] = [
  bind(adminOperations.getUsage, {
    code: RaftmqCode.GET_USAGE,
    decode: (_header, { body }) => UsageQuery.decode(body),
    encode: (budgets) => withBody(UsageReport.encode({ budgets })),
  }),
  bind(adminOperations.listRows, {
    code: RaftmqCode.LIST_ROWS,
    decode: (_header, { body }) => RowQuery.decode(body),
    encode: (page) => withBody(RowPage.encode(page)),
  }),
  bind(adminOperations.deleteRows, {
    code: RaftmqCode.DELETE_ROWS,
    decode: (_header, { body }) => RowKeys.decode(body),
    encode: (result) => withBody(DeletedRows.encode(result)),
  }),
]
