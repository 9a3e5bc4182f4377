/**
 * The frame format between the nodes of a group. It is specific to RaftMQ.
 *
 *   4          1      4            metaLength      rest
 *   +----------+------+------------+---------------+---------------------+
 *   | length   | kind | metaLength | meta          | payload, opaque     |
 *   +----------+------+------------+---------------+---------------------+
 *
 * `length` counts everything after itself, and integers are big-endian. `meta` is MessagePack, except in kind 8
 * (`raft-layout.ts`). It can be large, since it may carry a forwarded request header or a consumer's subscriptions. All
 * future versions must keep this framing for the hello and its rejection, with their `formatVersion` and `reason`
 * fields.
 *
 * The payload of a Raft append consists of whole log frames, each with its own checksum, and is sent without copying.
 *
 * Without TLS, nodes that support them send checked frames (`net/frame-checksum.ts`), starting with the response to the
 * hello. Every release must be able to read the hello itself, so its checksum is the last field of its meta.
 */
import { crc32 } from 'node:zlib'
import { pack } from 'msgpackr'
import { allows } from '../../../domain/feature-levels.ts'
import type { Block, BufferPool } from '../../../lib/buffer-pool.ts'
import { unpackBounded } from '../../../lib/bounded-msgpack.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { type Guard, isObject } from '../../../lib/guards.ts'
import { damagedFrame, isBadFrame } from '../../../net/errors.ts'
import { FrameSplitter, type OnFrame } from '../../../net/frame.ts'
import { CHECK_BYTES, crcOfParts, writeCheck } from '../../../net/frame-checksum.ts'
import { peerErrors } from './peer-errors.ts'

/**
 * Version of this framing and of the log frame format. Nodes with different versions reject each other, so later
 * changes belong to a feature level instead.
 */
export const PEER_FORMAT_VERSION = 4

export const PeerFrameKind = {
  hello: 1,
  welcome: 2,
  raft: 3,
  request: 4,
  response: 5,
  oneway: 6,
  rejection: 7,
  /** A Raft message whose meta uses the binary layout in `raft-layout.ts`. */
  fixedLayout: 8,
  /** A liveness probe, answered immediately on either link. */
  ping: 9,
  pong: 10,
  /** Authentication steps (`peer-auth.ts`). */
  challenge: 11,
  proof: 12,
} as const
export type PeerFrameKind = (typeof PeerFrameKind)[keyof typeof PeerFrameKind]

export interface PeerFrame {
  readonly kind: PeerFrameKind
  readonly meta: unknown
  readonly payload: Buffer
  /** The pooled block that holds a large frame. The receiver must release it. */
  readonly block?: Block | undefined
}

const CRC_BYTES = 4
const LENGTH_BYTES = 4
const HEAD_BYTES = 9
/** The header bytes included in `length`. */
const HEAD_BYTES_COUNTED = 5
/** Fits the largest client header or heartbeat, and decodes well within an election timeout. */
const META_BYTES_MAX = 32 * 1024 * 1024
export const META_VALUES_MAX = 500_000
const kinds: ReadonlySet<number> = new Set(Object.values(PeerFrameKind))

function isKind(kind: number): kind is PeerFrameKind {
  return kinds.has(kind)
}

/** Whether this is the hello of a node that can exchange checked frames. */
export function offersChecks(kind: PeerFrameKind, meta: unknown): meta is object {
  const level = kind === PeerFrameKind.hello && isObject(meta) ? meta['supportedLevel'] : undefined
  return typeof level === 'number' && allows(level, 'checkedFrames')
}

/** Encodes a frame as a list of buffers for a corked socket, without copying the payload. */
export function encodePeerFrame(
  kind: PeerFrameKind,
  meta: unknown,
  payload: readonly Uint8Array[],
  isChecked = false,
): Uint8Array[] {
  const isFixed = kind === PeerFrameKind.fixedLayout
  const isOffer = offersChecks(kind, meta)
  const fields = isOffer ? { ...meta, checksum: Buffer.alloc(CRC_BYTES) } : meta
  const packed = isFixed && Buffer.isBuffer(fields) ? fields : pack(fields)
  let payloadBytes = 0
  for (const part of payload) payloadBytes += part.byteLength
  const at = isChecked ? CHECK_BYTES : 0
  const head = Buffer.allocUnsafe(at + HEAD_BYTES + packed.byteLength)
  head.writeUInt32BE(HEAD_BYTES_COUNTED + packed.byteLength + payloadBytes, at)
  head.writeUInt8(kind, at + 4)
  head.writeUInt32BE(packed.byteLength, at + 5)
  packed.copy(head, at + HEAD_BYTES)
  if (isOffer) {
    const frame = head.subarray(at + LENGTH_BYTES)
    frame.writeUInt32BE(helloCrc(frame, frame.length, payload), frame.length - CRC_BYTES)
  }
  if (isChecked) writeCheck(head, 0, head.length, isFixed ? [] : payload)
  return payloadBytes === 0 ? [head] : [head, ...payload]
}

/** Validates a value from a peer with `guard`. Throws `PEER_BAD_FRAME`, describing the value as `label`. */
export function fromPeer<T>(guard: Guard<T>, value: unknown, label: string): T {
  if (guard(value)) return value
  throw peerErrors.create('PEER_BAD_FRAME', `a peer sent a malformed ${label}`)
}

/** Splits a byte stream into frames. Throws `REMOTING_FRAME_DAMAGED`, or `PEER_BAD_FRAME` on malformed input. */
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
      checkedPart,
      onFrame,
    })
    this.#splitter.acceptsChecks = true
  }

  /** See `FrameSplitter.isChecked`. */
  get isChecked(): boolean {
    return this.#splitter.isChecked
  }

  /** Does not retain `chunk`. */
  push(chunk: Buffer): PeerFrame[] {
    try {
      this.#splitter.push(chunk)
      return this.#frames
    } catch (error) {
      throw isBadFrame(error)
        ? peerErrors.create('PEER_BAD_FRAME', `invalid frame from a peer: ${errorMessage(error)}`)
        : error
    } finally {
      this.#frames = []
    }
  }
}

/** `frame` excludes the length prefix. */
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
    if (kind !== PeerFrameKind.fixedLayout) meta = unpackBounded(packed, META_VALUES_MAX)
  } catch (error) {
    throw peerErrors.create('PEER_BAD_FRAME', `a peer sent invalid meta: ${errorMessage(error)}`, error)
  }
  if (kind === PeerFrameKind.hello && isObject(meta) && ('checksum' in meta || offersChecks(kind, meta))) {
    if (helloCrc(frame, metaEnd, [frame.subarray(metaEnd)]) !== frame.readUInt32BE(metaEnd - CRC_BYTES)) {
      throw damagedFrame('a hello does not match its checksum')
    }
    Reflect.deleteProperty(meta, 'checksum')
  }
  return { kind, meta, payload: frame.subarray(metaEnd), block }
}

/** The log frames of an append are verified when they enter the log, so the checksum of its frame leaves them out. */
function checkedPart(frame: Buffer): Buffer {
  if (frame[0] !== PeerFrameKind.fixedLayout || frame.length < HEAD_BYTES_COUNTED) return frame
  const metaEnd = HEAD_BYTES_COUNTED + frame.readUInt32BE(1)
  return metaEnd < frame.length ? frame.subarray(0, metaEnd) : frame
}

/** Covers a hello from its kind on, except for the checksum itself. */
const helloCrc = (frame: Buffer, metaEnd: number, payload: readonly Uint8Array[]): number =>
  crcOfParts(payload, crc32(frame.subarray(0, metaEnd - CRC_BYTES)))
