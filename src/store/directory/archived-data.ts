/**
 * Archives the data of a node whose log has diverged from its group, so that it can resync from scratch. Everything
 * except `lost` and `early` is moved to `former`, which is kept until the next archiving.
 *
 *     anew         marker: created before the node stops, removed once everything has moved
 *     former/      the archived data
 */
import { errorCode } from '../../lib/errors.ts'
import type { FileSystem } from '../fs/file-system.ts'

const MARKER = 'anew'
const FORMER = 'former'
/** Files that stay: the lock, lost messages and their reports, and `lost+found` at the root of a file system. */
const STAYS = /^(?:lock.*|lost|lost\+found|early.*|former|anew)$/

/** Durably marks the directory for archiving at the next start. */
export async function leaveForNew(fileSystem: FileSystem, folders: readonly string[]): Promise<void> {
  for (const folder of folders) await fileSystem.removeFolder(`${folder}/${FORMER}`)
  const [folder = ''] = folders
  await (await fileSystem.open(`${folder}/${MARKER}`, 'create')).close()
  await fileSystem.fsyncFolder(folder)
}

export async function isLeftForNew(fileSystem: FileSystem, folder: string): Promise<boolean> {
  return (await fileSystem.stat(`${folder}/${MARKER}`)) !== undefined
}

/**
 * Archives a marked directory, resuming after a crash. `directories`: the data directory and any separate log
 * directory.
 */
export async function moveFormer(fileSystem: FileSystem, folders: readonly string[]): Promise<void> {
  const [own = ''] = folders
  if (!(await isLeftForNew(fileSystem, own))) return
  for (const folder of folders) {
    // A dangling symlink means that its disk is missing. It must fail here rather than continue on another disk.
    if ((await fileSystem.stat(folder)) === undefined && !(await fileSystem.isLink(folder))) continue
    await fileSystem.mkdir(`${folder}/${FORMER}`)
    for (const name of await fileSystem.readdir(folder)) {
      if (STAYS.test(name)) continue
      const path = `${folder}/${name}`
      // Leave a symlink to a separate log disk in place.
      if (folders.includes(path) && (await fileSystem.isLink(path))) continue
      await fileSystem.rename(path, `${folder}/${FORMER}/${name}`).catch((error: unknown) => {
        // A mount point cannot be renamed. Its contents are archived inside it, as the next entry of `directories`.
        if (errorCode(error) !== 'EBUSY' || !folders.includes(path)) throw error
      })
    }
    await fileSystem.fsyncFolder(`${folder}/${FORMER}`)
    await fileSystem.fsyncFolder(folder)
  }
  await fileSystem.unlink(`${own}/${MARKER}`)
  await fileSystem.fsyncFolder(own)
}
