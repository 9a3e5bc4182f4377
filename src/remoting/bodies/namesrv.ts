/** RaftMQ extension bodies exchanged by name servers, brokers and tools. */
import {
  defineBody,
  flag,
  integer,
  listOf,
  mapOf,
  objectOf,
  type Of,
  optional,
  required,
  text,
  withDefault,
} from '../../net/shape.ts'
import { TlsStatus } from '../../net/tls/status.ts'

/**
 * VERIFY_ADMIN: a client's request to a name server, for a broker to authenticate and authorize as if it had `code`.
 */
export const VerifyAdminBody = defineBody({
  /** Base64. */
  body: required(text),
  code: required(integer),
  fields: required(mapOf(text)),
  remoteHost: required(text),
  /** The request code that the client sent. */
  signedCode: required(integer),
  version: required(integer),
})

const RejectedBroker = objectOf({
  address: required(text),
  brokerName: required(text),
  /** Whether this broker and another live one both claim to be the master of `brokerName`. */
  isConflictingMaster: required(flag),
  reason: required(text),
})
export type RejectedBroker = Of<typeof RejectedBroker>

/**
 * The response field `raftmqReport` of a GET_BROKER_CLUSTER_INFO with `raftmqReport=true`. Stock name servers send
 * none.
 */
export const NamesrvReport = defineBody({
  /** Rejected requests since start-up, by kind. */
  authFailures: withDefault(mapOf(integer), new Map()),
  rejected: withDefault(listOf(RejectedBroker), []),
  /** Absent without certificate files. */
  tls: optional(TlsStatus),
})
export type NamesrvReport = Of<typeof NamesrvReport>
