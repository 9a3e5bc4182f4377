/**
 * Pending offset resets for running consumers, caused by an administrator (RocketMQ
 * ConsumerOffsetManager.resetOffsetTable) or by the deletion of their topic.
 *
 * The next pull of each queue returns PULL_OFFSET_MOVED. A client takes up to ten seconds to comply and commits its old
 * offsets meanwhile; those commits are ignored until it pulls at the new offset.
 *
 * This state is in memory only. The new offset is replicated, and the next leader rebuilds the state from
 * `ConsumerOffsets.moved`.
 */
import { forgetOldest } from '../../lib/evict-oldest.ts'
import type { MovedPlace } from '../metadata/consumer-offsets.ts'
import type { GroupOffset } from './offset-commits.ts'

interface Move {
  readonly topic: string
  readonly group: string
  readonly queueId: number
  readonly to: number
  /** The consumer's offset when it was first redirected. */
  from: number | undefined
  /** The reset is caused by the deletion of the topic. */
  readonly isAnew: boolean
}

/** Maximum number of pending resets; the oldest are evicted first. */
const MOVES_MAX = 100_000

export class PullResets {
  readonly #hasToTellMembers: (group: string) => boolean
  readonly #moves = new Map<string, Move>()

  /** `needsResetNotification`: see `pulling-groups.ts`. Pulls of such a group are never redirected. */
  constructor(hasToTellMembers: (group: string) => boolean) {
    this.#hasToTellMembers = hasToTellMembers
  }

  set(topic: string, group: string, offsets: ReadonlyMap<number, number>): void {
    for (const [queueId, to] of offsets) this.#add({ topic, group, queueId, to, from: undefined, isAnew: false })
  }

  /** Records that the topic was deleted while the group was pulling from its first `queues` queues. */
  deleted(topic: string, group: string, queues: number): void {
    for (let queueId = 0; queueId < queues; queueId++) this.gone(topic, group, queueId)
  }

  /** Records that the group still holds an offset in a deleted topic. */
  gone(topic: string, group: string, queueId: number): void {
    this.#add({ topic, group, queueId, to: 0, from: undefined, isAnew: true })
  }

  /** Drops pending resets that another offset change supersedes. */
  forget(is: (topic: string, group: string, queueId: number) => boolean): void {
    for (const [key, { topic, group, queueId }] of this.#moves) if (is(topic, group, queueId)) this.#moves.delete(key)
  }

  /**
   * Drops administrative resets when a topic or group is deleted. Resets caused by topic deletions remain, because
   * running consumers still hold those offsets, even for queues that the latest topic of that name did not have.
   */
  forgetResets(is: (topic: string, group: string) => boolean): void {
    for (const [key, { topic, group, isAnew }] of this.#moves) {
      if (!isAnew && is(topic, group)) this.#moves.delete(key)
    }
  }

  /** A consumer queried its start offset and the group has none, so it holds no offset from a deleted topic. */
  begins(topic: string, group: string, queueId: number): void {
    const key = keyOf(topic, group, queueId)
    if (this.#moves.get(key)?.isAnew === true) this.#moves.delete(key)
  }

  /**
   * Drops the reset of a queue that the group pops from. POP never delivers it, and a much later pull must not apply
   * it.
   */
  popped(topic: string, group: string, queueId: number): void {
    if (this.#moves.size > 0) this.#moves.delete(keyOf(topic, group, queueId))
  }

  /**
   * Rebuilds the state after a leadership change. `moved` lists the resets that the previous leader may not have
   * delivered.
   */
  restart(moved: Iterable<MovedPlace>): void {
    this.#moves.clear()
    for (const { to, ...place } of moved) {
      this.#add({ ...place, to: to ?? 0, from: undefined, isAnew: to === undefined })
    }
  }

  /** The offset to redirect a pull at `queueOffset` to; undefined if it needs no reset. */
  elsewhere({ topic, group, queueId, queueOffset }: GroupOffset): number | undefined {
    const move = this.#find(topic, group, queueId)
    if (move === undefined) return undefined
    // A pull at the same offset means that the redirect was lost. Any other offset means that the consumer has
    // complied.
    if (move.to !== queueOffset && (move.from ?? queueOffset) === queueOffset) {
      move.from = queueOffset
      return move.to
    }
    this.#moves.delete(keyOf(topic, group, queueId))
    return undefined
  }

  /** Whether a commit of `queueOffset` is stale because its consumer has not applied a pending reset. */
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
