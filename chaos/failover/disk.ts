/** The data disk of a node. It is an ordinary directory unless it is mounted. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, statfsSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { checkout } from '../../testkit/paths.ts'
import { shell } from './hosts.ts'

const SIZE = '16g'
const MODES = { nothing: '-', flushes: 'f', everything: 'a' } as const

export class Disk {
  readonly path: string
  /** The environment of a process that `hang` affects. */
  readonly env: { readonly LD_PRELOAD: string; readonly DISK_PATH: string; readonly DISK_CONTROL: string }

  constructor(path: string) {
    this.path = path
    this.env = { LD_PRELOAD: join(dirname(path), 'hanging-disk.so'), DISK_PATH: path, DISK_CONTROL: `${path}.control` }
  }

  /**
   * Allows faults. The disk is then a tmpfs, which can fill up and which other users of the machine cannot slow down.
   */
  mount(): void {
    const library = this.env.LD_PRELOAD
    const source = join(checkout, 'testkit/hanging-disk.c')
    if (!existsSync(library)) execFileSync('cc', ['-shared', '-fPIC', '-o', library, source, '-ldl'])
    mkdirSync(this.path)
    execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${SIZE}`, 'tmpfs', this.path])
    writeFileSync(this.env.DISK_CONTROL, MODES.nothing)
  }

  hang(what: keyof typeof MODES): void {
    // The file is mapped, so it must not be truncated.
    writeFileSync(this.env.DISK_CONTROL, MODES[what], { flag: 'r+' })
  }

  /** Shrinks the disk first, which saves memory. */
  async fill(): Promise<void> {
    const { blocks, bfree, bsize } = statfsSync(this.path)
    const sizeBytes = (blocks - bfree) * bsize + 16 * 2 ** 20
    await shell(`cd '${this.path}'; mount -o remount,size=${sizeBytes} "$PWD"; cat /dev/zero > filler || true`)
  }

  async free(): Promise<void> {
    await shell(`cd '${this.path}'; mount -o remount,size=${SIZE} "$PWD"; rm filler`)
  }
}
