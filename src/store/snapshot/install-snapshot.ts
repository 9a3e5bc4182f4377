import type { FileSystem } from '../fs/file-system.ts'
import { saveQueueStarts } from './queue-starts.ts'
import { readSnapshot, type QueueStart, type SnapshotHeader } from './snapshot-format.ts'
import type { TableRow, TableStore } from '../metadata/table-store.ts'

/**
 * Replaces all derived state with a staged snapshot (`stageSnapshot`): the tables are loaded from it, and queues and
 * indexes are rebuilt from the log. Idempotent across crashes. The caller deletes the staged file once the log start
 * has moved.
 */
export async function installSnapshot(deps: {
  readonly fileSystem: FileSystem
  /** The staged file. */
  readonly path: string
  /** The message store's directory. */
  readonly directory: string
  readonly tables: TableStore
}): Promise<SnapshotHeader> {
  const { fileSystem, path, directory, tables } = deps
  let start: SnapshotHeader | undefined
  const queues: QueueStart[] = []
  for await (const part of readSnapshot(fileSystem, path)) {
    if (part.kind === 'start') start = part.start
    if (part.kind === 'queues') queues.push(...part.queues)
  }
  // Unreachable: `readSnapshot` yields a header or throws.
  if (start === undefined) throw new RangeError('the snapshot has no header')
  await tables.replace(start.tablesIndex, rowsOf(fileSystem, path))
  await fileSystem.mkdir(directory)
  await fileSystem.unlink(`${directory}/checkpoint`)
  await fileSystem.fsyncDirectory(directory)
  await fileSystem.removeDirectory(`${directory}/pages`)
  await fileSystem.removeDirectory(`${directory}/keys`)
  await saveQueueStarts(fileSystem, directory, start.logStart, queues)
  return start
}

async function* rowsOf(fileSystem: FileSystem, path: string): AsyncGenerator<TableRow> {
  for await (const part of readSnapshot(fileSystem, path)) {
    if (part.kind !== 'rows') continue
    for (const [key, value] of part.rows) yield [part.table, key, value]
  }
}
