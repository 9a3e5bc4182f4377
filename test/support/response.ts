import { SerializeType } from '../../src/remoting/codes.ts'
import { RemotingCommand } from '../../src/remoting/command.ts'
import { noFields } from '../../src/remoting/fields.ts'

/** A successful response with only a body. */
export function responseWith(body: Buffer): RemotingCommand {
  const head = { form: SerializeType.JSON, code: 0, language: 0, version: 0, opaque: 0, flag: 1 }
  return new RemotingCommand({ ...head, remark: undefined, fields: noFields, body })
}
