/** A client's request and its answer, as they travel between a follower and its leader. */
import { between, either, isBoolean, isInteger, isNumber, isString, maybe, recordOf, struct } from '../../lib/guards.ts'
import { Fields, type HeaderRecord } from '../../remoting/fields.ts'
import { ResponseCode } from '../../remoting/codes.ts'
import { partsOf } from '../../remoting/frame-writer.ts'
import type { Call, Reply } from '../../remoting/route.ts'
import type { ServiceAnswer } from '../../broker/peers/peer-link.ts'
import { fromPeer } from '../../broker/peers/peer-wire.ts'
import { isPursued } from './routing-policy.ts'
import { ForwardedOrigin } from './forwarded-origin.ts'

/** The request's head and whose it is; its body is the payload. */
interface ForwardedHead {
  readonly code: number
  readonly language: number
  readonly version: number
  readonly oneway: boolean
  readonly fields: Readonly<Record<string, string>>
  /** Address of the client: the message's born host. */
  readonly remoteHost: string
  readonly remotePort: number
  /** Whether the node that it reached has seen that its user may ask it. Absent: it has not, or is of an older build. */
  readonly isChecked?: boolean | undefined
}

interface AnswerHead {
  readonly code: number
  readonly remark: string | undefined
  readonly header: HeaderRecord | undefined
}

export const isHeaderRecord = recordOf(maybe(either(isString, either(isNumber, isBoolean))))

const isForwardedHead = struct<ForwardedHead>({
  code: isInteger,
  language: isInteger,
  version: isInteger,
  oneway: isBoolean,
  fields: recordOf(isString),
  remoteHost: isString,
  remotePort: between(0, 65_535),
  isChecked: maybe(isBoolean),
})

const isAnswerHead = struct<AnswerHead>({ code: isInteger, remark: maybe(isString), header: maybe(isHeaderRecord) })

export function encodeForward(
  call: Call,
  isChecked: boolean,
): { readonly meta: ForwardedHead; readonly payload: readonly Buffer[] } {
  const { remoteHost, remotePort } = call.connection
  const { code, language, version } = call
  const oneway = call.oneway && !isPursued(code)
  const fields = call.fields.toRecord()
  return {
    meta: { code, language, version, oneway, fields, remoteHost, remotePort, ...(isChecked && { isChecked }) },
    payload: call.body.length === 0 ? [] : [call.body],
  }
}

/** The client's request, to be answered here. Throws `PEER_BAD_FRAME` for what no peer of this format sends. */
export function readForward(meta: unknown, body: Buffer): Omit<Call, 'hold' | 'respond'> {
  const head = fromPeer(isForwardedHead, meta, 'forwarded request')
  const { code, language, version, oneway, fields, remoteHost, remotePort, isChecked } = head
  const connection = new ForwardedOrigin(remoteHost, remotePort, isChecked === true)
  return { code, version, language, fields: Fields.ofRecord(fields), body, oneway, connection }
}

export function encodeForwardAnswer(reply: Reply): { readonly meta: AnswerHead; readonly payload: readonly Buffer[] } {
  const { code, remark, header } = reply
  return { meta: { code, remark, header }, payload: partsOf(reply.body) }
}

/** The leader's reply; 'notLeader' when it certainly did nothing because it does not lead; undefined if it is malformed. */
export function readForwardAnswer(answer: ServiceAnswer): Reply | 'notLeader' | undefined {
  const head = answer.meta
  if (!isAnswerHead(head)) return undefined
  if (head.code === ResponseCode.SERVICE_NOT_AVAILABLE) return 'notLeader'
  const { code, remark, header } = head
  return { code, remark, header, body: answer.payload }
}
