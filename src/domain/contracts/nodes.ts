/** The nodes of a broker group, and their connections. */
import {
  arrayOf,
  either,
  type Guarded,
  isBoolean,
  isInteger,
  isNumber,
  isString,
  literal,
  maybe,
  shape,
} from '../../lib/guards.ts'
import { defineContracts, noFields, strings } from './contract.ts'
import * as field from './fields.ts'

const MemberRow = shape({
  /** The node ID, such as `n0`. */
  id: isString,
  /** A `leaving` member still votes until the membership change completes. */
  role: literal('voter', 'learner', 'leaving'),
  /** Peer address (`host:port`), or null if it is set only in configuration files. */
  peerAddress: either(isString, literal(null)),
  /** Whether the node is the current leader. */
  isLeader: isBoolean,
  /** False during the member's initial sync. */
  isSynced: isBoolean,
  matchIndex: isInteger,
  /** Number of log entries by which the node trails the leader. */
  lagEntries: isInteger,
  /** Milliseconds since the leader last received a message from the node. */
  lastContactMs: isNumber,
})
export type MemberRow = Guarded<typeof MemberRow>

/** A client connection of an optional protocol. `detail` is free text, such as its subscriptions. */
export const GatewayConnection = shape({
  /** With its version, such as `MQTT 5`. */
  protocol: isString,
  clientId: isString,
  /** Empty for an anonymous client. */
  username: isString,
  address: isString,
  connectedAtMs: isNumber,
  detail: isString,
})
export type GatewayConnection = Guarded<typeof GatewayConnection>

export const nodeContracts = defineContracts({
  listMembers: {
    request: noFields,
    result: shape({
      /** The name of the broker group. */
      broker: isString,
      /** The leader's Raft term. */
      term: isInteger,
      /** Whether a membership change is in progress. */
      isChanging: isBoolean,
      members: arrayOf(MemberRow),
      /** The IDs of the most recently removed nodes. They cannot be reused. */
      removed: strings,
    }),
  },
  /** The connections to this node's optional protocol listeners whose client id contains `search`; at most 1,000. */
  listConnections: {
    request: shape({ search: maybe(field.shortText) }),
    result: shape({ connections: arrayOf(GatewayConnection), total: isInteger }),
  },
})
