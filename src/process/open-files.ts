import { readFileSync } from 'node:fs'

/** The soft limit on open file descriptors; undefined if it is unlimited or /proc is unavailable. */
export function openFilesMax(read: () => string = () => readFileSync('/proc/self/limits', 'utf8')): number | undefined {
  let limits: string
  try {
    limits = read()
  } catch {
    return undefined
  }
  const soft = /^Max open files +(\d+)/m.exec(limits)?.[1]
  return soft === undefined ? undefined : Number(soft)
}
