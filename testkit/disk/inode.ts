/** One simulated file: its page cache, its content on stable storage, and the unsynced changes between the two. */
import type { Random } from '../../src/lib/prng.ts'

const SECTOR_BYTES = 512

/** A sync in progress. Exactly one of the two functions is called, unless the process ends first. */
export interface Sync {
  /** The changes reach stable storage. */
  readonly settle: () => void
  /** The sync failed. As on Linux, the cache keeps showing the changes, but no later sync will write them. */
  readonly lose: () => void
}

type Change =
  | { readonly kind: 'write'; readonly position: number; readonly bytes: Buffer; isDurable: boolean }
  | { readonly kind: 'truncate'; readonly length: number }

export class Inode {
  #cache = new GrowableBuffer()
  #stable = new GrowableBuffer()
  /** Oldest first. */
  #pending: Change[] = []
  #badSectors = new Set<number>()
  /** Failed syncs so far. As on Linux, each open file is told of them once, by its next sync to end. */
  syncErrors = 0

  get size(): number {
    return this.#cache.length
  }

  /** A view of the page cache. */
  get bytes(): Buffer {
    return this.#cache.bytes
  }

  /** Returns the number of bytes read. */
  read(target: Uint8Array, position: number): number {
    const found = this.bytes.subarray(position, position + target.length)
    target.set(found)
    return found.length
  }

  /** Writes to the cache. The result syncs only this write, like `O_DSYNC`. */
  write(position: number, bytes: Buffer): Sync {
    const change: Change = { kind: 'write', position, bytes, isDurable: false }
    if (bytes.length > 0) this.#change(change)
    for (const sector of this.badSectorsIn(position, bytes.length)) this.#badSectors.delete(sector)
    return {
      lose: () => this.#forget([change]),
      settle: () => {
        change.isDurable = true
        // A durable write stays pending behind older changes, so that a power loss applies them in order.
        for (let [first] = this.#pending; first?.kind === 'write' && first.isDurable; [first] = this.#pending) {
          apply(this.#stable, first)
          this.#pending.shift()
        }
      },
    }
  }

  truncate(length: number): void {
    this.#change({ kind: 'truncate', length })
  }

  /** Starts a sync of the changes made so far. Later changes are not covered. */
  sync(): Sync {
    const changes = [...this.#pending]
    return {
      // What a durable write has stored is not lost.
      lose: () => this.#forget(changes.filter((change) => change.kind !== 'write' || !change.isDurable)),
      settle: () => {
        // A later sync that has overtaken this one has stored newer contents, and a failed one has lost them.
        const pending = new Set(this.#pending)
        for (const change of changes) if (pending.has(change)) apply(this.#stable, change)
        this.#forget(changes)
      },
    }
  }

  /**
   * Each unsynced sector and truncation survives independently with probability `keep`. A sector is written from the
   * cache, so one that has an unsynced write also has the earlier ones.
   */
  powerLoss(random: Random, keep: number): void {
    const parts = this.#pending.flatMap(bySector)
    const survives = parts.map((part) => (part.kind === 'write' && part.isDurable) || random.next() < keep)
    const written = new Set<number>()
    for (const [at, part] of [...parts.entries()].toReversed()) {
      if (part.kind === 'truncate') written.clear()
      else if (part.isDurable) continue
      else if (survives[at] === true) written.add(Math.floor(part.position / SECTOR_BYTES))
      else survives[at] = written.has(Math.floor(part.position / SECTOR_BYTES))
    }
    for (const [at, part] of parts.entries()) if (survives[at] === true) apply(this.#stable, part)
    this.#pending = []
    this.#cache = this.#stable.copy()
  }

  /** Corrupts a range in the cache and on stable storage, like a misdirected write. */
  overwrite(position: number, bytes: Uint8Array): void {
    for (const content of [this.#cache, this.#stable]) {
      if (position + bytes.length <= content.length) content.write(position, bytes)
    }
  }

  /** Flips a bit in the cache and on stable storage. */
  flip(position: number, bit: number): void {
    for (const { bytes } of [this.#cache, this.#stable]) {
      if (position < bytes.length) bytes[position] = (bytes[position] ?? 0) ^ (1 << bit)
    }
  }

  /** Makes the sector that holds `position` unreadable until it is written again. */
  markBadSector(position: number): void {
    this.#badSectors.add(Math.floor(position / SECTOR_BYTES))
  }

  badSectorsIn(position: number, length: number): readonly number[] {
    return [...this.#badSectors].filter(
      (sector) => sector * SECTOR_BYTES < position + length && (sector + 1) * SECTOR_BYTES > position,
    )
  }

  copy(): Inode {
    const other = new Inode()
    other.#cache = this.#cache.copy()
    other.#stable = this.#stable.copy()
    other.#pending = this.#pending.map((change) => ({ ...change }))
    other.#badSectors = new Set(this.#badSectors)
    return other
  }

  #change(change: Change): void {
    apply(this.#cache, change)
    this.#pending.push(change)
  }

  #forget(changes: readonly Change[]): void {
    const forgotten = new Set(changes)
    this.#pending = this.#pending.filter((change) => !forgotten.has(change))
  }
}

function apply(content: GrowableBuffer, change: Change): void {
  if (change.kind === 'truncate') content.truncate(change.length)
  else content.write(change.position, change.bytes)
}

function bySector(change: Change): readonly Change[] {
  if (change.kind === 'truncate') return [change]
  const { position, bytes } = change
  const parts: Change[] = []
  for (let from = 0; from < bytes.length;) {
    const until = Math.min(bytes.length, from + SECTOR_BYTES - ((position + from) % SECTOR_BYTES))
    parts.push({ ...change, position: position + from, bytes: bytes.subarray(from, until) })
    from = until
  }
  return parts
}

/** Bytes past `length` are always zero, so holes read as zeros. */
class GrowableBuffer {
  #buffer = Buffer.alloc(0)
  length = 0

  get bytes(): Buffer {
    return this.#buffer.subarray(0, this.length)
  }

  write(position: number, bytes: Uint8Array): void {
    const end = position + bytes.length
    if (end > this.#buffer.length) {
      const grown = Buffer.alloc(Math.max(end, this.#buffer.length * 2, 4096))
      grown.set(this.bytes)
      this.#buffer = grown
    }
    this.length = Math.max(this.length, end)
    this.#buffer.set(bytes, position)
  }

  truncate(length: number): void {
    if (length < this.length) this.#buffer.fill(0, length, this.length)
    else this.write(length, Buffer.alloc(0))
    this.length = length
  }

  copy(): GrowableBuffer {
    const other = new GrowableBuffer()
    other.#buffer = Buffer.from(this.bytes)
    other.length = this.length
    return other
  }
}
