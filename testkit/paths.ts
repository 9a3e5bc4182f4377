import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** The repository root: the nearest ancestor directory with a package-lock.json. */
export const checkout = checkoutAbove(dirname(fileURLToPath(import.meta.url)))
/** The built package. */
export const distDir = join(checkout, 'dist')
export const javaSources = join(checkout, 'test/interop/java')
const cache = join(checkout, 'node_modules/.cache/raftmq/interop')

/** A Git-ignored directory that persists between runs, for class paths, compiled drivers and npm clients. */
export function cacheDirectory(name: string): string {
  const directory = join(cache, name)
  mkdirSync(directory, { recursive: true })
  return directory
}

/**
 * A directory of the cache that `fill` has completed. It is renamed into place, because another scenario or process may
 * need it at the same time, and an interrupted run must not leave half of it.
 */
export async function filledDirectory(name: string, fill: (directory: string) => Promise<unknown>): Promise<string> {
  const directory = join(cacheDirectory(name), 'complete')
  if (existsSync(directory)) return directory
  const staging = mkdtempSync(`${directory}-`)
  try {
    await fill(staging)
    renameSync(staging, directory)
  } catch (error) {
    rmSync(staging, { recursive: true, force: true })
    if (!existsSync(directory)) throw error
  }
  return directory
}

export function temporaryDirectory(name: string): string {
  return mkdtempSync(join(tmpdir(), `raftmq-${name}-`))
}

function checkoutAbove(directory: string): string {
  if (existsSync(join(directory, 'package-lock.json'))) return directory
  const parent = dirname(directory)
  if (parent === directory) throw new Error('no package-lock.json found above this program: run it from a checkout')
  return checkoutAbove(parent)
}
