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
export function shapeFault(given: unknown, owner: string, known: KnownKeys): string | undefined {
  if (typeof given !== 'object' || given === null) return `${owner} takes an object, not ${String(given)}`
  // An AbortSignal has no own enumerable keys and would be silently ignored.
  if (known.has('signal') && 'aborted' in given) return `${owner} takes { signal }, and not the signal alone`
  const unknown = Object.keys(given).find((key) => !known.has(key))
  return unknown === undefined ? undefined : unknownKeyFault(unknown, owner, known)
}

/** The error message for an unknown key, with a suggestion if a known key is similar. */
export function unknownKeyFault(key: string, owner: string, known: KnownKeys): string {
  const meant = nearestName(key, known)
  return `${owner} has no ${key}${meant === undefined ? '' : `; did you mean ${meant}?`}`
}

const SHORTEST_PART = 3
const LONGEST_NAME = 64

/**
 * The closest name that contains `input`, is contained in it, or is within an edit distance of a third of its length.
 */
export function nearestName(given: string, names: Iterable<string>): string | undefined {
  if (given.length > LONGEST_NAME) return undefined
  const wanted = given.toLowerCase()
  let nearest: string | undefined
  let least = Number.POSITIVE_INFINITY
  for (const name of names) {
    const candidate = name.toLowerCase()
    const edits = distance(wanted, candidate)
    const isPart =
      Math.min(wanted.length, candidate.length) >= SHORTEST_PART &&
      (wanted.includes(candidate) || candidate.includes(wanted))
    if ((isPart || edits <= Math.max(1, Math.floor(wanted.length / 3))) && edits < least) {
      nearest = name
      least = edits
    }
  }
  return nearest
}
