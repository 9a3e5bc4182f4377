/** Creates the files of an empty log, initially or when a snapshot replaces the log. */
import type { DescriptorPool } from '../fs/descriptor-pool.ts'
import type { FileSystem, OpenFile } from '../fs/file-system.ts'
import { beginSegment } from './log-files.ts'
import type { LogStart, LogStartFile } from './log-start.ts'
import { listSegments, removeSegment } from '../segment/segment-files.ts'
import type { MarkContent } from './sync-mark.ts'

export interface LogSetupDeps {
  readonly fileSystem: FileSystem
  /** The segment directory. */
  readonly folder: string
  readonly descriptors: DescriptorPool
  readonly startFile: LogStartFile
  readonly setMark: (content: MarkContent) => Promise<void>
}

/** Replaces any existing log with an empty one at `start`. Idempotent across crashes. */
export async function beginLog(deps: LogSetupDeps, start: LogStart): Promise<OpenFile> {
  const { fileSystem, folder, descriptors, startFile, setMark } = deps
  await startFile.save({ ...start, resetting: true })
  for (const offset of await listSegments({ fileSystem, folder, startOffset: 0 })) {
    await removeSegment(fileSystem, folder, offset)
    descriptors.forget(offset)
  }
  await fileSystem.fsyncFolder(folder)
  await setMark({
    position: start.position,
    runs: [],
    memberships: start.membership === undefined ? [] : [start.membership],
  })
  const file = await beginSegment(deps, start.position.offset)
  await startFile.save({ ...start, resetting: false })
  return file
}
