import type { MessageQueue } from '../core/message-queue.ts'
import type { SendDone, SendRequest } from './send-request.ts'
import type { BackOff, Verdict } from './send-retry.ts'

/** The state of one in-flight send. */
export class Send {
  readonly request: SendRequest
  readonly startMs: number
  readonly deadlineMs: number
  readonly order: number
  done: SendDone | undefined
  queue: MessageQueue | undefined = undefined
  address = ''
  attempts = 0
  counted = 0
  hadUnknownOutcome = false
  /** Created on the first retry. */
  backOff: BackOff | undefined = undefined
  /** The last attempt's error, reported if the send fails. */
  lastError: Error | undefined = undefined
  lastVerdict: Verdict | undefined = undefined

  constructor(request: SendRequest, at: { startMs: number; deadlineMs: number; order: number }, done: SendDone) {
    this.request = request
    this.startMs = at.startMs
    this.deadlineMs = at.deadlineMs
    this.order = at.order
    this.done = done
  }
}

/** An opaque handle for cancelling a send. */
export type SendHandle = Pick<Send, 'startMs'>
