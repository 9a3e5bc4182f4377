/** Reads, validates and updates the `.properties` file of a server. */
import { readFileSync } from 'node:fs'
import type { ServerKeys } from '../domain/server-keys.ts'
import { editProperties } from '../lib/edited-properties.ts'
import { parseProperties, type Properties, type PropertyEntry } from '../lib/properties.ts'
import { nodeTextFiles } from '../namesrv/text-files.ts'

/** Longer keys are never valid and are truncated because error messages quote them. */
const MAX_KEY_LENGTH = 60

/** @throws the file system error, or an error if the file is binary or has no known key. */
export function readPropertiesFile(path: string, keys: ServerKeys): Properties {
  const bytes = readBytes(path)
  if (bytes.includes(0)) throw invalidFile(path, 'it contains a NUL byte, as UTF-16 does: save it as UTF-8')
  // Comments may be in any encoding, and are often in GBK. `meantSettings` refuses a value that is not UTF-8.
  const { source, entries } = parseProperties(bytes.toString(), path)
  if (entries.length > 0 && !entries.some(({ key }) => keys.spelling(key) !== undefined)) {
    const { key = '', line = 0 } = entries.map(truncateKey)[0] ?? {}
    throw invalidFile(path, `it contains no known keys; the first key, on line ${line}, is ${JSON.stringify(key)}`)
  }
  return { source, entries: entries.map(truncateKey) }
}

/** Updates keys in a file and preserves all other lines, including comments. Throws file system errors. */
export function changePropertiesFile(path: string, changes: ReadonlyMap<string, string>): void {
  nodeTextFiles.write(path, editProperties(readFileSync(path), changes))
}

/** Its errors name the file. */
export function readBytes(path: string): Buffer {
  try {
    return readFileSync(path)
  } catch (error) {
    // EISDIR comes from read(), not open(), so the error has no path.
    throw error instanceof Error && !('path' in error) ? Object.assign(error, { path }) : error
  }
}

function truncateKey(entry: PropertyEntry): PropertyEntry {
  return entry.key.length > MAX_KEY_LENGTH ? { ...entry, key: `${entry.key.slice(0, MAX_KEY_LENGTH)}…` } : entry
}

function invalidFile(path: string, reason: string): Error {
  return new Error(`${path} is not a valid configuration file: ${reason}`)
}
