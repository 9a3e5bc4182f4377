/**
 * Body compression. Producers compress and consumers decompress; the broker treats bodies as opaque. The type is in
 * bits 8–10 of `sysFlag` (RocketMQ CompressionType), where 0 means ZLIB for older clients.
 */
import nodeModule from 'node:module'
import zlib from 'node:zlib'
import { errorCode, errorMessage } from '../lib/errors.ts'
import { messageErrors } from './errors.ts'
import { LZ4_BLOCK_BYTES_MAX, lz4Frames } from './lz4-frames.ts'
import { COMPRESSION_MASK, SysFlag } from './sys-flag.ts'
import { compressZstd, decompressZstd } from './zstd.ts'

export type CompressionType = 'lz4' | 'zstd' | 'zlib'

interface Codec {
  readonly sysFlag: number
  compress(body: Uint8Array, level: number): Buffer
  decompress(body: Uint8Array, maxBytes: number): Buffer
}

const codecs: Readonly<Record<CompressionType, Codec>> = {
  lz4: {
    sysFlag: SysFlag.compressionLz4,
    compress: (body) => lz4().compressFrameSync(asBuffer(body)),
    decompress(body, maxBytes) {
      const { frames, bytesMax } = lz4Frames(asBuffer(body))
      if (bytesMax > maxBytes + LZ4_BLOCK_BYTES_MAX) throw new Error(`up to ${bytesMax} bytes, more than ${maxBytes}`)
      const parts = frames.map((frame) => lz4().decompressFrameSync(frame))
      return (parts.length === 1 ? parts[0] : undefined) ?? Buffer.concat(parts)
    },
  },
  zstd: {
    sysFlag: SysFlag.compressionZstd,
    compress: compressZstd,
    decompress: decompressZstd,
  },
  zlib: {
    sysFlag: SysFlag.compressionZlib,
    compress: (body, level) => zlib.deflateSync(body, { level }),
    decompress: (body, maxBytes) => zlib.inflateSync(body, { maxOutputLength: maxBytes }),
  },
}

const typeOfBits: Readonly<Record<number, CompressionType>> = { 0: 'zlib', 1: 'lz4', 2: 'zstd', 3: 'zlib' }

/** The `sysFlag` bits for a body compressed with `type`. */
export function compressionSysFlag(type: CompressionType): number {
  return SysFlag.compressed | codecs[type].sysFlag
}

/**
 * Compresses `body`. `level` defaults to 5, as in RocketMQ, and is ignored for lz4. Throws
 * `MESSAGE_COMPRESSION_UNSUPPORTED`.
 */
export function compressBody(body: Uint8Array, type: CompressionType, level = 5): Buffer {
  return codecs[type].compress(body, level)
}

/**
 * Decompresses `body`, or returns it unchanged if `sysFlag` marks it as uncompressed.
 * @throws `MESSAGE_BAD_COMPRESSION` if it is corrupt or exceeds `maxBytes`; `MESSAGE_COMPRESSION_UNSUPPORTED`.
 */
export function decompressBody(body: Buffer, sysFlag: number, maxBytes: number): Buffer {
  if ((sysFlag & SysFlag.compressed) === 0 || body.length === 0) return body
  const bits = (sysFlag & COMPRESSION_MASK) >> 8
  const type = typeOfBits[bits]
  if (type === undefined) throw unsupported(`unknown compression type ${bits}`)
  let decompressed: Buffer
  try {
    decompressed = codecs[type].decompress(body, maxBytes)
  } catch (cause) {
    if (errorCode(cause) !== 'MESSAGE_COMPRESSION_UNSUPPORTED') {
      throw badCompression(`cannot decompress a ${type} body: ${errorMessage(cause)}`, cause)
    }
    isCodecMissing = true
    throw cause
  }
  if (decompressed.length > maxBytes) throw badCompression(`a ${type} body decompresses to more than ${maxBytes} bytes`)
  return decompressed
}

/**
 * Whether a body that `decompressBody` accepts can be decompressed again at a cost in proportion to its content. The
 * LZ4 library sets up buffers of up to 4 MiB for each frame.
 */
export function isCheapToDecompress(body: Buffer, sysFlag: number): boolean {
  if (isZlib(sysFlag)) return body.length <= ZLIB_CHEAP_BYTES_MAX
  return (sysFlag & COMPRESSION_MASK) !== SysFlag.compressionLz4 || lz4Frames(body).frames.length === 1
}

/**
 * Larger zlib streams are not cheap, whatever they expand to. A stream of empty blocks takes 80 ms per megabyte,
 * because zlib builds its tables for each block.
 */
const ZLIB_CHEAP_BYTES_MAX = 64 * 1024
/** The largest zlib stream that a broker accepts if it must decompress it on the event loop. */
export const ZLIB_BLOCKING_BYTES_MAX = 1024 * 1024

export const isZlib = (sysFlag: number): boolean =>
  (sysFlag & SysFlag.compressed) !== 0 && compressionTypeOf(sysFlag) === 'zlib'

/** The algorithm of a compressed body; undefined for an unknown one. */
export const compressionTypeOf = (sysFlag: number): CompressionType | undefined =>
  typeOfBits[(sysFlag & COMPRESSION_MASK) >> 8]

let isCodecMissing = false

/** Whether this process has failed to decompress a body because it cannot load the codec. */
export const hasMissedCodec = (): boolean => isCodecMissing

export const compressionTypes: readonly CompressionType[] = ['lz4', 'zstd', 'zlib']

/** Whether the codec for `type` can be loaded. */
export function isCompressionSupported(type: CompressionType): boolean {
  try {
    return type !== 'lz4' || lz4() !== undefined
  } catch {
    return false
  }
}

interface Lz4 {
  compressFrameSync(body: Buffer): Buffer
  decompressFrameSync(body: Buffer): Buffer
}

let loadedLz4: Lz4 | undefined

/**
 * Loads the native addon on first use: it may be missing from a bundle, or from an installation whose lock file came
 * from another platform. `createRequire` is not imported by name, because webpack would then try to bundle the addon
 * and fail.
 */
function lz4(): Lz4 {
  if (loadedLz4 !== undefined) return loadedLz4
  try {
    const library: unknown = nodeModule.createRequire(import.meta.url)('lz4-napi')
    if (!isLz4(library)) throw new Error('it lacks the expected exports')
    loadedLz4 = library
  } catch (error) {
    throw unsupported(`lz4 requires the package lz4-napi, which cannot be loaded: ${errorMessage(error)}`)
  }
  return loadedLz4
}

function isLz4(library: unknown): library is Lz4 {
  return (
    typeof library === 'object' &&
    library !== null &&
    'compressFrameSync' in library &&
    'decompressFrameSync' in library
  )
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}

function unsupported(reason: string): Error {
  return messageErrors.create('MESSAGE_COMPRESSION_UNSUPPORTED', reason)
}

function badCompression(reason: string, cause?: unknown): Error {
  return messageErrors.create('MESSAGE_BAD_COMPRESSION', reason, cause)
}
