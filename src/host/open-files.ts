import { readFileSync } from 'node:fs'

/** How many files and connections this process may have open; undefined where there is no limit, or the system tells it otherwise. */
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
