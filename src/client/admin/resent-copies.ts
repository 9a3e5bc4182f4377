/**
 * Finds the copies that a resend has stored. Letters that are sent together carry the mark of the first of them, and
 * the progress moves past them in one step. After an interruption the next resend therefore starts at that same letter,
 * and can tell which of them were stored.
 */
import { mapInChunks } from '../../lib/chunks.ts'
import { errorCode } from '../../lib/errors.ts'
import { popRetryTopics } from '../../message/pop-retries.ts'
import { retryTopic } from '../../message/topic-name.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import type { TopicRoute } from '../core/topic-route.ts'
import type { AdminConnection } from './base/connection.ts'
import { queryIndex } from './messages/index-search.ts'

export const RESEND_MARK = 'RAFTMQ_RESEND'

/** The store time tells the letter from one at the same position of a queue that was deleted. */
export const markOf = ({ brokerName, queueId, queueOffset, storeTimestampMs }: ReceivedMessage): string =>
  `${brokerName}/${queueId}/${queueOffset}/${storeTimestampMs}`

export interface Letter {
  readonly message: ReceivedMessage
  readonly topic: string
}

export class ResentCopies {
  readonly #connection: AdminConnection
  /** Undefined if the copies go to the original topics. */
  readonly #group: string | undefined

  constructor(connection: AdminConnection, group: string | undefined) {
    this.#connection = connection
    this.#group = group
  }

  /** The letters that have a copy with this mark. A search that the broker refuses finds nothing. */
  async among<One extends Letter>(letters: readonly One[], mark: string): Promise<One[]> {
    const routes = new Map<string, Promise<TopicRoute | undefined>>()
    const isIn = async (topic: string, { messageId }: ReceivedMessage): Promise<boolean> => {
      const route = await routes.getOrInsertComputed(topic, () => this.#connection.route(topic))
      const copies =
        route === undefined ? [] : await queryIndex(this.#connection, route, { topic }, messageId, 'unique')
      return copies.some((copy) => copy.property(RESEND_MARK) === mark)
    }
    const found = await mapInChunks(letters, async ({ message, topic }) => {
      const searches = this.#destinationsOf(topic).map((name) => isIn(name, message).catch(falseIfRefused))
      return (await Promise.all(searches)).includes(true)
    })
    return letters.filter((_letter, at) => found[at])
  }

  #destinationsOf(topic: string): readonly string[] {
    const group = this.#group
    return group === undefined ? [topic] : [retryTopic(group), ...popRetryTopics(topic, group)]
  }
}

function falseIfRefused(error: unknown): false {
  // The name of a topic can be invalid, because a producer chooses it.
  if (errorCode(error) === 'CLIENT_REJECTED' || errorCode(error) === 'CLIENT_MESSAGE_ILLEGAL') return false
  throw error
}
