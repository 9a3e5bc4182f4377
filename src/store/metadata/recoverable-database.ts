/**
 * Opens a store of keys whose contents can be made again from the log: one that is damaged is kept under `<folder>.damaged`, and
 * begun anew.
 */
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { OpenDatabase } from './database.ts'
import { type FileSystem, readFile } from '../fs/file-system.ts'

export interface RenewedDatabaseDeps {
  readonly open: OpenDatabase
  readonly fileSystem: FileSystem
  readonly log: Pick<Log, 'warn'>
}

export function renewedDatabase({ open, fileSystem, log }: RenewedDatabaseDeps): OpenDatabase {
  return async (folder) => {
    try {
      const database = await open(folder)
      const reason = await leftOut(fileSystem, folder)
      if (reason !== undefined)
        log.warn({ folder, reason }, 'damaged changes were left out: rows may be as they were before')
      return database
    } catch (error) {
      if (!saysDamaged(error)) throw error
      const aside = `${folder}.damaged`
      log.warn({ folder, aside, reason: reasonOf(error) }, 'a damaged folder is set aside and made again from the log')
      await fileSystem.removeFolder(aside)
      await fileSystem.rename(folder, aside)
      return open(folder)
    }
  }
}

/** Changes that lie damaged in its own log LevelDB passes over as it opens, and says so nowhere but in the file `LOG`. */
async function leftOut(fileSystem: FileSystem, folder: string): Promise<string | undefined> {
  const said = await readFile(fileSystem, `${folder}/LOG`)
  return /dropping \d+ bytes.*/.exec(said?.toString() ?? '')?.[0]
}

function saysDamaged(error: unknown): boolean {
  if (errorCode(error) === 'LEVEL_CORRUPTION') return true
  return error instanceof Error && error.cause !== undefined && saysDamaged(error.cause)
}

/** LevelDB says what is wrong in the innermost error. */
function reasonOf(error: unknown): string {
  return error instanceof Error && error.cause !== undefined ? reasonOf(error.cause) : errorMessage(error)
}
