/** A message that a handler was given, until it is settled or given back. */
import { clientErrors } from '../core/errors.ts'
import type { Delivery } from '../core/feed.ts'
import type { Context } from './message-context.ts'
import type { Linked } from './roster.ts'

export class RunningDelivery implements Linked<RunningDelivery> {
  readonly delivery: Delivery
  readonly context: Context
  /** Monotonic. */
  readonly startMs: number
  /** The message was taken away from its handler, which may go on for its own pleasure. */
  isAbandoned = false
  isDone = false
  before: RunningDelivery | undefined = undefined
  behind: RunningDelivery | undefined = undefined

  constructor(delivery: Delivery, context: Context, startMs: number) {
    this.delivery = delivery
    this.context = context
    this.startMs = startMs
  }

  /** Fires the handler's signal with `CLIENT_TIMEOUT`. */
  tellOverdue(nowMs: number): void {
    const tookMs = Math.round(nowMs - this.startMs)
    this.context.abort(clientErrors.create('CLIENT_TIMEOUT', `the handler takes too long: ${tookMs} ms so far`))
  }
}
