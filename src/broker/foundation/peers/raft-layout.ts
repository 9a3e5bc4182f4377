/**
 * A fixed binary layout for the two Raft messages that accompany every write. Encoding them as MessagePack maps took
 * about 5% of a node's CPU time at low write rates. The sender and receiver are implied by the connection.
 *
 *   append        1 | term | session | prevIndex | prevTerm | commit | durable | term, first, last of each run …
 *   appendReply   2 | term | session | match     | end      | durable | syncIncarnation
 *
 * The first field is one byte; all others are 8 bytes, big-endian. In an append, `durable` is 1 if set, and otherwise 2
 * if `flush` is.
 */
import { readInt64, writeInt64 } from '../../../message/int64.ts'
import type { Append, AppendReply, Message } from '../../../raft/protocol/message.ts'
import type { TermRun } from '../../../raft/protocol/types.ts'
import { peerErrors } from './peer-errors.ts'

const APPEND = 1
const APPEND_REPLY = 2
const DURABLE = 1
const FLUSH = 2
const INT = 8
const RUNS_AT = 1 + 6 * INT
const RUN_BYTES = 3 * INT
const REPLY_BYTES = 1 + 6 * INT

/** Encodes a message without `from` and `to`. Returns undefined if it has no fixed layout and needs MessagePack. */
export function encodeFixed(message: Message): Buffer | undefined {
  if (message.type === 'appendReply') return encodeReply(message)
  return message.type === 'append' && message.memberships.length === 0 ? encodeAppend(message) : undefined
}

function encodeAppend({ term, session, prevIndex, prevTerm, commit, durable, flush, runs }: Append): Buffer {
  const bytes = Buffer.allocUnsafe(RUNS_AT + runs.length * RUN_BYTES)
  bytes[0] = APPEND
  writeInt64(bytes, 1, term)
  writeInt64(bytes, 1 + INT, session)
  writeInt64(bytes, 1 + 2 * INT, prevIndex)
  writeInt64(bytes, 1 + 3 * INT, prevTerm)
  writeInt64(bytes, 1 + 4 * INT, commit)
  writeInt64(bytes, 1 + 5 * INT, durable ? DURABLE : flush ? FLUSH : 0)
  let at = RUNS_AT
  for (const run of runs) {
    writeInt64(bytes, at, run.term)
    writeInt64(bytes, at + INT, run.first)
    writeInt64(bytes, at + 2 * INT, run.last)
    at += RUN_BYTES
  }
  return bytes
}

function encodeReply({ term, session, match, end, durable, syncIncarnation }: AppendReply): Buffer {
  const bytes = Buffer.allocUnsafe(REPLY_BYTES)
  bytes[0] = APPEND_REPLY
  writeInt64(bytes, 1, term)
  writeInt64(bytes, 1 + INT, session)
  writeInt64(bytes, 1 + 2 * INT, match)
  writeInt64(bytes, 1 + 3 * INT, end)
  writeInt64(bytes, 1 + 4 * INT, durable)
  writeInt64(bytes, 1 + 5 * INT, syncIncarnation)
  return bytes
}

/** Decodes the output of `encodeFixed`. Throws `PEER_BAD_FRAME` on malformed input. */
export function decodeFixed(bytes: Uint8Array, from: string, to: string): Message {
  const [kind] = bytes
  const runBytes = bytes.length - RUNS_AT
  if (kind === APPEND_REPLY && bytes.length === REPLY_BYTES) return decodeReply(bytes, from, to)
  if (kind === APPEND && runBytes >= 0 && runBytes % RUN_BYTES === 0) return decodeAppend(bytes, from, to)
  throw peerErrors.create('PEER_BAD_FRAME', `a peer sent a message of kind ${kind} with ${bytes.length} bytes`)
}

function decodeAppend(bytes: Uint8Array, from: string, to: string): Append {
  const runs: TermRun[] = []
  for (let at = RUNS_AT; at < bytes.length; at += RUN_BYTES) {
    runs.push({
      term: readInt64(bytes, at),
      first: readInt64(bytes, at + INT),
      last: readInt64(bytes, at + 2 * INT),
    })
  }
  const durability = readInt64(bytes, 1 + 5 * INT)
  const append: Append = {
    type: 'append',
    from,
    to,
    term: readInt64(bytes, 1),
    session: readInt64(bytes, 1 + INT),
    prevIndex: readInt64(bytes, 1 + 2 * INT),
    prevTerm: readInt64(bytes, 1 + 3 * INT),
    runs,
    memberships: [],
    durable: durability === DURABLE,
    commit: readInt64(bytes, 1 + 4 * INT),
  }
  return durability === FLUSH ? { ...append, flush: true } : append
}

function decodeReply(bytes: Uint8Array, from: string, to: string): AppendReply {
  return {
    type: 'appendReply',
    from,
    to,
    term: readInt64(bytes, 1),
    session: readInt64(bytes, 1 + INT),
    match: readInt64(bytes, 1 + 2 * INT),
    end: readInt64(bytes, 1 + 3 * INT),
    durable: readInt64(bytes, 1 + 4 * INT),
    syncIncarnation: readInt64(bytes, 1 + 5 * INT),
  }
}
