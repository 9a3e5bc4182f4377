/** The operation that has the leader check a remoting request without decoding it. */
import { operationOf, type RequestOf } from '../../broker/foundation/api/operation.ts'
import { noPermissions } from '../../broker/foundation/api/permissions.ts'
import { bytes } from '../../broker/foundation/api/shapes.ts'
import { arrayOf, either, isBoolean, isInteger, isNumber, isString, maybe, recordOf, shape } from '../../lib/guards.ts'
import type { Call } from '../../remoting/route.ts'

/** Checks the credentials and permissions of a request for a node whose own users are unknown or outdated. */
export const checkRemotingRequest = operationOf('checkRemotingRequest', {
  request: shape({
    code: isInteger,
    language: isInteger,
    version: isInteger,
    fields: recordOf(isString),
    body: bytes,
    /** These two are unused, but the previous release requires them. */
    oneway: maybe(isBoolean),
    isChecked: maybe(isBoolean),
  }),
  result: shape({
    code: isInteger,
    remark: maybe(isString),
    header: maybe(recordOf(maybe(either(isString, either(isNumber, isBoolean))))),
    body: maybe(either(bytes, arrayOf(bytes))),
  }),
  runsOn: 'leader',
  isInternal: true,
  permissions: noPermissions,
})

export function requestOf({ code, language, version, fields, body }: Call): RequestOf<typeof checkRemotingRequest> {
  return { code, language, version, oneway: false, fields: fields.toRecord(), body, isChecked: false }
}
