/** An in-memory file system for unit tests, with scripted errors, corruption, process kills and power losses. */
import type { Random } from '../../src/lib/prng.ts'
import type { FileSystem, OpenFile, OpenMode } from '../../src/store/fs/file-system.ts'
import { hang, MemoryFileSystem, type Operation as AnyOperation, systemError } from './memory-file-system.ts'
import { isIn, Volume } from './volume.ts'

/** The operations that a test can delay or fail. */
export type Operation = Exclude<AnyOperation, 'create' | 'inspect' | 'startSync'>

/** Operations that change state or make it durable. Each is a crash point for `crashAfter`. */
const CHANGES = new Set<AnyOperation>([
  'create',
  'writev',
  'fdatasync',
  'truncate',
  'rename',
  'unlink',
  'fsyncDirectory',
])

interface Failure {
  readonly operation: Operation
  readonly code: string
  readonly path: RegExp
  times: number
}

export class FaultyFileSystem extends MemoryFileSystem {
  capacityBytes = Infinity
  changeCount = 0
  /** The most files that were open at the same time. */
  maxOpenFiles = 0
  /** Called before each operation, which waits for the returned promise. */
  before: ((operation: Operation, path: string) => Promise<void> | undefined) | undefined
  /** Resolves when an operation reaches the crash point set by `crashAfter`. */
  readonly whenDown: Promise<void>
  readonly #openFiles = new Set<OpenFile>()
  #failures: Failure[] = []
  #crashAt = Infinity
  /** Incremented by each kill, to recognize calls from dead processes. */
  #generation = 0
  #onDown: (() => void) | undefined

  constructor(volume = new Volume()) {
    super(volume)
    this.whenDown = new Promise((resolve) => {
      this.#onDown = resolve
    })
  }

  get isDown(): boolean {
    return this.changeCount >= this.#crashAt
  }

  get openFiles(): number {
    return this.#openFiles.size
  }

  /** Lets `count` more changes complete; all later operations hang. */
  crashAfter(count: number): void {
    this.#crashAt = this.changeCount + count
  }

  /** Fails the next `times` operations of this kind on matching paths. */
  fail(operation: Operation, code: string, { path = /./, times = 1 }: { path?: RegExp; times?: number } = {}): void {
    this.#failures.push({ operation, code, path, times })
  }

  /** Cancels the remaining failures. */
  heal(): void {
    this.#failures = []
  }

  /** Kills the process: its pending operations hang, and its unsynced writes stay in the cache. */
  kill(): void {
    this.#generation++
    this.#crashAt = Infinity
    this.#openFiles.clear()
    this.locks = new Set()
    this.before = undefined
    this.heal()
  }

  /** Kills the process and cuts the power; see `Volume.powerLoss`. */
  crash(random: Random, keep?: number): void {
    this.kill()
    this.volume.powerLoss(random, keep)
  }

  /** A view for one process. After the next kill its calls hang, so abandoned code cannot change the disk. */
  process(): FileSystem {
    return this.#untilKilled(this)
  }

  flip(path: string, position: number, bit: number): void {
    this.inode(path).flip(position, bit)
  }

  /** Reads that touch the sector at `position` fail with `EIO` until it is written again. */
  markBadSector(path: string, position: number): void {
    this.inode(path).markBadSector(position)
  }

  paths(): string[] {
    return [...this.volume.names.keys()].sort()
  }

  /** A copy of the file's content. */
  content(path: string): Buffer {
    return Buffer.from(this.inode(path).bytes)
  }

  /** Durably replaces a file. */
  put(path: string, content: Buffer): void {
    this.volume.setFile(path, content)
  }

  /** Durably removes a file. */
  remove(path: string): void {
    this.volume.setFile(path)
  }

  /** An independent disk in the same state. */
  copy(): FaultyFileSystem {
    return new FaultyFileSystem(this.volume.copy())
  }

  override async open(path: string, mode: OpenMode): Promise<OpenFile> {
    const file = await super.open(path, mode)
    this.#openFiles.add(file)
    this.maxOpenFiles = Math.max(this.maxOpenFiles, this.openFiles)
    const close = (): Promise<void> => file.close().then(() => void this.#openFiles.delete(file))
    return this.#untilKilled({ ...file, close, [Symbol.asyncDispose]: close })
  }

  /** Removing a missing file is neither a crash point nor an operation that can fail. */
  override async unlink(path: string): Promise<void> {
    if (this.volume.names.has(path)) await super.unlink(path)
  }

  /** Removes the files one by one, so that a crash can fall between them. */
  override async removeDirectory(path: string): Promise<void> {
    for (const other of this.paths()) if (isIn(other, path)) await this.unlink(other)
    this.volume.removeDirectory(path)
  }

  protected async enter(operation: AnyOperation, path: string): Promise<void> {
    if (operation === 'inspect' || operation === 'startSync') return
    const generation = this.#generation
    if (operation !== 'create') await this.before?.(operation, path)
    if (this.isDown) this.#onDown?.()
    if (this.isDown || generation !== this.#generation) return hang()
    const failure = this.#failures.find((one) => one.operation === operation && one.times > 0 && one.path.test(path))
    if (failure !== undefined) {
      failure.times--
      throw systemError(failure.code, path)
    }
    if (CHANGES.has(operation)) this.changeCount++
  }

  /** `close` stays usable so that tests can clean up after a killed store. */
  #untilKilled<T extends object>(target: T): T {
    const generation = this.#generation
    return new Proxy(target, {
      get: (_, name) => {
        const member: unknown = Reflect.get(target, name)
        if (typeof member !== 'function') return member
        const isExempt = name === 'close' || name === 'readSync'
        return (...args: unknown[]): unknown =>
          generation === this.#generation || isExempt ? Reflect.apply(member, target, args) : hang()
      },
    })
  }
}
