import { mkdirSync, statSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { PRIVATE_DIRECTORY } from '../lib/private-files.ts'

/**
 * Creates a directory and its parents if they do not exist. Creates one level at a time, because Node's recursive mkdir
 * loops forever under a parent that rejects new directories (/proc on Linux).
 */
export function makeDirectory(path: string): void {
  const directory = resolve(path)
  const stats = statSync(directory, { throwIfNoEntry: false })
  if (stats?.isDirectory() === true) return
  if (stats === undefined && directory !== dirname(directory)) makeDirectory(dirname(directory))
  try {
    mkdirSync(directory, PRIVATE_DIRECTORY)
  } catch (error) {
    // Tolerate concurrent creation, but not a file with the same name.
    if (statSync(directory, { throwIfNoEntry: false })?.isDirectory() !== true) throw error
  }
}
