/**
 * Opens a database that can be rebuilt from the log. A corrupt one that cannot be repaired is moved to
 * `<directory>.damaged` and recreated.
 */
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { Database, OpenDatabase } from './database.ts'
import { type FileSystem, readFile } from '../fs/file-system.ts'

export interface RecoverableDatabaseDeps {
  readonly open: OpenDatabase
  /**
   * Tried before a rebuild, for a database that the log cannot fully rebuild after retention. `open` must verify every
   * row.
   */
  readonly repair?: ((directory: string) => Promise<void>) | undefined
  readonly fileSystem: FileSystem
  readonly log: Pick<Log, 'warn'>
}

export function recoverableDatabase({ open, repair, fileSystem, log }: RecoverableDatabaseDeps): OpenDatabase {
  const openRepaired = async (directory: string, error: unknown): Promise<Database> => {
    if (repair === undefined || !isCorruptionError(error)) throw error
    await repair(directory)
    const database = await open(directory)
    log.warn({ directory, reason: reasonOf(error) }, 'repaired a corrupt database')
    return database
  }
  return async (directory) => {
    try {
      const database = await open(directory).catch((error: unknown) => openRepaired(directory, error))
      const reason = await droppedRecords(fileSystem, directory)
      if (reason !== undefined) {
        log.warn({ directory, reason }, 'LevelDB dropped corrupt changes; some rows may be stale')
      }
      return database
    } catch (error) {
      if (!isCorruptionError(error)) throw error
      const movedTo = `${directory}.damaged`
      log.warn(
        { directory, movedTo, reason: reasonOf(error) },
        'moved a corrupt database aside; rebuilding it from the log',
      )
      await fileSystem.removeDirectory(movedTo)
      await fileSystem.rename(directory, movedTo)
      return open(directory)
    }
  }
}

/** LevelDB skips corrupt records of its write-ahead log on open, and reports that only in the `LOG` file. */
async function droppedRecords(fileSystem: FileSystem, directory: string): Promise<string | undefined> {
  const infoLog = await readFile(fileSystem, `${directory}/LOG`)
  return /dropping \d+ bytes.*/.exec(infoLog?.toString() ?? '')?.[0]
}

function isCorruptionError(error: unknown): boolean {
  if (errorCode(error) === 'LEVEL_CORRUPTION') return true
  return error instanceof Error && error.cause !== undefined && isCorruptionError(error.cause)
}

/** The innermost error carries LevelDB's actual message. */
function reasonOf(error: unknown): string {
  return error instanceof Error && error.cause !== undefined ? reasonOf(error.cause) : errorMessage(error)
}
