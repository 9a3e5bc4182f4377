/**
 * Generates uniquely identifiable messages and records their outcomes for the history checker. The body format is
 *
 *     <run>/<producer>/<sequence>/ followed by padding up to the requested size
 */
import { type MessageQueue, queueKey } from '../../client/core/message-queue.ts'
import type { OutgoingMessage } from '../../client/producer/outgoing-message.ts'
import type { SendResult } from '../../client/producer/send-request.ts'
import { mayBeStored } from '../../client/core/errors.ts'
import type { ReceivedMessage } from '../../client/core/received-message.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import { FOREIGN, type HistoryEvent, type MessageId, type Position } from '../history/events.ts'

export interface WorkloadDeps {
  readonly clock: Clock
  /** Distinguishes this run's messages from earlier ones in the same topic. */
  readonly run: string
  readonly topic: string
  readonly bodyBytes: number
  readonly history: { append(event: HistoryEvent): void }
  /** Pins a sequential producer to one queue, so that its order can be checked. */
  queueOf?(producer: number): MessageQueue | undefined
}

export class Workload {
  readonly #deps: WorkloadDeps

  constructor(deps: WorkloadDeps) {
    this.#deps = deps
  }

  /** Creates a message and records it as sent. Used as `SendLoad`'s `message`. */
  message(producer: number, sequence: number): OutgoingMessage {
    const { run, topic, bodyBytes, history, clock } = this.#deps
    history.append({ type: 'sent', atMs: clock.monotonicMs(), producer, sequence })
    const body = workloadBody(run, { producer, sequence }, bodyBytes)
    const message = { topic, body, keys: `${run}-${producer}-${sequence}` }
    const queue = this.#deps.queueOf?.(producer)
    return queue === undefined ? message : { ...message, queue }
  }

  /** Records the outcome of a send. Used as `SendLoad`'s `onOutcome`. */
  outcome(producer: number, sequence: number, error: Error | undefined, result: SendResult | undefined): void {
    const { clock, history } = this.#deps
    const common = { atMs: clock.monotonicMs(), producer, sequence }
    if (result === undefined) {
      const code = errorCode(error) ?? 'UNKNOWN'
      history.append({ type: mayBeStored(error) ? 'indeterminate' : 'failed', code, ...common })
      return
    }
    const { status, queueOffset, mayBeDuplicate } = result
    // The broker stored the message but promised neither its flush nor its replication.
    if (status !== 'SEND_OK') return history.append({ type: 'indeterminate', code: status, ...common })
    history.append({
      type: 'acknowledged',
      queue: queueKey(result.queue),
      queueOffset,
      mayBeDuplicate,
      ...common,
    })
  }

  isOwn({ body }: ReceivedMessage): boolean {
    return parseWorkloadBody(this.#deps.run, body) !== undefined
  }

  /** Records that `reader` found a message in the store. A partial reader need not find every message. */
  received(reader: string, message: ReceivedMessage, options?: { readonly isPartial: true }): void {
    const { run, clock, history } = this.#deps
    const id = parseWorkloadBody(run, message.body) ?? FOREIGN
    history.append({ type: 'received', atMs: clock.monotonicMs(), reader, ...positionOf(message), ...id, ...options })
  }

  /** Records a delivery to a live consumer of `group`. Returns false for a message from another run. */
  delivered(group: string, message: ReceivedMessage): boolean {
    const { run, clock, history } = this.#deps
    const id = parseWorkloadBody(run, message.body)
    const delivery = { atMs: clock.monotonicMs(), group, ...positionOf(message) }
    history.append(id === undefined ? { type: 'passed', ...delivery } : { type: 'delivered', ...delivery, ...id })
    return id !== undefined
  }
}

function positionOf({ storedTopic, brokerName, queueId, queueOffset }: ReceivedMessage): Position {
  return { queue: queueKey({ topic: storedTopic, brokerName, queueId }), queueOffset }
}

export const messageKey = ({ producer, sequence }: MessageId): string => `${producer}/${sequence}`

export function workloadBody(run: string, { producer, sequence }: MessageId, bytes: number): Buffer {
  const name = `${run}/${producer}/${sequence}/`
  const body = Buffer.alloc(Math.max(bytes, name.length), 0x2e)
  body.write(name)
  return body
}

/** Returns undefined for a body from another run or in another format. */
export function parseWorkloadBody(run: string, body: Buffer): MessageId | undefined {
  const text = body.toString('latin1', 0, run.length + 40)
  if (!text.startsWith(`${run}/`)) return undefined
  const match = /^(\d+)\/(\d+)\//.exec(text.slice(run.length + 1))
  const producer = Number(match?.[1])
  const sequence = Number(match?.[2])
  return Number.isSafeInteger(producer) && Number.isSafeInteger(sequence) ? { producer, sequence } : undefined
}
