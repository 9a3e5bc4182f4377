/**
 * Requests that waited while this node stood still: it was stopped, its machine was suspended, or one turn took that long.
 * Many of their clients have given up since, and have done at another node what they asked here: a send would be stored
 * twice, and a topic that was deleted and made anew would be deleted once more.
 * So those requests are held until all is read that waits in the sockets, and with it which clients have gone and whether
 * another node leads. Then those are handled for which somebody still waits.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import { sendPartsBornMs } from '../../message/send-parts.ts'
import { RaftmqCode, RequestCode, ResponseCode } from '../../remoting/codes.ts'
import type { Call, Reply } from '../../remoting/route.ts'

export interface StaleRequestFilterDeps {
  readonly clock: Clock
  readonly leadership: { readonly isReady: boolean }
  readonly enter: (call: Call) => void
}

const BEAT_MS = 200
/** No client gives up sooner, and hardly a group elects another leader. */
const STILL_MS = 700
const READ_WITHIN_MS = 200
/** For so long stock producers wait for a send, and nobody waits less for a change of a table. */
const PATIENCE_MS = 3_000

const { UPDATE_CONSUMER_OFFSET } = RequestCode

/** Code → the field in which a client says when it asked, by its own clock. What it may ask again says nothing of it. */
const bornFields: ReadonlyMap<number, string> = new Map([
  [RequestCode.SEND_MESSAGE, 'bornTimestamp'],
  [RequestCode.SEND_MESSAGE_V2, 'g'],
  [RequestCode.SEND_BATCH_MESSAGE, 'g'],
  [RequestCode.SEND_REPLY_MESSAGE, 'bornTimestamp'],
  [RequestCode.SEND_REPLY_MESSAGE_V2, 'g'],
  [RequestCode.POP_MESSAGE, 'bornTime'],
])

/** True however late it comes, and whoever is gone since; what waits for it is looked at as soon as this node goes on. */
const timeless: ReadonlySet<number> = new Set([
  RequestCode.HEART_BEAT,
  RequestCode.END_TRANSACTION,
  RequestCode.ACK_MESSAGE,
  RequestCode.BATCH_ACK_MESSAGE,
  RequestCode.UNREGISTER_CLIENT,
])

/** These say nothing of when they were asked, and done late they undo what was done since. */
const overriding: ReadonlySet<number> = new Set([
  RequestCode.UPDATE_AND_CREATE_TOPIC,
  RequestCode.UPDATE_AND_CREATE_TOPIC_LIST,
  RequestCode.DELETE_TOPIC_IN_BROKER,
  RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP,
  RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST,
  RequestCode.DELETE_SUBSCRIPTIONGROUP,
  RequestCode.UPDATE_AND_GET_GROUP_FORBIDDEN,
  RequestCode.SET_MESSAGE_REQUEST_MODE,
  RequestCode.INVOKE_BROKER_TO_RESET_OFFSET,
  RequestCode.CLONE_GROUP_OFFSET,
  RequestCode.UPDATE_BROKER_CONFIG,
  RequestCode.AUTH_CREATE_USER,
  RequestCode.AUTH_UPDATE_USER,
  RequestCode.AUTH_DELETE_USER,
  RequestCode.AUTH_CREATE_ACL,
  RequestCode.AUTH_UPDATE_ACL,
  RequestCode.AUTH_DELETE_ACL,
])

const tooLate: Reply = {
  code: ResponseCode.SERVICE_NOT_AVAILABLE,
  remark: 'service not available now, not done: this node stood still while the request waited',
}

export class StaleRequestFilter {
  readonly #deps: StaleRequestFilterDeps
  readonly #timer: Timer
  /** When this process was last seen to go on. */
  #beatMs: number
  /** For how long it stood still last. */
  #stoodMs = 0
  /** Undefined: it has not stood still, or all was read since. */
  #waiting: Call[] | undefined

  constructor(deps: StaleRequestFilterDeps) {
    this.#deps = deps
    this.#beatMs = deps.clock.monotonicMs()
    this.#timer = deps.clock.every(BEAT_MS, () => {
      const nowMs = deps.clock.monotonicMs()
      if (nowMs - this.#beatMs > STILL_MS) this.#begin()
      this.#beatMs = nowMs
    })
  }

  /** True: the call enters later, or is refused. */
  takes(call: Call): boolean {
    // Sockets may be read before a timer rings.
    if (this.#waiting === undefined && call.connection.heardMs - this.#beatMs <= STILL_MS) return false
    // Nobody makes one-way requests again, but for those that say how far a consumer is.
    if (timeless.has(call.code) || (call.oneway && call.code !== UPDATE_CONSUMER_OFFSET)) return false
    // It is in memory until then, also where its client waits for no answer.
    call.hold()
    this.#begin().push(call)
    return true
  }

  close(): void {
    this.#timer.cancel()
    this.#end(() => true)
  }

  #begin(): Call[] {
    const { clock } = this.#deps
    const stoodMs = clock.monotonicMs() - this.#beatMs
    if (this.#waiting !== undefined) {
      // Again, before all was read.
      this.#stoodMs = Math.max(this.#stoodMs, stoodMs)
      return this.#waiting
    }
    this.#stoodMs = stoodMs
    clock.after(READ_WITHIN_MS, () =>
      clock.endOfTurn(() => {
        const nowMs = clock.nowMs()
        this.#end((call) => this.#isInVain(call, nowMs))
      }),
    )
    return (this.#waiting = [])
  }

  #end(isRefused: (call: Call) => boolean): void {
    const waiting = this.#waiting ?? []
    this.#waiting = undefined
    for (const call of waiting) {
      if (isRefused(call)) call.respond(tooLate)
      else this.#deps.enter(call)
    }
  }

  #isInVain(call: Call, nowMs: number): boolean {
    // The consumer may have told the next leader more since: it would be moved back.
    if (call.code === UPDATE_CONSUMER_OFFSET) return !this.#deps.leadership.isReady
    if (call.connection.closed) return true
    // Its client may have given up and be there still.
    if (overriding.has(call.code)) return this.#stoodMs > PATIENCE_MS
    const bornMs = bornMsOf(call)
    return bornMs > 0 && nowMs - bornMs - Number(call.fields.get('pollTime') ?? 0) > PATIENCE_MS
  }
}

function bornMsOf({ code, fields, body }: Call): number {
  if (code === RaftmqCode.SEND_TO_MANY_QUEUES) return sendPartsBornMs(body)
  const field = bornFields.get(code)
  return field === undefined ? 0 : Number(fields.get(field))
}
