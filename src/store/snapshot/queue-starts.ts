/**
 * The minimum queueOffset of each queue at the log start, saved before retention deletes segments. If the checkpoint is
 * unusable and the queues are rebuilt, only this file keeps a queue with no remaining messages from reusing
 * queueOffsets.
 *
 * The format is that of a snapshot without tables (`snapshot-format.ts`).
 */
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { storeErrors } from '../common/errors.ts'
import type { FileSystem } from '../fs/file-system.ts'
import { LOG_ORIGIN } from '../common/log-position.ts'
import type { LogSource } from '../consumequeue/log-source.ts'
import { encodeSnapshot, readSnapshot, stageSnapshot, type QueueStart } from './snapshot-format.ts'

export interface QueueStarts {
  readonly logStart: number
  readonly queues: readonly QueueStart[]
}

const NAME = 'queue-starts'

/**
 * Replaces the file durably. `queues` is read synchronously. Rejects with `STORE_SNAPSHOT_CORRUPT` if the disk corrupts
 * the new file twice in a row.
 */
export async function saveQueueStarts(
  fileSystem: FileSystem,
  directory: string,
  logStart: number,
  queues: Iterable<QueueStart>,
): Promise<void> {
  const start = { position: LOG_ORIGIN, logStart, tablesIndex: 0 }
  const starts = [...queues]
  const save = () => stageSnapshot(fileSystem, `${directory}/${NAME}`, encodeSnapshot(start, starts, []))
  try {
    await save()
  } catch (error) {
    if (errorCode(error) !== 'STORE_SNAPSHOT_CORRUPT') throw error
    await save()
  }
}

interface QueueStartsDeps {
  readonly fileSystem: FileSystem
  readonly directory: string
  readonly log: Pick<LogSource, 'startOffset' | 'startIndex'>
  readonly logger: Log
}

/** Whether segments after `logStart` were deleted. A restored log lacks only its first entry, which has no messages. */
export const isBehindLog = (logStart: number, log: QueueStartsDeps['log']): boolean =>
  logStart < log.startOffset && log.startIndex > 1

/**
 * Reads the file. If it is corrupt, missing or outdated, it is replaced with `checkpointed`, the same information
 * from a valid checkpoint. Returns undefined if neither exists.
 */
export async function restoreQueueStarts(
  { fileSystem, directory, log, logger }: QueueStartsDeps,
  checkpointed: QueueStarts | undefined,
): Promise<QueueStarts | undefined> {
  const path = `${directory}/${NAME}`
  try {
    const stored = await loadQueueStarts(fileSystem, path)
    if (!isBehindLog(stored.logStart, log)) return stored
    throw storeErrors.create('STORE_SNAPSHOT_CORRUPT', 'the disk had no space to update the file at a deletion')
  } catch (error) {
    if (errorCode(error) !== 'STORE_SNAPSHOT_CORRUPT') throw error
    // A log that retention has not shortened needs no such file.
    if (log.startOffset === 0 || checkpointed === undefined || checkpointed.logStart < log.startOffset) return undefined
    logger.warn({ path, reason: errorMessage(error) }, 'restoring the queue starts from the checkpoint')
    await saveQueueStarts(fileSystem, directory, checkpointed.logStart, checkpointed.queues)
    return checkpointed
  }
}

/** The error for a shortened log whose queues must be rebuilt without their starts. */
export function queueStartsLost(directory: string): Error {
  return storeErrors.create(
    'STORE_FILE_MISSING',
    `${directory}/checkpoint and ${directory}/${NAME} are both corrupt or missing, so the offsets of empty queues are ` +
      'unknown. If this is the only copy of the data, run raftmq recover --force-single-node -c FILE',
  )
}

async function loadQueueStarts(fileSystem: FileSystem, path: string): Promise<QueueStarts> {
  let logStart = 0
  const queues: QueueStart[] = []
  for await (const part of readSnapshot(fileSystem, path)) {
    if (part.kind === 'start') logStart = part.start.logStart
    if (part.kind === 'queues') queues.push(...part.queues)
  }
  return { logStart, queues }
}
