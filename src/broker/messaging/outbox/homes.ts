/**
 * Decides where a message belongs that the broker itself writes: a due timer or delay level, a committed transaction or
 * a retry.
 */
import type { RecordDraft } from '../../../message/record.ts'
import { isRetryTopic, isSendForbidden } from '../../../message/topic-name.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { toReadableQueue } from '../../foundation/metadata/topics.ts'
import { enclosed } from './envelope.ts'
import { popOriginOf } from '../../../message/pop-retries.ts'

export class MessageHomes {
  /**
   * Set by a feature that closes topics (`ReplicatedTable.refusesRecords`). If the message's topic is closed, it
   * returns a timer message that holds the message until the topic opens.
   */
  holdOf: (message: RecordDraft) => RecordDraft | undefined = () => undefined
  /**
   * Set by a feature that keeps the messages of a key in one group. It returns the other group that has the key of the
   * message, or this group's own name if that must first be found out. The message then waits in the group's outbox to
   * itself.
   */
  homeOfKey: (message: RecordDraft) => string | undefined = () => undefined
  readonly #deps: Foundation

  constructor(deps: Foundation) {
    this.#deps = deps
  }

  /**
   * The record to store for `message`: the message itself, or an envelope for the group that must store it. Undefined
   * if its topic has been deleted. The caller must propose the result with a command, and without an `await` in
   * between. Sealing a queue changes its home and then proposes a command. After an `await`, the record could follow
   * that seal in the log and land in a queue that has moved.
   */
  place(message: RecordDraft): RecordDraft | undefined {
    if (isSendForbidden(message.topic)) return message
    const held = this.holdOf(message)
    if (held !== undefined) return held
    const home = this.homeOf(message)
    return home === undefined ? toReadableQueue(this.#deps.topics, message) : this.handTo(home, message)
  }

  /**
   * The record that hands `message` to the group `target`, exactly once and after those that were proposed before it.
   */
  handTo(target: string, message: RecordDraft): RecordDraft {
    return enclosed(message, target, this.#deps.leadership.term)
  }

  /** The other group that must store `message`, if any. */
  homeOf(message: RecordDraft): string | undefined {
    const { topic, queueId } = message
    if (!isRetryTopic(topic)) return this.#deps.queueLocations.homeOf(topic, queueId) ?? this.homeOfKey(message)
    const popped = popOriginOf(message)?.topic
    return popped === undefined ? undefined : this.homeOfRetries(popped)
  }

  /**
   * The other group that must store the POP retries of `topic`: consumers pop them only where the topic has a queue.
   */
  homeOfRetries(topic: string): string | undefined {
    const { queueLocations, topics } = this.#deps
    const succession = queueLocations.activeSuccession
    const successor = succession?.covers(topic) === true ? succession.successorOf(topic) : undefined
    if (successor !== undefined) return successor
    const queues = topics.get(topic)?.readQueueNums ?? 0
    for (let queueId = 1; queueId < queues; queueId++) {
      if (queueLocations.homeOf(topic, queueId) === undefined) return undefined
    }
    return queueLocations.homeOf(topic, 0)
  }
}
