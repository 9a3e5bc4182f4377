/**
 * Groups whose consumers run, and have to go on elsewhere: an administrator reset their offsets (RocketMQ
 * ConsumerOffsetManager.resetOffsetTable), or their topic was deleted, and they have to begin at the start of the next one
 * of that name.
 * The next pull of each queue is answered "offset moved". A client takes up to ten seconds to follow, and commits its old
 * offsets meanwhile: they do not count until it pulls where it was sent.
 * This is in memory alone. The new offset is in the log, and by that the next leader knows whom to tell
 * (`ConsumerOffsets.moved`).
 */
import { forgetOldest } from '../../lib/evict-oldest.ts'
import type { MovedPlace } from '../metadata/consumer-offsets.ts'
import type { GroupOffset } from './offset-commits.ts'

interface Move {
  readonly topic: string
  readonly group: string
  readonly queueId: number
  readonly to: number
  /** Where its consumer was when it was told. */
  from: number | undefined
  /** The topic that its consumer has in mind is gone. */
  readonly isAnew: boolean
}

/** Queues that wait; the oldest are forgotten first. */
const MOVES_MAX = 100_000

export class PullResets {
  readonly #hasToTellMembers: (group: string) => boolean
  readonly #moves = new Map<string, Move>()

  /** `hasToTellMembers`: as in `pulling-groups.ts`. Such a group is sent nowhere by its pulls. */
  constructor(hasToTellMembers: (group: string) => boolean) {
    this.#hasToTellMembers = hasToTellMembers
  }

  set(topic: string, group: string, offsets: ReadonlyMap<number, number>): void {
    for (const [queueId, to] of offsets) this.#add({ topic, group, queueId, to, from: undefined, isAnew: false })
  }

  /** The topic was deleted while the group pulled from its queues 0 to `queues` - 1. */
  deleted(topic: string, group: string, queues: number): void {
    for (let queueId = 0; queueId < queues; queueId++) this.gone(topic, group, queueId)
  }

  /** The group has a place in mind in a topic that is gone. */
  gone(topic: string, group: string, queueId: number): void {
    this.#add({ topic, group, queueId, to: 0, from: undefined, isAnew: true })
  }

  /** The group is moved in another way: a move of before must not come behind that. */
  forget(is: (topic: string, group: string, queueId: number) => boolean): void {
    for (const [key, { topic, group, queueId }] of this.#moves) if (is(topic, group, queueId)) this.#moves.delete(key)
  }

  /**
   * A topic or a group is deleted, and with it where an administrator sent the group. Consumers that run on still have topics in
   * mind that are gone: also queues that the last one of the name had not.
   */
  forgetResets(is: (topic: string, group: string) => boolean): void {
    for (const [key, { topic, group, isAnew }] of this.#moves) {
      if (!isAnew && is(topic, group)) this.#moves.delete(key)
    }
  }

  /** A consumer asked where to begin, and its group has no place in the queue: it has none in mind from a topic that is gone. */
  begins(topic: string, group: string, queueId: number): void {
    const key = keyOf(topic, group, queueId)
    if (this.#moves.get(key)?.isAnew === true) this.#moves.delete(key)
  }

  /** The group pops from the queue: it does not hear of a move, and would carry it out once it pulls there. */
  popped(topic: string, group: string, queueId: number): void {
    if (this.#moves.size > 0) this.#moves.delete(keyOf(topic, group, queueId))
  }

  /** Another node leads, or this one anew. `moved`: whose consumers the last leader may not have told. */
  restart(moved: Iterable<MovedPlace>): void {
    this.#moves.clear()
    for (const { to, ...place } of moved) {
      this.#add({ ...place, to: to ?? 0, from: undefined, isAnew: to === undefined })
    }
  }

  /** Where a pull at `queueOffset` is to go instead; undefined when it may stay. */
  elsewhere({ topic, group, queueId, queueOffset }: GroupOffset): number | undefined {
    const move = this.#find(topic, group, queueId)
    if (move === undefined) return undefined
    // Asked again from the same place, its consumer has not heard. From a third one, it was sent there since.
    if (move.to !== queueOffset && (move.from ?? queueOffset) === queueOffset) {
      move.from = queueOffset
      return move.to
    }
    this.#moves.delete(keyOf(topic, group, queueId))
    return undefined
  }

  /** Whether a consumer that commits `queueOffset` has not gone yet where its queue was moved to. */
  outdates({ topic, group, queueId, queueOffset }: GroupOffset): boolean {
    const move = this.#find(topic, group, queueId)
    return move !== undefined && move.to !== queueOffset
  }

  #find(topic: string, group: string, queueId: number): Move | undefined {
    if (this.#moves.size === 0) return undefined
    const move = this.#moves.get(keyOf(topic, group, queueId))
    return move === undefined || this.#hasToTellMembers(group) ? undefined : move
  }

  #add(move: Move): void {
    const key = keyOf(move.topic, move.group, move.queueId)
    this.#moves.delete(key)
    this.#moves.set(key, move)
    forgetOldest(this.#moves, MOVES_MAX)
  }
}

function keyOf(topic: string, group: string, queueId: number): string {
  return `${topic}@${group}@${queueId}`
}
