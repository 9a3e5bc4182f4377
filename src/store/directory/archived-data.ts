/**
 * A node whose data its group has gone on without begins anew, and keeps them: all but `lost` and `early` moves to `former`, until the
 * next time.
 *
 *     anew         the folder is to begin anew: made when the node ends, taken away when everything has moved
 *     former/      what was here before
 */
import { errorCode } from '../../lib/errors.ts'
import type { FileSystem } from '../fs/file-system.ts'

const MARKER = 'anew'
const FORMER = 'former'
/** Who works on the folder stays, what is to be sent again and told, and what is the system's where the folder is the root of a disk. */
const STAYS = /^(?:lock.*|lost|lost\+found|early.*|former|anew)$/

/** Durable when it resolves: the next start begins anew. */
export async function leaveForNew(fileSystem: FileSystem, folders: readonly string[]): Promise<void> {
  for (const folder of folders) await fileSystem.removeFolder(`${folder}/${FORMER}`)
  const [folder = ''] = folders
  await (await fileSystem.open(`${folder}/${MARKER}`, 'create')).close()
  await fileSystem.fsyncFolder(folder)
}

export async function isLeftForNew(fileSystem: FileSystem, folder: string): Promise<boolean> {
  return (await fileSystem.stat(`${folder}/${MARKER}`)) !== undefined
}

/** `folders`: the data folder, and that of the log where it lies elsewhere. A crash in between is gone on from. */
export async function moveFormer(fileSystem: FileSystem, folders: readonly string[]): Promise<void> {
  const [own = ''] = folders
  if (!(await isLeftForNew(fileSystem, own))) return
  for (const folder of folders) {
    // Where a link leads nowhere its disk is missing: nothing begins on another one.
    if ((await fileSystem.stat(folder)) === undefined && !(await fileSystem.isLink(folder))) continue
    await fileSystem.mkdir(`${folder}/${FORMER}`)
    for (const name of await fileSystem.readdir(folder)) {
      if (STAYS.test(name)) continue
      const path = `${folder}/${name}`
      // It leads to a disk of its own, and would take it along.
      if (folders.includes(path) && (await fileSystem.isLink(path))) continue
      await fileSystem.rename(path, `${folder}/${FORMER}/${name}`).catch((error: unknown) => {
        // A disk of its own is mounted there: what it holds moves within it, as the next of the folders.
        if (errorCode(error) !== 'EBUSY' || !folders.includes(path)) throw error
      })
    }
    await fileSystem.fsyncFolder(`${folder}/${FORMER}`)
    await fileSystem.fsyncFolder(folder)
  }
  await fileSystem.unlink(`${own}/${MARKER}`)
  await fileSystem.fsyncFolder(own)
}
