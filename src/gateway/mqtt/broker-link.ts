/** Calls to the broker group that holds the MQTT state. Every MQTT operation is safe to repeat. */
import { type BrokerApi, callAsync } from '../../broker/foundation/api/broker-api.ts'
import type { RequestContext } from '../../broker/foundation/api/context.ts'
import type { Operation, ResultOf } from '../../broker/foundation/api/operation.ts'
import { brokerError } from '../../broker/foundation/common/errors.ts'
import type { mqttOperations } from '../../broker/extensions/mqtt/operations.ts'
import type { MqttAction, MqttRejection, MqttStart } from '../../broker/extensions/mqtt/shapes.ts'
import type { Clock, Timer } from '../../lib/clock.ts'
import { toError } from '../../lib/errors.ts'

export interface BrokerLink {
  /** Waits out elections and overload while `isWanted`. By default the gateway calls the operation for itself. */
  call<Request, Result>(
    operation: Operation<Request, Result>,
    request: NoInfer<Request>,
    requester?: RequestContext,
    isWanted?: () => boolean,
  ): Promise<Result>
}

/** `own` is the context of the gateway. Its session closes when the gateway does. */
export function brokerLink(broker: () => BrokerApi, own: RequestContext, patienceMs: number): BrokerLink {
  return {
    call(operation, request, requester = own, isWanted = () => true) {
      if (own.session.closed) return Promise.reject(brokerError('BROKER_NOT_LEADER', 'this node is stopping'))
      const patience = { ms: patienceMs, isWanted: () => !own.session.closed && isWanted() }
      return callAsync(broker(), operation, { patience, ...requester }, request)
    },
  }
}

export type UpdateResult = ResultOf<typeof mqttOperations.mqttUpdate>

/** `start` is that of a new subscription, and `end` the end of the queue after it. */
export type OnStored = (rejection: MqttRejection | undefined, start: MqttStart, end: number) => void

interface Step {
  /** Undefined: `done` only waits for the earlier steps. */
  readonly action: MqttAction | undefined
  readonly bytes: number
  readonly done: OnStored | undefined
}

export interface UpdatesListener {
  send(sequence: number, actions: readonly MqttAction[]): Promise<UpdateResult>
  /** `bytes` has decreased. */
  onProgress(): void
  onError(error: Error): void
}

const REQUEST_ACTIONS_MAX = 1_024
const REQUEST_BYTES = 262_144
const STEP_BYTES = 256
/** The batch limit until the broker has reported the connection's quotas. */
const FIRST_BATCH = { messages: 16, bytes: REQUEST_BYTES }
/** How long an acknowledgement waits for another step with which to share a request. */
const ACKNOWLEDGEMENT_DELAY_MS = 20
const NO_START: MqttStart = { from: 0 }

/** The changes of one connection to its session, in order. One request is in flight, and later steps form the next. */
export class Updates {
  /** The memory held by steps that are not complete. */
  bytes = 0
  /** The number of steps that are not complete. */
  count = 0
  readonly #listener: UpdatesListener
  readonly #clock: Clock
  #steps: Step[] = []
  #sequence = 0
  /** Whether a waiting step must be sent now. */
  #isUrgent = false
  #timer: Timer | undefined
  /**
   * Keeps requests small under a quota. A large one would be admitted as a whole, and the next would then be throttled
   * for longer than it can wait.
   */
  #batchLimit: UpdateResult['batchLimit'] = FIRST_BATCH
  #isRunning = false
  #hasFailed = false

  constructor(listener: UpdatesListener, clock: Clock) {
    this.#clock = clock
    this.#listener = listener
  }

  get isIdle(): boolean {
    return !this.#isRunning && this.#steps.length === 0
  }

  /** After a failure, steps are dropped, because the client must not see later ones succeed. */
  get hasFailed(): boolean {
    return this.#hasFailed
  }

  add(action: MqttAction | undefined, bytes: number, done?: OnStored): void {
    if (this.#hasFailed) return
    this.#steps.push({ action, bytes: STEP_BYTES + bytes, done })
    this.bytes += STEP_BYTES + bytes
    this.count++
    if (action?.kind !== 'complete') return this.flush()
    // Nobody waits for an acknowledgement, so it can be delayed. If this node fails first, the message is sent again,
    // as it is when the acknowledgement is lost on the network.
    this.#timer ??= this.#clock.after(ACKNOWLEDGEMENT_DELAY_MS, () => {
      this.#timer = undefined
      this.flush()
    })
  }

  /** Sends the waiting steps as soon as no request is in flight. */
  flush(): void {
    if (this.#steps.length === 0) return
    this.#isUrgent = true
    if (!this.#isRunning) void this.#run()
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    try {
      // Yield first, so that the other packets of the same read join this request.
      await Promise.resolve()
      while (this.#isUrgent) {
        await this.#send()
        this.#listener.onProgress()
      }
    } catch (error) {
      this.#hasFailed = true
      this.#steps = []
      this.bytes = 0
      this.count = 0
      this.#listener.onError(toError(error))
    }
    this.#isRunning = false
    this.#listener.onProgress()
  }

  async #send(): Promise<void> {
    const actions: MqttAction[] = []
    const { messages: publishesMax = Infinity, bytes: bytesMax = Infinity } = this.#batchLimit ?? {}
    let count = 0
    let bytes = 0
    let publishes = 0
    for (const step of this.#steps) {
      if (actions.length === REQUEST_ACTIONS_MAX || bytes >= REQUEST_BYTES) break
      // A subscribe goes into the next request, because it is sure to start after the client's own earlier messages
      // only once those are applied.
      if (step.action?.kind === 'subscribe' && publishes > 0) break
      if (step.action?.kind === 'publish' && ++publishes > 1 && (publishes > publishesMax || bytes >= bytesMax)) break
      if (step.action !== undefined) actions.push(step.action)
      bytes += step.bytes
      count++
    }
    const steps = this.#steps.splice(0, count)
    if (this.#steps.length === 0) {
      this.#isUrgent = false
      this.#timer?.cancel()
      this.#timer = undefined
    }
    const result = actions.length === 0 ? undefined : await this.#listener.send(++this.#sequence, actions)
    if (result !== undefined) this.#batchLimit = result.batchLimit
    const rejections = new Map(result?.rejections)
    this.bytes -= bytes
    this.count -= count
    let at = 0
    let subscription = 0
    for (const { action, done } of steps) {
      const rejection = action === undefined ? undefined : rejections.get(at++)
      const start = action?.kind === 'subscribe' ? result?.starts[subscription++] : undefined
      done?.(rejection, start ?? NO_START, result?.end ?? 0)
    }
  }
}
