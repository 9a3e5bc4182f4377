/**
 * A `FileSystem` wrapper that holds unsynced writes in memory until `fdatasync`, so that `kill -9` loses them like a
 * power loss. The process itself reads its own writes.
 *
 * Name changes take effect at once and writes are never torn; the simulator covers those cases.
 */
import type { Log } from '../../lib/log.ts'
import type { FileSystem, DirectoryLock, OpenFile, OpenMode } from '../../store/index.ts'
import { switchedFile } from './faulty-disk.ts'

type Change =
  | { readonly kind: 'write'; readonly position: number; readonly bytes: Buffer }
  | { readonly kind: 'truncate'; readonly length: number }

/** The unsynced changes to one file, oldest first. */
interface Overlay {
  held: Change[]
  syncing: Promise<void>
}

export class WriteBackDisk implements FileSystem {
  readonly #disk: FileSystem
  readonly #overlays = new Map<string, Overlay>()
  #isHolding: boolean

  /** Unless `isHolding`, writes go straight to `disk` until `hold` is called. */
  constructor(disk: FileSystem, isHolding = true) {
    this.#disk = disk
    this.#isHolding = isHolding
  }

  /** Also applies to the files that are already open. */
  hold(): void {
    this.#isHolding = true
  }

  lock(path: string): Promise<DirectoryLock> {
    return this.#disk.lock(path)
  }

  async open(path: string, mode: OpenMode): Promise<OpenFile> {
    const file = await this.#disk.open(path, mode)
    const holding = this.#wrap(file, path)
    return switchedFile(() => (this.#isHolding ? holding : file))
  }

  mkdir(path: string): Promise<void> {
    return this.#disk.mkdir(path)
  }

  readSync(path: string, target: Uint8Array, position: number): number {
    const got = this.#disk.readSync(path, target, position)
    return applyOverlay(this.#overlays.get(path)?.held ?? [], target, position, got)
  }

  readdir(path: string): Promise<string[]> {
    return this.#disk.readdir(path)
  }

  async stat(path: string): Promise<{ readonly size: number; readonly isDirectory: boolean } | undefined> {
    const found = await this.#disk.stat(path)
    if (found === undefined || found.isDirectory) return found
    return { ...found, size: sizeWith(this.#overlays.get(path)?.held ?? [], found.size) }
  }

  async rename(from: string, to: string): Promise<void> {
    await this.#disk.rename(from, to)
    const overlay = this.#overlays.get(from)
    this.#overlays.delete(from)
    this.#overlays.delete(to)
    if (overlay !== undefined) this.#overlays.set(to, overlay)
  }

  async unlink(path: string, mayShrink?: () => boolean): Promise<void> {
    await this.#disk.unlink(path, mayShrink)
    this.#overlays.delete(path)
  }

  async removeDirectory(path: string): Promise<void> {
    await this.#disk.removeDirectory(path)
    for (const file of this.#overlays.keys()) if (file.startsWith(`${path}/`)) this.#overlays.delete(file)
  }

  fsyncDirectory(path: string): Promise<void> {
    return this.#disk.fsyncDirectory(path)
  }

  isLink(path: string): Promise<boolean> {
    return this.#disk.isLink(path)
  }

  restrict(path: string, log: Log): Promise<void> {
    return this.#disk.restrict(path, log)
  }

  space(path: string): Promise<{ readonly totalBytes: number; readonly freeBytes: number }> {
    return this.#disk.space(path)
  }

  #wrap(file: OpenFile, path: string): OpenFile {
    const overlay = (): Overlay =>
      this.#overlays.getOrInsertComputed(path, () => ({ held: [], syncing: Promise.resolve() }))
    return {
      pread: async (target, position) => {
        const got = await file.pread(target, position)
        return applyOverlay(overlay().held, target, position, got)
      },
      writev: (buffers, position) => {
        // The caller may reuse its buffers once this resolves.
        overlay().held.push({ kind: 'write', position, bytes: Buffer.concat(buffers) })
        return Promise.resolve()
      },
      writevDurable: async (buffers, position) => {
        const { held } = overlay()
        // Older unsynced changes must not hide this write.
        if (held.length > 0) held.push({ kind: 'write', position, bytes: Buffer.concat(buffers) })
        await file.writevDurable(buffers, position)
      },
      fdatasync: () => {
        const on = overlay()
        on.syncing = on.syncing.then(() => flush(on, file))
        return on.syncing
      },
      truncate: (length) => {
        overlay().held.push({ kind: 'truncate', length })
        return Promise.resolve()
      },
      size: async () => sizeWith(overlay().held, await file.size()),
      close: () => file.close(),
      [Symbol.asyncDispose]: () => file.close(),
    }
  }
}

async function flush(overlay: Overlay, file: OpenFile): Promise<void> {
  const flushing = [...overlay.held]
  for (const held of flushing) {
    if (held.kind === 'truncate') await file.truncate(held.length)
    else await file.writev([held.bytes], held.position)
  }
  await file.fdatasync()
  overlay.held = overlay.held.slice(flushing.length)
}

/** Applies unsynced changes to the `got` bytes read at `position` and returns the resulting length. */
function applyOverlay(all: readonly Change[], target: Uint8Array, position: number, got: number): number {
  let end = got
  for (const held of all) {
    if (held.kind === 'truncate') {
      const truncateAt = Math.min(target.length, Math.max(0, held.length - position))
      if (truncateAt > end) target.fill(0, end, truncateAt)
      end = truncateAt
      continue
    }
    const from = Math.max(held.position, position)
    const to = Math.min(held.position + held.bytes.length, position + target.length)
    if (from >= to) continue
    // A hole before a write beyond the end of the file reads as zeros.
    if (from - position > end) target.fill(0, end, from - position)
    target.set(held.bytes.subarray(from - held.position, to - held.position), from - position)
    end = Math.max(end, to - position)
  }
  return end
}

function sizeWith(all: readonly Change[], size: number): number {
  let end = size
  for (const held of all) {
    end = held.kind === 'truncate' ? held.length : Math.max(end, held.position + held.bytes.length)
  }
  return end
}
