/** Opens a database that can be rebuilt from the log. A corrupt one is moved to `<directory>.damaged` and recreated. */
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
      if (reason !== undefined) log.warn({ folder, reason }, 'LevelDB dropped corrupt changes; some rows may be stale')
      return database
    } catch (error) {
      if (!saysDamaged(error)) throw error
      const aside = `${folder}.damaged`
      log.warn({ folder, aside, reason: reasonOf(error) }, 'moved a corrupt database aside; rebuilding it from the log')
      await fileSystem.removeFolder(aside)
      await fileSystem.rename(folder, aside)
      return open(folder)
    }
  }
}

/** LevelDB skips corrupt records of its write-ahead log on open, and reports that only in the `LOG` file. */
async function leftOut(fileSystem: FileSystem, folder: string): Promise<string | undefined> {
  const said = await readFile(fileSystem, `${folder}/LOG`)
  return /dropping \d+ bytes.*/.exec(said?.toString() ?? '')?.[0]
}

function saysDamaged(error: unknown): boolean {
  if (errorCode(error) === 'LEVEL_CORRUPTION') return true
  return error instanceof Error && error.cause !== undefined && saysDamaged(error.cause)
}

/** The innermost error carries LevelDB's actual message. */
function reasonOf(error: unknown): string {
  return error instanceof Error && error.cause !== undefined ? reasonOf(error.cause) : errorMessage(error)
}
