/** The one rule that decides what an error in background work means. */
import { errorCode, isOperationalError, RaftmqError } from '../../../lib/errors.ts'

/**
 * - `invariant`: a failed assertion. The node's state cannot be trusted, so the node stops.
 * - `bug`: an error without a code, such as a `TypeError`. The stored message or row that caused it is on every replica, so stopping
 *   would stop each new leader in turn. The task is reported as failing at once, and is retried.
 * - `fault`: a coded error that is not expected to pass by itself, such as `EIO`. It is logged at once.
 * - `transient`: a retriable error, as during an election or an overload. It is reported only if it persists.
 * - `shutdown`: the node is closing. It is ignored.
 */
export type FailureKind = 'invariant' | 'bug' | 'fault' | 'transient' | 'shutdown'

export function failureKind(error: unknown): FailureKind {
  const code = errorCode(error)
  if (code === 'RMQ_ASSERTION') return 'invariant'
  if (!isOperationalError(error)) return 'bug'
  if (code === 'RAFT_STOPPED' || code === 'STORE_CLOSED' || code === 'REMOTING_CLIENT_CLOSED') return 'shutdown'
  return error instanceof RaftmqError && error.retriable ? 'transient' : 'fault'
}

/** For a step that may fail without failing its task. Rethrows the errors that the task must see regardless. */
export function rethrowBug(error: unknown): void {
  const kind = failureKind(error)
  if (kind === 'invariant' || kind === 'bug') throw error
}
