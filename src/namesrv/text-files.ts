/** The two small files of a name server, read and written whole. Only this file of the room touches the disk. */
import {
  closeSync,
  fchmodSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readFileSync,
  realpathSync,
  renameSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { dirname } from 'node:path'
import { errorCode } from '../lib/errors.ts'
import { PRIVATE_DIRECTORY, PRIVATE_FILE } from '../lib/private-files.ts'

export interface TextFiles {
  /** Undefined when there is no such file. */
  read(path: string): string | undefined
  /**
   * Replaces the file, or the one that a link of this name stands for: after a crash it holds the old text or the new one, whole. Who
   * may read it may as before: there may be passwords in it. Throws what the disk says.
   */
  write(path: string, text: string): void
}

/** Synchronous: the files are small, changes are rare, and an answer may only leave when they are on disk. */
export const nodeTextFiles: TextFiles = {
  read(path) {
    try {
      return readFileSync(path, 'utf8')
    } catch (error) {
      if (errorCode(error) === 'ENOENT') return undefined
      throw error
    }
  },
  write(path, text) {
    const { mode } = statSync(path, { throwIfNoEntry: false }) ?? {}
    const file = mode === undefined ? path : realpathSync(path)
    const folder = dirname(file)
    const temporary = `${file}.tmp`
    mkdirSync(folder, { recursive: true, mode: PRIVATE_DIRECTORY })
    syncedWrite(temporary, text, mode ?? PRIVATE_FILE)
    renameSync(temporary, file)
    syncFolder(folder)
  },
}

function syncedWrite(path: string, text: string, mode: number): void {
  const file = openSync(path, 'w', mode)
  try {
    // What the process masks is taken from a mode that it asks for; and the file may be there, from before a crash.
    fchmodSync(file, mode)
    // Not `writeSync`: a disk that fills up may take a part and say so, and half a file would replace a whole one.
    writeFileSync(file, text)
    fsyncSync(file)
  } finally {
    closeSync(file)
  }
}

/** Makes the rename durable. Windows cannot open folders, and needs no such call. */
function syncFolder(path: string): void {
  let folder: number
  try {
    folder = openSync(path, 'r')
  } catch {
    return
  }
  try {
    fsyncSync(folder)
  } catch (error) {
    if (errorCode(error) !== 'EPERM' && errorCode(error) !== 'EISDIR') throw error
  } finally {
    closeSync(folder)
  }
}
