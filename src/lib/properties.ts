/** Java `.properties` texts, and where each key was said, for messages to the person who said it. */
import { escapeKey, escapeValue } from 'properties-file/escape'
import { Properties as ParsedProperties } from 'properties-file/parser'

export interface PropertyEntry {
  readonly key: string
  /** Without the white space around it: Java keeps what stands at the end, and then reads no number from it. */
  readonly value: string
  /** The file, or whatever said it. */
  readonly source: string
  /** Of the file, from 1; 0 for what stands in none. */
  readonly line: number
  /** An earlier line that gave the key a different value. */
  readonly overriddenLine?: number
  readonly hasTrailingSpace?: boolean
}

/** A file's entries in order of appearance, each key once: the last one wins, as in Java. */
export interface Properties {
  /** Where most of them came from, and where a key is missing that is not among them. */
  readonly source: string
  readonly entries: readonly PropertyEntry[]
}

/**
 * Reads `text` by the rules of `java.util.Properties.load`.
 * @throws an `Error` for a malformed `\u` escape.
 */
export function parseProperties(text: string, source: string): Properties {
  const byKey = new Map<string, PropertyEntry>()
  for (const node of new ParsedProperties(text).getProperties()) {
    const value = node.value.trim()
    const earlier = byKey.get(node.key)
    const overriddenLine = earlier?.value === value ? earlier.overriddenLine : earlier?.line
    byKey.delete(node.key)
    byKey.set(node.key, {
      key: node.key,
      value,
      source,
      line: node.startingLineNumber,
      ...(overriddenLine !== undefined && { overriddenLine }),
      ...(node.value !== node.value.trimEnd() && { hasTrailingSpace: true }),
    })
  }
  return { source, entries: [...byKey.values()] }
}

/** Several times a broker's whole configuration. */
const REMOTE_TEXT_LENGTH_MAX = 131_072

/** As `parseProperties`, for a text from the network. @throws an `Error` also for one that is too long. */
export function parseRemoteProperties(text: string, source: string): Properties {
  if (text.length <= REMOTE_TEXT_LENGTH_MAX) return parseProperties(text, source)
  const message = `${source} has ${text.length} characters, more than ${REMOTE_TEXT_LENGTH_MAX}`
  throw Object.assign(new Error(message), { code: 'OPTIONS_INVALID' })
}

/** `values` as a file would say them. */
export function propertiesOf(values: Readonly<Record<string, string | number | boolean>>, source: string): Properties {
  return {
    source,
    entries: Object.entries(values).map(([key, value]) => ({ key, value: String(value), source, line: 0 })),
  }
}

/** `properties` where `value` of the command line wins over what stands under `key`. */
export function override(properties: Properties, key: string, value: string): Properties {
  const others = properties.entries.filter((entry) => entry.key !== key)
  const said = { key, value: value.trim(), source: 'command line', line: 0 }
  return { source: properties.source, entries: [...others, said] }
}

/** `broker.conf:7`, or what else said it. */
export function placeOf({ source, line }: PropertyEntry): string {
  return line === 0 ? source : `${source}:${line}`
}

/** A text that `parseProperties` and Java read as `pairs`, one line each; `comment` leads it. */
export function formatProperties(pairs: Iterable<readonly [key: string, value: string]>, comment = ''): string {
  const head = comment === '' ? [] : comment.split('\n').map((line) => `# ${line}`)
  const lines = [...pairs].map(([key, value]) => `${escapeKey(key)}=${escapeValue(value)}`)
  return `${[...head, ...lines].join('\n')}\n`
}
