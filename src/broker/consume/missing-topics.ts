/**
 * Consumers that pull from a topic that is not there: they remember their offsets in a deleted one, and would pass over the
 * first messages of the next one of that name. They go on pulling every few seconds, for as long as they run. By that each
 * leader knows whom to send to the start, whoever led when the topic was deleted, and also if all nodes were started anew
 * since.
 */
import { forgetOldest } from '../../lib/evict-oldest.ts'
import { topicFault } from '../../message/topic-name.ts'
import { TOPIC_QUEUES_MAX } from '../metadata/topics.ts'
import type { PullResets } from './pull-resets.ts'

/** What a pull says of its consumer. */
interface PlaceInMind {
  readonly topic: string
  readonly group: string
  readonly queueId: number
  readonly queueOffset: number
}

/** Of one connection; the oldest are forgotten first. */
const PLACES_MAX = 1_000

export class MissingTopics {
  readonly #resets: Pick<PullResets, 'gone'>
  /** Where members are, by the connection that they ask over: those of a broadcast have places of their own. */
  readonly #places = new WeakMap<object, Map<string, number>>()

  constructor(resets: Pick<PullResets, 'gone'>) {
    this.#resets = resets
  }

  /** The leader was asked for messages of a topic that is not there. */
  asked(pull: PlaceInMind, connection: object): void {
    const { topic, group, queueId, queueOffset } = pull
    if (queueOffset <= 0 || queueId < 0 || queueId >= TOPIC_QUEUES_MAX || topicFault(topic) !== undefined) return
    this.#resets.gone(topic, group, queueId)
    const places = this.#places.get(connection) ?? new Map<string, number>()
    this.#places.set(connection, places.set(keyOf(pull), queueOffset))
    forgetOldest(places, PLACES_MAX)
  }

  /**
   * Where the pull is to go instead, now that there is such a topic again; undefined when it may stay. Said once, as an answer is lost
   * with its connection alone: members of a broadcast with old clients may not go there, and then have what comes behind their place.
   */
  elsewhere(pull: PlaceInMind, connection: object): number | undefined {
    const places = this.#places.get(connection)
    if (places === undefined) return undefined
    const key = keyOf(pull)
    const from = places.get(key)
    places.delete(key)
    if (places.size === 0) this.#places.delete(connection)
    return from === pull.queueOffset ? 0 : undefined
  }
}

function keyOf({ topic, group, queueId }: PlaceInMind): string {
  return `${topic}@${group}@${queueId}`
}
