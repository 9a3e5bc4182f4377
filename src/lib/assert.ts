/**
 * Assertions detect programming errors and are always enabled: a broken invariant stops the node before it corrupts
 * data. Input from the network, disk or users is validated instead and rejected with an error (`errors.ts`).
 */

export class AssertionError extends Error {
  override readonly name = 'AssertionError'
  readonly code = 'RMQ_ASSERTION'
}

/**
 * Throws `AssertionError` unless `condition` holds. Each `%` in `message` is replaced by the next of `values`, so that
 * the message is formatted only on failure.
 */
export function assert(condition: boolean, message: string, ...values: readonly unknown[]): asserts condition {
  if (!condition) throw new AssertionError(interpolate(message, values))
}

function interpolate(message: string, values: readonly unknown[]): string {
  let at = 0
  return message.replaceAll('%', () => String(values[at++]))
}

/** Marks a branch that an exhaustive union makes impossible. */
export function unreachable(value: never): never {
  throw new AssertionError(`unreachable: ${JSON.stringify(value)}`)
}

/** Asserts that `value` is neither undefined nor null, and returns it. */
export function present<T>(value: T | undefined | null, description: string): T {
  if (value === undefined || value === null) throw new AssertionError(`missing: ${description}`)
  return value
}
