/** Headers for transactional messages. */
import { flag, int32, integer, name, optional, required, text } from '../../net/shape.ts'
import { defineHeader, type HeaderOf } from '../header.ts'

/** END_TRANSACTION. `commitOrRollback` is 8 to commit, 12 to roll back, 0 for unknown. */
export const EndTransactionRequestHeader = defineHeader({
  topic: optional(name),
  producerGroup: required(name),
  tranStateTableOffset: required(integer),
  commitLogOffset: required(integer),
  commitOrRollback: required(int32),
  fromTransactionCheck: optional(flag),
  msgId: optional(text),
  transactionId: optional(text),
})

/** CHECK_TRANSACTION_STATE, broker to client. */
export const CheckTransactionStateRequestHeader = defineHeader({
  topic: optional(name),
  tranStateTableOffset: required(integer),
  commitLogOffset: required(integer),
  msgId: optional(text),
  transactionId: optional(text),
  offsetMsgId: optional(text),
  bname: optional(name),
})
export type CheckTransactionStateRequestHeader = HeaderOf<typeof CheckTransactionStateRequestHeader.fields>

/** RESUME_CHECK_HALF_MESSAGE. */
export const ResumeCheckHalfMessageRequestHeader = defineHeader({
  topic: optional(name),
  msgId: optional(text),
})
