/** Verifies administrative requests on behalf of name servers, which hold no users (docs/operations/name-servers.md). */
import { VerifyAdminBody } from '../../remoting/bodies/namesrv.ts'
import { ResponseCode, VERIFY_ADMIN } from '../../remoting/codes.ts'
import { Fields } from '../../remoting/fields.ts'
import { EmptyHeader } from '../../remoting/header.ts'
import { type Route, route } from '../../remoting/route.ts'
import type { AccessCheck } from './access-check.ts'

/** For the connections that this node dials to its name servers. `check` is undefined until the node controls access. */
export function adminVerification(check: () => Pick<AccessCheck, 'refusal'> | undefined): Route<unknown> {
  return route({
    code: VERIFY_ADMIN,
    request: EmptyHeader,
    handle(_, call) {
      const access = check()
      if (access === undefined) return { code: ResponseCode.SERVICE_NOT_AVAILABLE, remark: 'no access control here' }
      const { code, signedCode, version, fields, body, remoteHost } = VerifyAdminBody.decode(call.body)
      const refusal = access.refusal({
        code,
        signedCode,
        version,
        fields: Fields.ofRecord(Object.fromEntries(fields)),
        body: Buffer.from(body, 'base64'),
        connection: { remoteHost },
      })
      return refusal ?? { code: ResponseCode.SUCCESS }
    },
  })
}
