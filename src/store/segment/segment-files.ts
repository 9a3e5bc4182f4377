/** Lists and deletes segment files. */
import type { FileSystem } from '../fs/file-system.ts'
import { segmentName, segmentOffset } from './segment.ts'

/** The segment offsets in ascending order. Deletes segments below the log start, left by an interrupted retention. */
export async function listSegments(deps: {
  readonly fileSystem: FileSystem
  readonly folder: string
  readonly startOffset: number
}): Promise<number[]> {
  const { fileSystem, folder, startOffset } = deps
  const offsets: number[] = []
  for (const name of await fileSystem.readdir(folder)) {
    const offset = segmentOffset(name)
    if (offset !== undefined) offsets.push(offset)
  }
  offsets.sort((a, b) => a - b)
  const kept = offsets.filter((offset) => offset >= startOffset)
  for (const offset of offsets) {
    if (offset < startOffset) await removeSegment(fileSystem, folder, offset)
  }
  if (kept.length < offsets.length) await fileSystem.fsyncFolder(folder)
  return kept
}

export async function removeSegment(fileSystem: FileSystem, folder: string, offset: number): Promise<void> {
  const path = `${folder}/${segmentName(offset)}`
  await fileSystem.unlink(`${path}.index`)
  await fileSystem.unlink(path)
}
