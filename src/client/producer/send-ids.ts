/**
 * Gives each send an id that the broker group uses to recognize its retries (`message/send-id.ts`). A send keeps its id
 * only once its outcome is unknown. Until then every attempt gets a new one, so that the parts of a request are
 * numbered consecutively.
 */
import { newProducerId, SendSequence } from '../../message/send-id.ts'
import type { ResolvedProducerOptions } from './producer-options.ts'
import type { GroupIds, Send } from './send.ts'

export class SendIds {
  readonly #options: Pick<ResolvedProducerOptions, 'idempotent' | 'random' | 'clock'>
  readonly #byGroup = new Map<string, GroupIds>()

  constructor(options: Pick<ResolvedProducerOptions, 'idempotent' | 'random' | 'clock'>) {
    this.#options = options
  }

  /**
   * Assigns a sequence number to a send that is about to be written, unless it kept the number of an earlier attempt.
   */
  assign(send: Send): void {
    if (!this.#options.idempotent || send.ids !== undefined || send.queue === undefined) return
    const { brokerName } = send.queue
    const ids = this.#byGroup.getOrInsertComputed(brokerName, () => {
      const { random, clock } = this.#options
      return { sequences: new SendSequence(newProducerId(random, clock.nowMs())), isRecognized: true }
    })
    send.ids = ids
    send.sequence = ids.sequences.begin()
  }
}

export const sendIdOf = ({ ids, sequence }: Send): string | undefined => ids?.sequences.idOf(sequence)

/** No further attempt will use the send's current id. */
export function releaseId(send: Send): void {
  send.ids?.sequences.end(send.sequence)
  send.ids = undefined
}

/** Whether `next` can follow `previous` in a multi-queue request, which carries only the id of its first part. */
export function canFollow(previous: Send, next: Send): boolean {
  if (previous.ids !== next.ids || previous.queue?.brokerName !== next.queue?.brokerName) return false
  return next.ids === undefined || next.sequence === previous.sequence + 1
}
