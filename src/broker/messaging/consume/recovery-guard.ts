/**
 * Guards consumer positions after a recovery (`recoveries.ts`). Part of `ConsumerPositions`.
 *
 * Nobody knows how far the lost messages reached, so every position beyond a *safe* one may be stale. That is the
 * group's offset or, for a consumer without one, the end of the queue at the recovery. A connection may be ahead of it
 * only if it has read from there.
 */
import { LanguageCode } from '../../../domain/client-versions.ts'
import { TOOLS_GROUP } from '../../../message/topic-name.ts'
import type { MessageStore } from '../../../store/index.ts'
import type { ClientSession, RequestContext } from '../../foundation/api/context.ts'
import { BROKER_OWNER, ownerOf } from '../../foundation/limits/owner.ts'
import type { RegistryBudgets } from '../../foundation/limits/registries.ts'
import type { ConsumerOffsets, GroupQueue } from '../../foundation/metadata/consumer-offsets.ts'
import type { Leadership } from '../../foundation/replication/leadership.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import type { Clients } from '../../foundation/sessions/clients.ts'
import type { Member } from '../../foundation/sessions/member.ts'
import { GroupQueueMap } from './group-queue-map.ts'
import type { GroupOffset, OffsetCommits } from './offset-commits.ts'
import type { PullOffsets } from './pull-offsets.ts'
import type { Recoveries, Recovery } from './recoveries.ts'
import { queueKey } from './stale-ranges.ts'

export interface RecoveryGuardDeps {
  readonly recoveries: Recoveries
  readonly offsets: Pick<ConsumerOffsets, 'get'>
  readonly commits: Pick<OffsetCommits, 'pending'>
  readonly pullOffsets: Pick<PullOffsets, 'get'>
  readonly clients: Pick<Clients, 'consumerGroup'>
  readonly store: Pick<MessageStore, 'queueBounds'>
  readonly leadership: Pick<Leadership, 'isReady'>
  readonly budgets: Pick<RegistryBudgets, 'offsetResets' | 'stalePositions'>
}

type Address = Pick<ClientSession, 'remoteHost' | 'remotePort'>

/** What one connection has done in a queue. Its `group` includes the address. */
interface Visit extends GroupQueue {
  hasRead: boolean
  /** It has asked for the group's offset, so it may commit for a consumer that reads on another connection. */
  hasAsked: boolean
  /** The highest position that was refused since its last accepted commit, or 0. */
  refused: number
  /** The last of its commits that was ignored, or 0. */
  ignored: number
  /** Remembered, because the last commit of a Java pull consumer may be handled after it has left its group. */
  isJavaPull: boolean
}

/** A consumer may ask for the end of a queue when it subscribes, and again when it is assigned the queue. */
const ANSWERS_MAX = 4

/** In place of the address of a visit that stands for all connections of a group. */
const ANY_ADDRESS = '*'

const addressOf = ({ remoteHost, remotePort }: Address): string => `${remoteHost}:${remotePort}`

export class RecoveryGuard {
  readonly #deps: RecoveryGuardDeps
  readonly #visits: GroupQueueMap<Visit>
  /** The positions that were given to a connection, whose address is the `group`. */
  readonly #answers: GroupQueueMap<GroupQueue & { readonly queueOffsets: readonly number[] }>
  readonly #members = new WeakMap<Address, Map<string, Member>>()

  constructor(deps: RecoveryGuardDeps) {
    this.#deps = deps
    this.#visits = new GroupQueueMap(deps.budgets.offsetResets)
    this.#answers = new GroupQueueMap(deps.budgets.stalePositions)
  }

  /** Reads what the other methods need to know about the queue. Without that, they refuse more. */
  prepare(queue: Queue): Promise<unknown> | undefined {
    const { recoveries } = this.#deps
    const { all } = recoveries
    if (all.length === 0) return undefined
    const reads = all.map((recovery) => recoveries.findEnd(recovery, queue)).filter((end) => end instanceof Promise)
    return reads.length === 0 ? undefined : Promise.allSettled(reads)
  }

  isGuarded(queue: GroupQueue, connection: Address): boolean {
    return this.#safePosition(queue, connection) !== undefined
  }

  /** The position to send a pull back to, or undefined. */
  checkPull(pull: GroupOffset, connection: Address, owner: string): number | undefined {
    const { recoveries, leadership, pullOffsets } = this.#deps
    const safe = this.#safePosition(pull, connection)
    if (safe === undefined) return undefined
    const { topic, group, queueId, queueOffset } = pull
    // An idle queue needs no row. A held pull is checked again when a message arrives.
    if (queueOffset <= safe && this.#endOf(pull) <= safe) return undefined
    const visit = this.#visit(pull, addressOf(connection), owner)
    const mayRead =
      visit.hasRead ||
      queueOffset <= safe ||
      (this.#hasHostRead(pull, connection) && queueOffset === pullOffsets.get(topic, group, queueId)) ||
      this.#wasAnswered(pull, connection)
    if (!mayRead) {
      this.refusePull(pull, connection, owner)
      return safe
    }
    visit.hasRead = true
    if (this.#deps.clients.consumerGroup(group) === undefined) {
      this.#visit(pull, connection.remoteHost, owner).hasRead = true
    }
    // A group that commits soon passes the recovery by its offset. A stock broadcasting consumer never lowers its
    // stored position, so it keeps the stale one until it has read that far.
    const [latest] = recoveries.all
    const mayCommit = this.#committed(pull) !== undefined && recoveries.recent.length > 0
    if (latest !== undefined && leadership.isReady && !mayCommit && queueOffset >= visit.refused) {
      recoveries.returning(latest, this.#consumerOf(pull, connection), owner)
    }
    return undefined
  }

  isStaleCommit(commit: GroupOffset, connection: Address, owner: string): boolean {
    const safe = this.#safePosition(commit, connection)
    const { topic, group, queueId, queueOffset } = commit
    if (safe === undefined || queueOffset <= safe) return false
    const visit = this.#visit(commit, addressOf(connection), owner)
    const isPulled = queueOffset <= (this.#deps.pullOffsets.get(topic, group, queueId) ?? 0)
    const mayCommit =
      visit.hasRead ||
      visit.hasAsked ||
      (isPulled && this.#hasHostRead(commit, connection)) ||
      this.#wasAnswered(commit, connection)
    return this.isRefusedCommit(commit, connection, owner, mayCommit)
  }

  /** Called when a pull is sent back from a stale position, whatever has made it stale. */
  refusePull(pull: GroupOffset, connection: Address, owner: string): void {
    const visit = this.#visit(pull, addressOf(connection), owner)
    visit.refused = Math.max(visit.refused, pull.queueOffset)
    visit.isJavaPull = this.#isJava(pull.group, connection, 'CONSUME_ACTIVELY')
  }

  /**
   * Judges a commit ahead of the safe position in any guarded queue. Even a connection that `mayCommit` cannot pass the
   * end of the queue, or repeat a position that it was refused.
   */
  isRefusedCommit(commit: GroupOffset, connection: Address, owner: string, mayCommit: boolean): boolean {
    const { topic, group, queueId, queueOffset } = commit
    const known = this.#visits.get(topic, `${group} ${addressOf(connection)}`, queueId)
    const ignored = known?.ignored || (this.#visits.get(topic, `${group} ${ANY_ADDRESS}`, queueId)?.ignored ?? 0)
    // A Java pull consumer follows a redirect in the background, and repeats its stale commit until the application has
    // polled again. Only a lower commit shows that this has happened.
    const isJavaPull = known?.isJavaPull === true || this.#isJava(group, connection, 'CONSUME_ACTIVELY')
    const isCorrected = isJavaPull
      ? queueOffset < ignored
      : queueOffset <= (this.#deps.pullOffsets.get(topic, group, queueId) ?? 0)
    const isStale =
      !mayCommit || queueOffset > this.#endOf(commit) || (queueOffset <= (known?.refused ?? 0) && !isCorrected)
    const visit = isStale ? this.#visit(commit, addressOf(connection), owner) : known
    if (visit !== undefined) {
      visit.refused = isStale ? Math.max(visit.refused, queueOffset) : 0
      visit.ignored = isStale ? queueOffset : 0
    }
    if (!isStale) this.#visits.delete(topic, `${group} ${ANY_ADDRESS}`, queueId)
    return isStale
  }

  /** What was refused in the queues of a topic says nothing about their successors. */
  deletingTopic(topic: string): void {
    this.#visits.deleteIn({ topic })
  }

  /**
   * Called before the queue is deleted. A pull consumer will repeat at least the group's last commit, so any lower one
   * is of the new queue, even if it arrives before a stale one has been seen.
   */
  deletingQueue(queue: GroupQueue): void {
    const committed = this.#committed(queue)
    if (committed === undefined || this.#deps.clients.consumerGroup(queue.group)?.consumeType !== 'CONSUME_ACTIVELY') {
      return
    }
    this.#visit(queue, ANY_ADDRESS, BROKER_OWNER).ignored = committed
  }

  /**
   * Whether the consumer must be served from the safe position instead of being redirected to it. A broadcasting
   * consumer of Java 5 ignores a redirect, and one of Java 4 drops the messages that it has not handled yet.
   */
  ignoresRedirect(queue: GroupQueue, connection: Address): boolean {
    return this.#isBroadcasting(queue) && this.#isJava(queue.group, connection) && this.isGuarded(queue, connection)
  }

  /** Called when a connection asks for the group's offset in order to start there. */
  starting(queue: GroupQueue, context: RequestContext): void {
    const { session } = context
    if (this.isGuarded(queue, session)) this.#visit(queue, addressOf(session), ownerOf(context)).hasAsked = true
  }

  /**
   * Called when a connection is told the end of a queue, or the position of a time. A new consumer may start there, but
   * not soon after a recovery: its group may be one whose offsets were lost.
   */
  answering({ topic, queueId }: Queue, queueOffset: number, context: RequestContext): void {
    const { recoveries } = this.#deps
    if (recoveries.all.length === 0 || recoveries.recent.length > 0) return
    const group = addressOf(context.session)
    const known = this.#answers.get(topic, group, queueId)?.queueOffsets ?? []
    const queueOffsets = [...new Set([queueOffset, ...known])].slice(0, ANSWERS_MAX)
    this.#answers.set({ topic, group, queueId, queueOffsets }, ownerOf(context))
  }

  /** Every recovery begins with a change of role, so no connection has read since. */
  roleChanged(): void {
    this.#visits.takeAll()
    this.#answers.takeAll()
  }

  /** Undefined if the consumer is not guarded. Tools and mirrors manage their own positions. */
  #safePosition(queue: GroupQueue, connection: Address): number | undefined {
    const { recoveries } = this.#deps
    const { all } = recoveries
    const [latest] = all
    if (latest === undefined || queue.group === TOOLS_GROUP) return undefined
    const committed = this.#committed(queue)
    // Another member may still come back with a stale position, so a commit does not end the guard at once.
    if (committed !== undefined && recoveries.recent.length > 0) return committed
    if (committed !== undefined && committed > (recoveries.endOf(latest, queue) ?? Infinity)) return undefined
    const consumer = this.#consumerOf(queue, connection)
    let missed: Recovery | undefined
    for (const recovery of all) {
      if (recoveries.hasReturned(recovery, consumer)) break
      missed = recovery
    }
    return missed && (committed ?? recoveries.endOf(missed, queue) ?? 0)
  }

  /** Whoever holds the position in the queue: the group, or a member of a broadcasting group. */
  #consumerOf(queue: GroupQueue, connection: Address): string {
    if (!this.#isBroadcasting(queue)) return queueKey(queue)
    return `${queueKey(queue)} ${this.#memberOf(queue.group, connection)?.clientId ?? addressOf(connection)}`
  }

  #memberOf(group: string, connection: Address): Member | undefined {
    const known = this.#members.get(connection) ?? new Map<string, Member>()
    if (known.has(group)) return known.get(group)
    const address = addressOf(connection)
    for (const member of this.#deps.clients.consumerGroup(group)?.members ?? []) {
      if (member.address !== address) continue
      this.#members.set(connection, known.set(group, member))
      return member
    }
    return undefined
  }

  #isJava(group: string, connection: Address, consumeType?: string): boolean {
    if (consumeType !== undefined && this.#deps.clients.consumerGroup(group)?.consumeType !== consumeType) return false
    return this.#memberOf(group, connection)?.language === LanguageCode.JAVA
  }

  #isBroadcasting({ group }: GroupQueue): boolean {
    return this.#deps.clients.consumerGroup(group)?.messageModel === 'BROADCASTING'
  }

  /** The RocketMQ proxy does not register its consumers, and uses any of its connections for a request. */
  #hasHostRead({ topic, group, queueId }: GroupQueue, { remoteHost }: Address): boolean {
    if (this.#deps.clients.consumerGroup(group) !== undefined) return false
    return this.#visits.get(topic, `${group} ${remoteHost}`, queueId) !== undefined
  }

  #wasAnswered({ topic, queueId, queueOffset }: GroupOffset, connection: Address): boolean {
    return this.#answers.get(topic, addressOf(connection), queueId)?.queueOffsets.includes(queueOffset) === true
  }

  #visit({ topic, group, queueId }: GroupQueue, address: string, owner: string): Visit {
    const name = `${group} ${address}`
    const known = this.#visits.get(topic, name, queueId)
    if (known !== undefined) return known
    const visit = {
      topic,
      group: name,
      queueId,
      hasRead: false,
      hasAsked: false,
      refused: 0,
      ignored: 0,
      isJavaPull: false,
    }
    this.#visits.set(visit, owner)
    return visit
  }

  #committed(queue: GroupQueue): number | undefined {
    const { topic, group, queueId } = queue
    if (this.#isBroadcasting(queue)) return undefined
    return this.#deps.commits.pending(topic, group, queueId) ?? this.#deps.offsets.get(topic, group, queueId)
  }

  #endOf({ topic, queueId }: Queue): number {
    return this.#deps.store.queueBounds(topic, queueId)?.max ?? 0
  }
}
