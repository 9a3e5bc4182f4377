import { readProcFile } from '../lib/platform.ts'

/** The soft limit on open file descriptors; undefined if it is unlimited or /proc is unavailable. */
export function openFilesMax(read = readProcFile): number | undefined {
  const soft = /^Max open files +(\d+)/m.exec(read('self/limits') ?? '')?.[1]
  return soft === undefined ? undefined : Number(soft)
}
