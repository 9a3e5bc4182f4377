/**
 * A small value stored in two slots, each with a checksum and a sequence number, so that it survives the loss of
 * either. Big-endian.
 *
 *     at     bytes  field                     slot 0 begins at 0, slot 1 at 4096
 *     0      4      magic 'RMQS'
 *     4      4      CRC-32 of bytes 8…24+n
 *     8      4      length n of the value, at most 4072
 *     12     4      zero
 *     16     8      sequence, from 1
 *     24     n      the value
 *
 * `save` writes and fsyncs one slot after the other. A crash tears at most one, and later corruption of one leaves the
 * same value in the other, so no single fault restores an older value. Both slots are preallocated, so a full disk
 * blocks saves only on a copy-on-write file system.
 */
import { crc32 } from 'node:zlib'
import { assert } from '../../lib/assert.ts'
import { readInt64, writeInt32, writeInt64 } from '../../message/int64.ts'
import type { Guard } from '../../lib/guards.ts'
import { isDamage, storeErrors, syncOrFail } from '../common/errors.ts'
import { type FileSystem, type OpenFile, readFile } from './file-system.ts'
import { tolerantReader } from './tolerant-read.ts'
import { isExhaustion } from './resource-retry.ts'

const MAGIC = 0x524d5153
const HEADER_BYTES = 24
const SLOT_BYTES = 4096
export const SLOT_VALUE_BYTES_MAX = SLOT_BYTES - HEADER_BYTES
const BLANK = Buffer.alloc(SLOT_BYTES)

type Slot = { readonly sequence: number; readonly value: Buffer } | 'blank' | 'bad'

/** The lowest sequence number that a file can have. It is stored elsewhere, so it reveals an older copy of the file. */
export interface SequenceFloor {
  /** When the file is opened. */
  readonly sequence: number
  raise(sequence: number): Promise<void>
}

export class SlotFile {
  readonly #floor: SequenceFloor | undefined
  readonly #file: OpenFile
  readonly #path: string
  #value: Buffer | undefined
  #sequence: number
  /** The slot that `advance` writes next; never the only one holding the newest value. */
  #next: number
  #busy = false
  /** Any failure other than resource exhaustion blocks further writes. */
  #failure: { readonly error: unknown } | undefined

  private constructor(file: OpenFile, path: string, slots: readonly Slot[], floor: SequenceFloor | undefined) {
    this.#path = path
    this.#floor = floor
    this.#file = file
    const newest = newestOf(slots)
    this.#value = newest?.value
    this.#sequence = newest?.sequence ?? floor?.sequence ?? 0
    this.#next = newest === undefined ? 0 : 1 - newest.at
  }

  /** Opens or creates the file. Throws `STORE_SLOTS_CORRUPT` if both slots are corrupt, or `STORE_FILE_OUTDATED`. */
  static async open(fileSystem: FileSystem, path: string, floor?: SequenceFloor): Promise<SlotFile> {
    const file = await fileSystem.open(path, 'create')
    try {
      const content = Buffer.alloc(2 * SLOT_BYTES)
      const length = await tolerantReader(file).pread(content, 0)
      const slots = readSlots(content, path, floor)
      if (length < content.length) {
        await file.writev([Buffer.alloc(content.length - length)], length)
        await file.fdatasync()
      }
      const slotFile = new SlotFile(file, path, slots, floor)
      // The value may have been read from unsynced page cache left by a killed process, so make it durable before use.
      // This also repairs a corrupt copy.
      const { value } = slotFile
      if (value !== undefined) await slotFile.advance(value).then(() => slotFile.advance(value))
      return slotFile
    } catch (error) {
      await file.close()
      throw error
    }
  }

  /** Reads the last saved value without modifying the file. Throws like `open`. */
  static async peek(fileSystem: FileSystem, path: string, floor?: SequenceFloor): Promise<Buffer | undefined> {
    const content = Buffer.alloc(2 * SLOT_BYTES)
    const found = await readFile(fileSystem, path, tolerantReader)
    found?.copy(content)
    return newestOf(readSlots(content, path, floor))?.value
  }

  /** The last saved value, if any. */
  get value(): Buffer | undefined {
    return this.#value
  }

  /** Resolves when both copies are durable. Calls must not overlap. Failures are sticky, except exhaustion. */
  async save(value: Buffer): Promise<void> {
    await this.advance(value)
    // The first copy is durable, so the floor can follow it while the second is written, and a vote takes no longer.
    const raised = this.#floor?.raise(this.#sequence)
    for (const result of await Promise.allSettled([this.advance(value), raised])) {
      if (result.status === 'rejected') throw result.reason
    }
  }

  /** Writes one copy only, so losing it may restore an earlier value. Calls must not overlap. */
  async advance(value: Buffer): Promise<void> {
    assert(value.length <= SLOT_VALUE_BYTES_MAX, 'a value of % bytes does not fit its slot', value.length)
    if (this.#failure !== undefined) throw this.#failure.error
    assert(!this.#busy, 'a save is already in progress')
    this.#busy = true
    const slot = Buffer.alloc(HEADER_BYTES + value.length)
    writeInt32(slot, 0, MAGIC)
    writeInt32(slot, 8, value.length)
    writeInt64(slot, 16, this.#sequence + 1)
    slot.set(value, HEADER_BYTES)
    writeInt32(slot, 4, crc32(slot.subarray(8)))
    try {
      await this.#file.writev([slot], this.#next * SLOT_BYTES)
      await syncOrFail(this.#path, () => this.#file.fdatasync())
    } catch (error) {
      // The other slot is intact, so a write that found no space can be retried.
      if (!isExhaustion(error)) this.#failure = { error }
      throw error
    } finally {
      this.#busy = false
    }
    this.#sequence++
    this.#next = 1 - this.#next
    this.#value = value
  }

  close(): Promise<void> {
    return this.#file.close()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}

function readSlots(content: Buffer, path: string, floor: SequenceFloor | undefined): readonly Slot[] {
  const slots = [readSlot(content.subarray(0, SLOT_BYTES)), readSlot(content.subarray(SLOT_BYTES))]
  // A blank slot next to a corrupt one is a torn first save, which nothing depends on.
  const isLost = slots.every((slot) => slot === 'bad')
  if (isLost) throw storeErrors.create('STORE_SLOTS_CORRUPT', `both copies in ${path} are corrupt`)
  if ((newestOf(slots)?.sequence ?? Infinity) < (floor?.sequence ?? 0)) {
    throw storeErrors.create('STORE_FILE_OUTDATED', `${path} is older than the other files of the data directory`)
  }
  return slots
}

function newestOf(slots: readonly Slot[]): { sequence: number; value: Buffer; at: number } | undefined {
  let newest: { sequence: number; value: Buffer; at: number } | undefined
  for (const [at, slot] of slots.entries()) {
    if (typeof slot === 'object' && slot.sequence > (newest?.sequence ?? 0)) newest = { ...slot, at }
  }
  return newest
}

function readSlot(slot: Buffer): Slot {
  if (slot.equals(BLANK)) return 'blank'
  const length = slot.readUInt32BE(8)
  if (slot.readUInt32BE(0) !== MAGIC || length > SLOT_VALUE_BYTES_MAX) return 'bad'
  if (crc32(slot.subarray(8, HEADER_BYTES + length)) !== slot.readUInt32BE(4)) return 'bad'
  return { sequence: readInt64(slot, 16), value: Buffer.from(slot.subarray(HEADER_BYTES, HEADER_BYTES + length)) }
}

/** Deletes a slot file that is corrupt or outdated, for values that a node can do without. Returns whether it did. */
export async function discardDamagedSlots(
  fileSystem: FileSystem,
  path: string,
  floor?: SequenceFloor,
): Promise<boolean> {
  try {
    await SlotFile.peek(fileSystem, path, floor)
    return false
  } catch (error) {
    if (!isDamage(error)) throw error
    await fileSystem.unlink(path)
    return true
  }
}

/** Opens a slot file with a JSON value. Throws like `SlotFile.open` and `parseSlot`. */
export async function openSlots<T>(
  fileSystem: FileSystem,
  path: string,
  guard: Guard<T>,
  floor?: SequenceFloor,
): Promise<{ readonly slots: SlotFile; readonly value: T | undefined }> {
  const slots = await SlotFile.open(fileSystem, path, floor)
  try {
    return { slots, value: slots.value && parseSlot(slots.value, guard, path) }
  } catch (error) {
    await slots.close()
    throw error
  }
}

/** Throws `STORE_NEWER_FORMAT` unless `guard` accepts the value. */
export function parseSlot<T>(bytes: Buffer, guard: Guard<T>, path: string): T {
  const value: unknown = JSON.parse(bytes.toString())
  if (!guard(value)) throw storeErrors.create('STORE_NEWER_FORMAT', `${path} has an unsupported format`)
  return value
}
