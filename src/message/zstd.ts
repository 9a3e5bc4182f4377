/** zstd bodies (RFC 8878). As in the Java client, a body may have several frames, and skippable ones. */
import zlib from 'node:zlib'

const FRAME_MAGIC = 0xfd2f_b528
/** The lowest four bits are free. */
const SKIPPABLE_MAGIC = 0x184d_2a50
const SINGLE_SEGMENT = 0x20
const HAS_CHECKSUM = 0x04
const DICTIONARY_ID_BYTES = [0, 1, 2, 4]
const CONTENT_SIZE_BYTES = [0, 2, 4, 8]
/** No frame is shorter. */
const FRAME_BYTES_MIN = 8
const BLOCK_HEADER_BYTES = 3
const BLOCK_BYTES_MAX = 131_072
const RLE_BLOCK = 1
const COMPRESSED_BLOCK = 2
const WINDOW_LOG_MIN = 10
const WINDOW_LOG_MAX = 30

export const compressZstd = (body: Uint8Array, level: number): Buffer =>
  zlib.zstdCompressSync(body, { params: { [zlib.constants.ZSTD_c_compressionLevel]: level } })

/** Throws if `body` is corrupt or decompresses to more than `maxBytes`. */
export const decompressZstd = (body: Uint8Array, maxBytes: number): Buffer =>
  zlib.zstdDecompressSync(withFittedWindows(body, maxBytes), {
    maxOutputLength: maxBytes,
    rejectGarbageAfterEnd: true,
    params: { [zlib.constants.ZSTD_d_windowLogMax]: windowLogFor(Math.max(maxBytes, BLOCK_BYTES_MAX)) },
  })

const windowLogFor = (bytes: number): number =>
  Math.min(Math.max(Math.ceil(Math.log2(bytes)), WINDOW_LOG_MIN), WINDOW_LOG_MAX)

/**
 * A copy of `body` in which the window of each frame is as large as its content can be. The library allocates the
 * window that a frame declares, which can be a gigabyte for one byte, and V8 answers that with a full collection. No
 * checksum covers the window. Malformed input is left for the library to refuse.
 */
function withFittedWindows(body: Uint8Array, maxBytes: number): Buffer {
  const frames = Buffer.from(body)
  for (let at = 0; at + FRAME_BYTES_MIN <= frames.length;) {
    const magic = frames.readUInt32LE(at)
    if ((magic & ~0xf) === SKIPPABLE_MAGIC) {
      at += 8 + frames.readUInt32LE(at + 4)
      continue
    }
    if (magic !== FRAME_MAGIC) break
    const flags = frames.readUInt8(at + 4)
    const { end, bytesMax } = readBlocks(frames, at + headerBytes(flags))
    if ((flags & SINGLE_SEGMENT) === 0) {
      // The window also limits the size of a block before it is decompressed.
      const windowBytes = Math.max(Math.min(bytesMax, maxBytes), Math.min(end - at, BLOCK_BYTES_MAX))
      frames[at + 5] = (windowLogFor(windowBytes) - WINDOW_LOG_MIN) << 3
    }
    at = end + ((flags & HAS_CHECKSUM) === 0 ? 0 : 4)
  }
  return frames
}

function headerBytes(flags: number): number {
  const contentSizeBytes = CONTENT_SIZE_BYTES[flags >> 6] ?? 0
  // A single segment has no window byte, but always a content size.
  const sizeBytes = (flags & SINGLE_SEGMENT) === 0 ? 1 + contentSizeBytes : Math.max(1, contentSizeBytes)
  return 5 + sizeBytes + (DICTIONARY_ID_BYTES[flags & 3] ?? 0)
}

/** Where the blocks of a frame end, and the most that they can decompress to. */
function readBlocks(frames: Buffer, start: number): { readonly end: number; readonly bytesMax: number } {
  let end = start
  let bytesMax = 0
  for (let isLast = false; !isLast && end + BLOCK_HEADER_BYTES <= frames.length;) {
    const header = frames.readUIntLE(end, BLOCK_HEADER_BYTES)
    const type = (header >> 1) & 3
    const size = header >> 3
    isLast = (header & 1) === 1
    bytesMax += type === COMPRESSED_BLOCK ? BLOCK_BYTES_MAX : size
    end += BLOCK_HEADER_BYTES + (type === RLE_BLOCK ? 1 : size)
  }
  return { end, bytesMax }
}
