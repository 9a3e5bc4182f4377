/**
 * The minimum queueOffset of each queue at the log start, saved before retention deletes segments. If the checkpoint is
 * unusable and the queues are rebuilt, only this file keeps a queue with no remaining messages from reusing
 * queueOffsets.
 *
 * The format is that of a snapshot without tables (`snapshot-format.ts`).
 */
import { storeErrors } from '../common/errors.ts'
import type { FileSystem } from '../fs/file-system.ts'
import { LOG_ORIGIN } from '../common/log-position.ts'
import type { LogSource } from '../consumequeue/log-source.ts'
import { encodeSnapshot, readSnapshot, stageSnapshot, type QueueStart } from './snapshot-format.ts'

interface QueueStarts {
  readonly logStart: number
  readonly queues: readonly QueueStart[]
}

const NAME = 'queue-starts'

/** Replaces the file durably. `queues` is read synchronously. */
export async function saveQueueStarts(
  fileSystem: FileSystem,
  directory: string,
  logStart: number,
  queues: Iterable<QueueStart>,
): Promise<void> {
  const start = { position: LOG_ORIGIN, logStart, tablesIndex: 0 }
  await stageSnapshot(fileSystem, `${directory}/${NAME}`, encodeSnapshot(start, [...queues], []))
}

/**
 * Returns undefined if the log is complete and needs no such file. Throws `STORE_FILE_MISSING` if it is needed but
 * missing.
 */
export async function queueStartsOf(deps: {
  readonly fileSystem: FileSystem
  readonly directory: string
  readonly log: Pick<LogSource, 'startOffset'>
}): Promise<QueueStarts | undefined> {
  const starts = await loadQueueStarts(deps.fileSystem, deps.directory)
  if (starts === undefined && deps.log.startOffset > 0) {
    throw storeErrors.create(
      'STORE_FILE_MISSING',
      `${deps.directory} has neither a usable checkpoint nor a queue-starts file`,
    )
  }
  return starts
}

/** Returns undefined if the file is missing. Throws `STORE_SNAPSHOT_CORRUPT` if it is unreadable. */
async function loadQueueStarts(fileSystem: FileSystem, directory: string): Promise<QueueStarts | undefined> {
  if ((await fileSystem.stat(`${directory}/${NAME}`)) === undefined) return undefined
  let logStart = 0
  const queues: QueueStart[] = []
  for await (const part of readSnapshot(fileSystem, `${directory}/${NAME}`)) {
    if (part.kind === 'start') logStart = part.start.logStart
    if (part.kind === 'queues') queues.push(...part.queues)
  }
  return { logStart, queues }
}
