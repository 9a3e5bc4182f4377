/** Applies one change to several broker groups, nodes or name servers, which cannot be done atomically. */
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { type ClientError, clientErrors, isClientError } from '../../core/errors.ts'

/**
 * A change that failed on some of its broker groups, nodes or name servers. `code` and `cause` are those of the first
 * failure.
 */
export interface PartialChangeError extends ClientError {
  /** The names or addresses of those that have the change. */
  readonly applied: readonly string[]
  /** The others. The message gives the reasons, and says which of them may have the change nevertheless. */
  readonly failed: readonly string[]
}

/** The name of a broker group, node or name server, and the change to it. */
export type Target<Result> = readonly [name: string, apply: () => Promise<Result>]

const unansweredCodes: ReadonlySet<unknown> = new Set(['CLIENT_TIMEOUT', 'CLIENT_CONNECTION_LOST'])

/**
 * Tries all targets at once, whatever happens to the others, and returns their results in order. `before` names the
 * targets of an earlier step of the same change.
 * @throws A {@link PartialChangeError}; or the original error, if every target failed with the same one.
 */
export async function applyToEach<Result>(
  targets: readonly Target<Result>[],
  before: readonly string[] = [],
): Promise<Result[]> {
  const outcomes = await Promise.all(
    targets.map(async ([name, apply]) => {
      try {
        return { name, result: await apply() }
      } catch (error) {
        return { name, error }
      }
    }),
  )
  const successes = outcomes.flatMap((outcome) => ('error' in outcome ? [] : outcome))
  const failures = outcomes.filter((outcome) => 'error' in outcome)
  const [first] = failures
  if (first === undefined) return successes.map(({ result }) => result)
  const applied = [...before, ...successes.map(({ name }) => name)]
  if (applied.length === 0 && failures.every(({ error }) => errorMessage(error) === errorMessage(first.error))) {
    throw first.error
  }
  const reasons = failures.map(({ name, error }) => `${name} (${reasonOf(error)})`).join(', ')
  const message =
    applied.length === 0
      ? `the change failed on ${reasons}`
      : `the change was applied to ${applied.join(', ')}, but failed on ${reasons}; repeat it to complete it`
  const error = isClientError(first.error)
    ? clientErrors.create(first.error.code, message, first.error.cause)
    : clientErrors.create('CLIENT_OUTCOME_UNKNOWN', message, first.error)
  throw Object.assign(error, { applied, failed: failures.map(({ name }) => name) }) satisfies PartialChangeError
}

function reasonOf(error: unknown): string {
  const isUnanswered = [error, error instanceof Error && error.cause].some((one) => unansweredCodes.has(errorCode(one)))
  return `${errorMessage(error)}${isUnanswered ? '; it may have been applied there' : ''}`
}

/** Adds `progress` to the error that ended a series of steps, unless none of them was completed. */
export function withProgress(error: unknown, steps: number, progress: string): unknown {
  if (steps === 0 || !isClientError(error)) return error
  return clientErrors.create(error.code, `${errorMessage(error)}; ${progress} before the failure`, error.cause)
}
