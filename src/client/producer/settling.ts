/** Between callbacks and promises. */
import type { Clock } from '../../lib/clock.ts'
import { toError } from '../../lib/errors.ts'
import { abortedError, clientErrors } from '../core/errors.ts'

export type Done<Result> = (error: Error | undefined, result: Result | undefined) => void

/** Ends a promise by what a callback was told. */
export function settle<Result>(
  resolve: (result: Result) => void,
  reject: (error: Error) => void,
  error: Error | undefined,
  result: Result | undefined,
): void {
  if (result === undefined) reject(error ?? clientErrors.create('CLIENT_PROTOCOL', 'no result'))
  else resolve(result)
}

/**
 * Tells `done` how that ends which `begin` begins, and gives it up by what `begin` returns when the signal fires. It may end
 * before `begin` returns: a signal that lives as long as its program must keep nothing of it.
 */
export function unlessAborted<Result>(
  signal: AbortSignal,
  done: Done<Result>,
  begin: (ended: Done<Result>) => (error: Error) => void,
): void {
  if (signal.aborted) return done(abortedError(signal), undefined)
  let giveUp: (error: Error) => void = nothing
  const onAbort = (): void => giveUp(abortedError(signal))
  signal.addEventListener('abort', onAbort, { once: true })
  giveUp = begin((error, result) => {
    signal.removeEventListener('abort', onAbort)
    done(error, result)
  })
}

/** Resolves when the signal fires. */
export function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve()
    else signal.addEventListener('abort', () => resolve(), { once: true })
  })
}

/**
 * Calls what may be a program's own callback. What that throws is thrown as if nobody had called it: the same answer may end
 * other sends, whose callbacks would never be called.
 */
export function tell<Result>(
  done: (error: Error | undefined, result: Result) => void,
  error: Error | undefined,
  result: Result,
): void {
  try {
    done(error, result)
  } catch (thrown) {
    queueMicrotask(() => {
      throw thrown
    })
  }
}

/** Tells `done` why nothing is sent; returns what a send returns to give it up. */
export function refused(why: unknown, done: Done<never>): (error: Error) => void {
  tell(done, toError(why), undefined)
  return nothing
}

/**
 * Tells `done` at the end of the turn that there is no room: whoever tries again at once, until there is, would keep the answers
 * that make room from being read.
 */
export function refusedLater(clock: Pick<Clock, 'endOfTurn'>, overload: Error, done: Done<never>): undefined {
  clock.endOfTurn(() => tell(done, overload, undefined))
}

export function nothing(): void {}
