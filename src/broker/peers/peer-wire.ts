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
import { pack, unpack } from 'msgpackr'
import type { Block, Blocks } from '../../lib/blocks.ts'
import { errorMessage } from '../../lib/errors.ts'
import { isBadFrame } from '../../remoting/errors.ts'
import { FrameSplitter, type OnFrame } from '../../remoting/frame.ts'
import { peerErrors } from './peer-errors.ts'

/** Version of this framing and of the log's frames; nodes that differ do not talk. */
export const PEER_FORMAT_VERSION = 3
/** Highest version of table commands that this build understands (see `docs/members.md`, An upgrade). */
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

/**
 * What a peer sent, as the type that this format version declares for it. Peers passed the handshake of the version, so
 * the shape is fixed by it; numbers and bytes are still checked by whoever uses them. The only place that believes so.
 */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller names what it expects
export function fromPeer<Shape>(value: unknown): Shape {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- see above
  return value as Shape
}

/** Cuts a stream of bytes into frames. Pure: bytes in, frames out; throws `PEER_BAD_FRAME` on what no peer sends. */
export class PeerFrameSplitter {
  readonly #splitter: FrameSplitter
  #frames: PeerFrame[] = []

  constructor(maxFrameBytes: number, blocks?: Blocks) {
    const onFrame: OnFrame = (frame, block) => this.#frames.push(parse(frame, block)) > 0
    this.#splitter = new FrameSplitter({ maxBytes: LENGTH_BYTES + maxFrameBytes, blocks, onFrame })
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
  if (!isKind(kind) || metaEnd > frame.length) {
    throw peerErrors.create('PEER_BAD_FRAME', `a peer sent a frame of kind ${kind} with ${metaLength} bytes of meta`)
  }
  const packed = frame.subarray(HEAD_BYTES_COUNTED, metaEnd)
  let meta: unknown = packed
  try {
    if (kind !== PeerFrameKind.laidOut) meta = unpack(packed)
  } catch (error) {
    throw peerErrors.create('PEER_BAD_FRAME', 'a peer sent a frame whose meta does not decode', error)
  }
  return { kind, meta, payload: frame.subarray(metaEnd), block }
}
