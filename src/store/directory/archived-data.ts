/**
 * Archives the data of a node whose log has diverged from its group, so that it can resync from scratch. Everything
 * except `lost` and `early` is moved to `archive`, which is kept until the next archiving.
 *
 *     archive-pending  marker: created before the node stops, removed once everything has moved
 *     archive/         the archived data
 */
import { errorCode } from '../../lib/errors.ts'
import type { FileSystem } from '../fs/file-system.ts'
import { withSlashes } from '../../lib/platform.ts'

const MARKER = 'archive-pending'
const ARCHIVE_NAME = 'archive'
/** Files that stay: the lock, lost messages and their reports, and `lost+found` at the root of a file system. */
const NOT_ARCHIVED = /^(?:lock.*|lost|lost\+found|early.*|archive|archive-pending)$/

/** Durably marks the directory for archiving at the next start. */
export async function markForArchiving(fileSystem: FileSystem, directories: readonly string[]): Promise<void> {
  for (const directory of directories) await fileSystem.removeDirectory(`${directory}/${ARCHIVE_NAME}`)
  const [dataDirectory = ''] = directories
  await (await fileSystem.open(`${dataDirectory}/${MARKER}`, 'create')).close()
  await fileSystem.fsyncDirectory(dataDirectory)
}

export async function isMarkedForArchiving(fileSystem: FileSystem, directory: string): Promise<boolean> {
  return (await fileSystem.stat(`${directory}/${MARKER}`)) !== undefined
}

/**
 * Archives a marked directory, resuming after a crash. `directories`: the data directory and any separate log
 * directory.
 */
export async function archiveIfMarked(fileSystem: FileSystem, directories: readonly string[]): Promise<void> {
  const [dataDirectory = ''] = directories
  if (!(await isMarkedForArchiving(fileSystem, dataDirectory))) return
  for (const directory of directories) {
    // A dangling symlink means that its disk is missing. It must fail here rather than continue on another disk.
    if ((await fileSystem.stat(directory)) === undefined && !(await fileSystem.isLink(directory))) continue
    await fileSystem.mkdir(`${directory}/${ARCHIVE_NAME}`)
    for (const name of await fileSystem.readdir(directory)) {
      if (NOT_ARCHIVED.test(name)) continue
      const path = `${directory}/${name}`
      const isListed = directories.map(withSlashes).includes(withSlashes(path))
      // Leave a symlink to a separate log disk in place.
      if (isListed && (await fileSystem.isLink(path))) continue
      await fileSystem.rename(path, `${directory}/${ARCHIVE_NAME}/${name}`).catch((error: unknown) => {
        // A mount point cannot be renamed. Its contents are archived inside it, as the next entry of `directories`.
        if (errorCode(error) !== 'EBUSY' || !isListed) throw error
      })
    }
    await fileSystem.fsyncDirectory(`${directory}/${ARCHIVE_NAME}`)
    await fileSystem.fsyncDirectory(directory)
  }
  await fileSystem.unlink(`${dataDirectory}/${MARKER}`)
  await fileSystem.fsyncDirectory(dataDirectory)
}
