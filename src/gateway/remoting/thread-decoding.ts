import { TICKET_FIELD } from '../../domain/tickets.ts'
import { bodyCrc } from '../../message/record.ts'
import { RequestCode } from '../../remoting/codes.ts'
import { AccessField } from '../../remoting/signature.ts'
import type { Decoding } from '../../remoting/thread-notices.ts'
import { NAMESPACE_FIELD } from './bindings/binding.ts'
import { bindingOf } from './routes.ts'

/** What the I/O threads of a broker decode, so that its main thread need not look at the header of a usual request. */
export const brokerDecoding: Decoding = {
  schemaOf: (code) => bindingOf(code)?.header,
  commonFields: [AccessField.accessKey, NAMESPACE_FIELD, TICKET_FIELD],
  bodyCrcOf: (code, body) =>
    code === RequestCode.SEND_MESSAGE_V2 || code === RequestCode.SEND_MESSAGE ? bodyCrc(body) : undefined,
}
