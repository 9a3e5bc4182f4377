/**
 * The state of a simulated disk, which outlives the processes that use it. It implements the crash model documented on
 * the store's `FileSystem` interface: file content is durable after a file sync, and names after a directory sync.
 */
import type { Random } from '../../src/lib/prng.ts'
import { Inode } from './inode.ts'

export type NameChange =
  | { readonly kind: 'create'; readonly path: string; readonly inode: Inode }
  | { readonly kind: 'unlink'; readonly path: string }
  | { readonly kind: 'rename' | 'moveDirectory'; readonly from: string; readonly to: string }

const SURVIVAL_RATES = [0, 0.5, 1] as const

export class Volume {
  /** Directories are durable as soon as they are created. */
  readonly directories = new Set<string>([''])
  /** Whether a power loss during a rename can leave the file under both names. */
  tearsRenames = false
  /** Whether an overwrite needs free space like an append, as on Btrfs and ZFS. */
  isCopyOnWrite = false
  #names = new Map<string, Inode>()
  #stableNames = new Map<string, Inode>()
  #pendingNames: NameChange[] = []

  /** The files that a process sees, by path. */
  get names(): ReadonlyMap<string, Inode> {
    return this.#names
  }

  get usedBytes(): number {
    let used = 0
    for (const { size } of this.#names.values()) used += size
    return used
  }

  change(change: NameChange): void {
    applyName(this.#names, change)
    this.#pendingNames.push(change)
  }

  /** The old directory stays, so that its files are found again if a power loss undoes the move. */
  moveDirectory(from: string, to: string): void {
    for (const directory of Array.from(this.directories)) {
      if (isIn(directory, from)) this.directories.add(to + directory.slice(from.length))
    }
    this.change({ kind: 'moveDirectory', from, to })
  }

  /** Removes a directory tree whose files have been unlinked. */
  removeDirectory(path: string): void {
    for (const directory of this.directories) if (isIn(directory, path)) this.directories.delete(directory)
  }

  /** Makes the name changes in one directory durable. */
  syncNames(directory: string): void {
    const isHere = (change: NameChange): boolean => directoryOf('to' in change ? change.to : change.path) === directory
    for (const change of this.#pendingNames) if (isHere(change)) applyName(this.#stableNames, change)
    this.#pendingNames = this.#pendingNames.filter((change) => !isHere(change))
  }

  /** Durably replaces a file or, without `content`, removes it. For test setup. */
  setFile(path: string, content?: Buffer): void {
    const inode = new Inode()
    if (content !== undefined) inode.write(0, Buffer.from(content)).settle()
    const change: NameChange = content === undefined ? { kind: 'unlink', path } : { kind: 'create', path, inode }
    for (const names of [this.#names, this.#stableNames]) applyName(names, change)
  }

  /**
   * Every unsynced sector, truncation and name change survives independently.
   * @param keep the probability of survival; by default 0, 0.5 or 1 is drawn for each file and once for all names.
   */
  powerLoss(random: Random, keep?: number): void {
    const survivalRate = (): number => keep ?? SURVIVAL_RATES[random.integer(0, 2)] ?? 0
    for (const inode of this.#inodes()) inode.powerLoss(random, survivalRate())
    const rate = survivalRate()
    for (const change of this.#pendingNames) {
      if (random.next() >= rate) continue
      const isTorn = this.tearsRenames && change.kind === 'rename' && random.next() < 0.5
      const inode = isTorn ? this.#stableNames.get(change.from) : undefined
      applyName(this.#stableNames, isTorn && inode !== undefined ? { kind: 'create', path: change.to, inode } : change)
    }
    this.#pendingNames = []
    this.#names = new Map(this.#stableNames)
  }

  /** An independent volume in the same state, including unsynced changes. */
  copy(): Volume {
    const copies = new Map([...this.#inodes()].map((inode) => [inode, inode.copy()]))
    const copyOf = (inode: Inode): Inode => copies.get(inode) ?? inode
    const other = new Volume()
    for (const [path, inode] of this.#names) other.#names.set(path, copyOf(inode))
    for (const [path, inode] of this.#stableNames) other.#stableNames.set(path, copyOf(inode))
    other.#pendingNames = this.#pendingNames.map((change) =>
      change.kind === 'create' ? { ...change, inode: copyOf(change.inode) } : change,
    )
    for (const directory of this.directories) other.directories.add(directory)
    other.tearsRenames = this.tearsRenames
    other.isCopyOnWrite = this.isCopyOnWrite
    return other
  }

  #inodes(): ReadonlySet<Inode> {
    const created = this.#pendingNames.flatMap((change) => (change.kind === 'create' ? [change.inode] : []))
    return new Set([...this.#names.values(), ...this.#stableNames.values(), ...created])
  }
}

export const directoryOf = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf('/')))

export const isIn = (path: string, directory: string): boolean => path === directory || path.startsWith(`${directory}/`)

function applyName(names: Map<string, Inode>, change: NameChange): void {
  if (change.kind === 'create') return void names.set(change.path, change.inode)
  if (change.kind === 'unlink') return void names.delete(change.path)
  // Nothing matches if a power loss dropped the change that created the source.
  for (const [path, inode] of [...names].filter(([name]) => isIn(name, change.from))) {
    names.delete(path)
    names.set(change.to + path.slice(change.from.length), inode)
  }
}
