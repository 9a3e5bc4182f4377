import { mkdirSync, statSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { PRIVATE_DIRECTORY } from '../lib/private-files.ts'

/**
 * Creates a directory and its parents if they do not exist. Creates one level at a time, because Node's recursive mkdir
 * loops forever under a parent that rejects new directories (/proc on Linux).
 */
export function makeFolder(path: string): void {
  const folder = resolve(path)
  const stats = statSync(folder, { throwIfNoEntry: false })
  if (stats?.isDirectory() === true) return
  if (stats === undefined && folder !== dirname(folder)) makeFolder(dirname(folder))
  try {
    mkdirSync(folder, PRIVATE_DIRECTORY)
  } catch (error) {
    // Tolerate concurrent creation, but not a file with the same name.
    if (statSync(folder, { throwIfNoEntry: false })?.isDirectory() !== true) throw error
  }
}
