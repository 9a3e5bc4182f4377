/**
 * The records of a journal (docs/internals/store.md). Each sector has its own checksum. A power loss leaves a sector
 * either old or new, so a record with missing sectors is torn, and an invalid sector is corrupt.
 *
 *     0  CRC-32 of the rest, starting from the sector's number     16  offset below which the log was durable
 *     4  length of the record                                      24  position of this part in the record
 *     8  offset of the record in the log                           28  the part
 *
 * The first page is a header, except in a journal of feature level 5. Its first sector has:
 *
 *     0  CRC-32 of the rest       4  magic 'RMQJ', which is no record's length
 *     8  generation              16  length of the file
 */
import { crc32 } from 'node:zlib'
import { SECTOR_BYTES } from '../fs/file-system.ts'
import { PADDING_BYTE } from '../segment/padding.ts'

/** The unit in which the kernel writes a file back. Two writes to one page cannot be in flight together. */
export const PAGE_BYTES = 4096
const MAGIC = 0x524d514a
const HEADER_BYTES = 28
const PART_BYTES = SECTOR_BYTES - HEADER_BYTES
const BLANK = Buffer.alloc(SECTOR_BYTES, PADDING_BYTE)

/** Whole frames of the log. */
export interface JournalRecord {
  readonly offset: number
  readonly bytes: Buffer
}

export const encodedBytes = (length: number): number =>
  Math.ceil((Math.ceil(length / PART_BYTES) * SECTOR_BYTES) / PAGE_BYTES) * PAGE_BYTES

export function encodeHeader(generation: number, fileBytes: number): Buffer {
  const page = Buffer.alloc(PAGE_BYTES, PADDING_BYTE)
  page.writeUInt32BE(MAGIC, 4)
  page.writeBigUInt64BE(BigInt(generation), 8)
  page.writeBigUInt64BE(BigInt(fileBytes), 16)
  page.writeUInt32BE(checksumOf(page.subarray(0, SECTOR_BYTES), 0), 0)
  return page
}

/** Whole pages, for `position` in the journal. */
export function encodeRecord({ offset, bytes }: JournalRecord, durableOffset: number, position: number): Buffer {
  const pages = Buffer.alloc(encodedBytes(bytes.length), PADDING_BYTE)
  for (let from = 0; from < bytes.length; from += PART_BYTES) {
    const at = (from / PART_BYTES) * SECTOR_BYTES
    pages.writeUInt32BE(bytes.length, at + 4)
    pages.writeBigUInt64BE(BigInt(offset), at + 8)
    pages.writeBigUInt64BE(BigInt(durableOffset), at + 16)
    pages.writeUInt32BE(from, at + 24)
    bytes.copy(pages, at + HEADER_BYTES, from, Math.min(from + PART_BYTES, bytes.length))
    pages.writeUInt32BE(checksumOf(pages.subarray(at, at + SECTOR_BYTES), position + at), at)
  }
  return pages
}

const checksumOf = (sector: Buffer, position: number): number => crc32(sector.subarray(4), position / SECTOR_BYTES)

export interface JournalContent {
  /** Undefined without a header. */
  readonly generation: number | undefined
  /** The complete ones, in the order of the log. */
  readonly records: readonly JournalRecord[]
  /** The log was durable up to here. */
  readonly durableOffset: number
  /** An acknowledged record may be missing. */
  readonly isCorrupt: boolean
}

export function decodeJournal(content: Buffer): JournalContent {
  const parts = new Map<number, { readonly length: number; readonly found: Map<number, Buffer> }>()
  let isCorrupt = content.length === 0 || content.length % PAGE_BYTES !== 0
  let generation: number | undefined
  let durableOffset = 0
  for (let at = 0; at + SECTOR_BYTES <= content.length; at += SECTOR_BYTES) {
    const sector = content.subarray(at, at + SECTOR_BYTES)
    const length = sector.readUInt32BE(4)
    if (sector.readUInt32BE(0) !== checksumOf(sector, at)) {
      isCorrupt ||= !sector.equals(BLANK)
    } else if (length === MAGIC) {
      generation = Number(sector.readBigUInt64BE(8))
      isCorrupt ||= Number(sector.readBigUInt64BE(16)) !== content.length
    } else {
      const { found } = parts.getOrInsert(Number(sector.readBigUInt64BE(8)), { length, found: new Map() })
      found.set(sector.readUInt32BE(24), sector.subarray(HEADER_BYTES))
      durableOffset = Math.max(durableOffset, Number(sector.readBigUInt64BE(16)))
    }
  }
  const records = [...parts]
    .filter(([, { length, found }]) => found.size * PART_BYTES >= length)
    .map(([offset, { length, found }]) => ({ offset, bytes: Buffer.concat([...found.values()], length) }))
    .sort((a, b) => a.offset - b.offset)
  return { generation, records, durableOffset, isCorrupt }
}
