import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Level } from 'level'
import { defineErrors, errorCode } from '../lib/errors.ts'
import { restrictFilesIn } from '../lib/private-files.ts'
import { makeFolder } from './make-folder.ts'

export const lockErrors = defineErrors({
  FOLDER_IN_USE: { doc: 'Another process works on the same folder.', retriable: true },
})

export interface FolderLock {
  release(): Promise<void>
}

/**
 * Keeps other processes out of `dir` as long as this one lives. LevelDB takes a lock of the operating system on its
 * folder, which goes with the process however it ends: there is no stale lock to clean up.
 * @throws `FOLDER_IN_USE`, or the system's error when the folder cannot be written.
 */
export async function lockFolder(dir: string): Promise<FolderLock> {
  const folder = join(dir, 'lock')
  makeFolder(folder)
  const database = new Level(folder)
  // LevelDB leaves files alone that are not its own.
  const holderFile = join(folder, 'holder')
  try {
    await database.open()
    writeFileSync(holderFile, String(process.pid))
    await restrictFilesIn(folder)
  } catch (error) {
    const cause: unknown = error instanceof Error ? error.cause : undefined
    if (errorCode(cause) !== 'LEVEL_LOCKED') throw cause ?? error
    const pid = existsSync(holderFile) ? readFileSync(holderFile, 'utf8') : ''
    const holder = pid === '' ? 'another process' : `process ${pid}`
    throw lockErrors.create('FOLDER_IN_USE', `${dir} is in use by ${holder}: end that, or choose another folder`)
  }
  return { release: () => database.close() }
}
