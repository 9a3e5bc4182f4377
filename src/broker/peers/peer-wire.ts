/**
 * Frames between the nodes of a group (RocketMQ prescribes no format here).
 *
 *   4          1      4            metaLength      rest
 *   +----------+------+------------+---------------+---------------------+
 *   | length   | kind | metaLength | meta          | payload, opaque     |
 *   +----------+------+------------+---------------+---------------------+
 *   length counts everything after itself; integers are big-endian. meta is in msgpack, but for kind 8 (`raft-layout.ts`).
 *   It may be as long as a client makes it: the header of a request that is forwarded, all that a consumer subscribes to.
 *   In every version to come a greeting, and its refusal, are framed so, and say their `formatVersion` and `reason`.
 *
 * The payload of a Raft append is whole log frames, each with its own checksum; it is never copied to be sent.
 */
import { pack } from 'msgpackr'
import type { Block, BufferPool } from '../../lib/buffer-pool.ts'
import { unpackBounded } from '../../lib/bounded-msgpack.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Guard } from '../../lib/guards.ts'
import { isBadFrame } from '../../net/errors.ts'
import { FrameSplitter, type OnFrame } from '../../net/frame.ts'
import { peerErrors } from './peer-errors.ts'

/** Version of this framing and of the log's frames; nodes that differ do not talk. */
export const PEER_FORMAT_VERSION = 3
/** Highest version of table commands that this build understands (see `docs/operations/membership.md`, An upgrade). */
export const COMMAND_VERSION = 2

export const PeerFrameKind = {
  hello: 1,
  welcome: 2,
  raft: 3,
  request: 4,
  response: 5,
  oneway: 6,
  refusal: 7,
  /** A message of Raft whose meta is bytes, as `layOut` made them. */
  laidOut: 8,
  /** Is anything passed on over this connection? Answered at once, on either lane. */
  ping: 9,
  pong: 10,
  /** Steps of the authentication (`peer-auth.ts`). */
  challenge: 11,
  proof: 12,
} as const
export type PeerFrameKind = (typeof PeerFrameKind)[keyof typeof PeerFrameKind]

export interface PeerFrame {
  readonly kind: PeerFrameKind
  readonly meta: unknown
  readonly payload: Buffer
  /** Where a large one lies; it is held for whoever got the frame. */
  readonly block?: Block | undefined
}

const LENGTH_BYTES = 4
const HEAD_BYTES = 9
/** Of the head, what `length` counts. */
const HEAD_BYTES_COUNTED = 5
/** Room for the largest header or heartbeat of a client; decoding this much does not outlast an election timeout. */
const META_BYTES_MAX = 32 * 1024 * 1024
export const META_VALUES_MAX = 500_000
const kinds: ReadonlySet<number> = new Set(Object.values(PeerFrameKind))

function isKind(kind: number): kind is PeerFrameKind {
  return kinds.has(kind)
}

/** The buffers of one frame, payload untouched, ready for a corked socket. */
export function encodePeerFrame(kind: PeerFrameKind, meta: unknown, payload: readonly Uint8Array[]): Uint8Array[] {
  const packed = kind === PeerFrameKind.laidOut && Buffer.isBuffer(meta) ? meta : pack(meta)
  let payloadBytes = 0
  for (const part of payload) payloadBytes += part.byteLength
  const head = Buffer.allocUnsafe(HEAD_BYTES + packed.byteLength)
  head.writeUInt32BE(HEAD_BYTES_COUNTED + packed.byteLength + payloadBytes, 0)
  head.writeUInt8(kind, 4)
  head.writeUInt32BE(packed.byteLength, 5)
  packed.copy(head, HEAD_BYTES)
  return payloadBytes === 0 ? [head] : [head, ...payload]
}

/** What a peer sent, once `guard` has checked it. Throws `PEER_BAD_FRAME`, which names it as `what`. */
export function fromPeer<T>(guard: Guard<T>, value: unknown, what: string): T {
  if (guard(value)) return value
  throw peerErrors.create('PEER_BAD_FRAME', `a peer sent a malformed ${what}`)
}

/** Cuts a stream of bytes into frames. Pure: bytes in, frames out; throws `PEER_BAD_FRAME` on what no peer sends. */
export class PeerFrameSplitter {
  readonly #splitter: FrameSplitter
  #frames: PeerFrame[] = []

  /** May be changed between chunks. */
  maxFrameBytes: number

  constructor(maxFrameBytes: number, blocks?: BufferPool) {
    this.maxFrameBytes = maxFrameBytes
    const maxBytes = (): number => LENGTH_BYTES + this.maxFrameBytes
    const onFrame: OnFrame = (frame, block) => this.#frames.push(parse(frame, block)) > 0
    this.#splitter = new FrameSplitter({
      get maxBytes() {
        return maxBytes()
      },
      blocks,
      onFrame,
    })
  }

  /** Nothing of `chunk` is kept. */
  push(chunk: Buffer): PeerFrame[] {
    try {
      this.#splitter.push(chunk)
      return this.#frames
    } catch (error) {
      throw isBadFrame(error) ? peerErrors.create('PEER_BAD_FRAME', `from a peer: ${errorMessage(error)}`) : error
    } finally {
      this.#frames = []
    }
  }
}

/** `frame`: without its length. */
function parse(frame: Buffer, block: Block | undefined): PeerFrame {
  const kind = frame.readUInt8(0)
  const metaLength = frame.length < HEAD_BYTES_COUNTED ? 0 : frame.readUInt32BE(1)
  const metaEnd = HEAD_BYTES_COUNTED + metaLength
  if (!isKind(kind) || metaEnd > frame.length || metaLength > META_BYTES_MAX) {
    throw peerErrors.create('PEER_BAD_FRAME', `a peer sent a frame of kind ${kind} with ${metaLength} bytes of meta`)
  }
  const packed = frame.subarray(HEAD_BYTES_COUNTED, metaEnd)
  let meta: unknown = packed
  try {
    if (kind !== PeerFrameKind.laidOut) meta = unpackBounded(packed, META_VALUES_MAX)
  } catch (error) {
    throw peerErrors.create('PEER_BAD_FRAME', `a peer sent invalid meta: ${errorMessage(error)}`, error)
  }
  return { kind, meta, payload: frame.subarray(metaEnd), block }
}
