/** Script filters, a RaftMQ extension. The source is the request body, in UTF-8. */
import { isUtf8 } from 'node:buffer'
import { brokerError } from '../../../broker/foundation/common/errors.ts'
import { scriptFilterOperations } from '../../../broker/messaging/script-filters/operations.ts'
import { RaftmqCode } from '../../../remoting/codes.ts'
import { GetScriptFiltersRequestHeader, GroupRequestHeader } from '../../../remoting/headers/group.ts'
import { bind, type Binding, withHeader, withJson } from './binding.ts'

export const scriptFilterBindings: readonly Binding[] = [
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
    header: GetScriptFiltersRequestHeader,
    encode: withJson,
  }),
]
