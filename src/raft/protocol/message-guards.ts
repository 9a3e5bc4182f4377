/** Type and range checks for decoded Raft messages. Semantic checks are in `message-validation.ts`. */
import {
  arrayOf,
  between,
  either,
  type Guard,
  isBoolean,
  isCount,
  isObject,
  isString,
  literal,
  maybe,
  recordOf,
  struct,
  tupleOf,
} from '../../lib/guards.ts'
import type { Message } from './message.ts'
import type { EntryId, Membership, MembershipEntry, NodeId, TermRun, SnapshotMeta } from './types.ts'

/** Ids are used as object keys (`Membership.addresses`). */
export const isNodeId: Guard<NodeId> = (value): value is NodeId =>
  isString(value) && value.length > 0 && value.length <= 255 && !(value in Object.prototype)

/** Half the safe integer range, so that a log starting at this index cannot overflow. */
const isIndex = between(0, 2 ** 52)
const isIds = arrayOf(isNodeId, 64)
const isTrue = maybe(literal(true))

export const isMembership = struct<Membership>({
  voters: isIds,
  outgoing: isIds,
  learners: isIds,
  learnersNext: maybe(isIds),
  removed: maybe(arrayOf(either(isNodeId, tupleOf(isCount, isCount)), 4096)),
  addresses: maybe(recordOf(isString)),
  clusterId: maybe(isString),
})

const isMembershipEntry = struct<MembershipEntry>({ index: isIndex, membership: isMembership })
const isSnapshotMeta = struct<SnapshotMeta>({
  start: struct<EntryId>({ index: isIndex, term: isCount }),
  membership: isMembershipEntry,
  byteLength: isCount,
})

type Body<Type> = Omit<Extract<Message, { type: Type }>, 'type' | 'from' | 'to' | 'term'>

const bodies: { readonly [Type in Message['type']]: Guard<Body<Type>> } = {
  preVote: struct({ lastIndex: isIndex, lastTerm: isCount }),
  preVoteReply: struct<Body<'preVoteReply'>>({
    granted: isBoolean,
    untrustedIncarnation: maybe(isCount),
    keptDurable: isTrue,
    hasMore: isTrue,
  }),
  vote: struct({ lastIndex: isIndex, lastTerm: isCount, transfer: isBoolean }),
  voteReply: struct<Body<'voteReply'>>({
    granted: isBoolean,
    untrustedIncarnation: maybe(isCount),
    keptDurable: isTrue,
  }),
  append: struct<Body<'append'>>({
    session: isCount,
    prevIndex: isIndex,
    prevTerm: isCount,
    runs: arrayOf(struct<TermRun>({ term: isCount, first: isIndex, last: isIndex }), 65_536),
    memberships: arrayOf(isMembershipEntry, 1024),
    commit: isIndex,
    durable: isBoolean,
    flush: isTrue,
  }),
  appendReply: struct({ session: isCount, match: isIndex, end: isIndex, durable: isIndex, syncIncarnation: isCount }),
  appendReject: struct({
    session: isCount,
    prevIndex: isIndex,
    hintIndex: isIndex,
    hintTerm: isCount,
    syncIncarnation: isCount,
  }),
  heartbeat: struct<Body<'heartbeat'>>({
    session: isCount,
    round: isCount,
    sent: isIndex,
    commit: isIndex,
    durable: isBoolean,
    flush: isTrue,
    graceMs: maybe(isCount),
  }),
  heartbeatReply: struct<Body<'heartbeatReply'>>({
    session: isCount,
    round: isCount,
    sent: isIndex,
    received: isIndex,
    match: isIndex,
    durable: isIndex,
    syncIncarnation: isCount,
    isAwaited: isTrue,
    diskBad: isTrue,
    diskFull: isTrue,
    unrepairableIndex: maybe(isIndex),
  }),
  commit: struct({ session: isCount, commit: isIndex }),
  stale: isObject,
  timeoutNow: isObject,
  snapshotChunk: struct({ session: isCount, transferId: isCount, meta: isSnapshotMeta, position: isCount }),
  snapshotReply: struct({
    session: isCount,
    transferId: isCount,
    position: isCount,
    done: isBoolean,
    match: isIndex,
    syncIncarnation: isCount,
  }),
  syncComplete: struct({ syncIncarnation: isCount }),
  bootstrapQuery: struct({ round: isCount, members: isIds }),
  bootstrapReply: struct({ round: isCount, empty: isBoolean, isSynced: isBoolean, start: isCount }),
  bootstrap: struct({ round: isCount, start: isCount }),
}

const byType: ReadonlyMap<unknown, Guard<unknown>> = new Map(Object.entries(bodies))

export function isMessage(value: unknown): value is Message {
  if (!isObject(value) || !isString(value['from']) || !isString(value['to']) || !isCount(value['term'])) return false
  return byType.get(value['type'])?.(value) === true
}
