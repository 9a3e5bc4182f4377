import { distance } from 'fastest-levenshtein'

/**
 * The allowed keys of an options object. Unknown keys are rejected, because a typo such as `sendTimeout` for
 * `sendTimeoutMs` would silently select the default.
 */
export type KnownKeys = ReadonlySet<string>

/** Lists the keys of `Shape`. The compiler rejects a table with missing or extra keys. */
export function knownKeys<Shape>(table: Readonly<Record<keyof Shape, true>>): KnownKeys {
  return new Set(Object.keys(table))
}

/** Returns an error message unless `value` is an object with only known keys. `owner` names the API in the message. */
export function shapeError(input: unknown, owner: string, known: KnownKeys): string | undefined {
  if (typeof input !== 'object' || input === null) return `${owner} takes an object, not ${String(input)}`
  // An AbortSignal has no own enumerable keys and would be silently ignored.
  if (known.has('signal') && 'aborted' in input) return `${owner} takes { signal }, and not the signal alone`
  const unknown = Object.keys(input).find((key) => !known.has(key))
  return unknown === undefined ? undefined : unknownKeyMessage(unknown, owner, known)
}

/** The error message for an unknown key, with a suggestion if a known key is similar. */
export function unknownKeyMessage(key: string, owner: string, known: KnownKeys): string {
  const suggestion = nearestName(key, known)
  return `${owner} has no ${key}${suggestion === undefined ? '' : `; did you mean ${suggestion}?`}`
}

const SUBSTRING_LENGTH_MIN = 3
const NAME_LENGTH_MAX = 64

/**
 * The closest name that contains `input`, is contained in it, or is within an edit distance of a third of its length.
 */
export function nearestName(input: string, names: Iterable<string>): string | undefined {
  if (input.length > NAME_LENGTH_MAX) return undefined
  const lowered = input.toLowerCase()
  let nearest: string | undefined
  let minDistance = Number.POSITIVE_INFINITY
  for (const name of names) {
    const candidate = name.toLowerCase()
    const edits = distance(lowered, candidate)
    const isSubstring =
      Math.min(lowered.length, candidate.length) >= SUBSTRING_LENGTH_MIN &&
      (lowered.includes(candidate) || candidate.includes(lowered))
    if ((isSubstring || edits <= Math.max(1, Math.floor(lowered.length / 3))) && edits < minDistance) {
      nearest = name
      minDistance = edits
    }
  }
  return nearest
}
