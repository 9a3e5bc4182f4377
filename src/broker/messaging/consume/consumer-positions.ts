/**
 * The owner of consumer positions (docs/concepts/positions.md). A consumer keeps its position in memory and sends only
 * that number, which a reset, a recreated topic or a resync makes stale. `RecoveryGuard` covers the loss of messages.
 *
 * Until the group has passed the positions that may be stale (`StaleRanges`), only a *reader* may use them: a
 * connection that has since pulled at a safe position, or has asked where to start. Other pulls are redirected to the
 * group's offset, and other commits are ignored. Ranges are replicated and never evicted, while readers
 * may be forgotten, so every limit and every election errs towards redelivery.
 */
import { errorCode } from '../../../lib/errors.ts'
import { isCount, isNumber, isString, shape } from '../../../lib/guards.ts'
import { isLiteQueue } from '../../../message/logical-queues.ts'
import { TOOLS_GROUP } from '../../../message/topic-name.ts'
import type { MessageStore } from '../../../store/index.ts'
import type { ClientSession, RequestContext } from '../../foundation/api/context.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { Command, TopicQueueCount } from '../../foundation/common/ports.ts'
import type { LeaderLocator } from '../../foundation/group/leader-locator.ts'
import { BROKER_OWNER, ownerOf } from '../../foundation/limits/owner.ts'
import type { RegistryBudgets } from '../../foundation/limits/registries.ts'
import {
  type ConsumerOffsets,
  type GroupQueue,
  offsetCommands,
  type OffsetCommit,
} from '../../foundation/metadata/consumer-offsets.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import { fromPeer } from '../../foundation/peers/peer-wire.ts'
import type { PeerServices } from '../../foundation/peers/peers.ts'
import type { Leadership } from '../../foundation/replication/leadership.ts'
import { notLeader } from '../../foundation/replication/proposal-outcomes.ts'
import type { LongPolls } from '../delivery/long-polls.ts'
import { GroupQueueMap } from './group-queue-map.ts'
import type { GroupOffset, OffsetCommits, OwnedOffset } from './offset-commits.ts'
import { OffsetResetNotifier, type OffsetResetNotifierDeps } from './offset-reset-notifier.ts'
import type { PullOffsets } from './pull-offsets.ts'
import { RecoveryGuard, type RecoveryGuardDeps } from './recovery-guard.ts'
import { queueKey, RANGES_MAX, StaleRanges, type StaleRangesDeps, topicKey } from './stale-ranges.ts'

export interface ConsumerPositionsDeps
  extends StaleRangesDeps,
    OffsetResetNotifierDeps,
    Pick<RecoveryGuardDeps, 'recoveries'> {
  readonly leadership: Pick<Leadership, 'isReady' | 'isCurrent' | 'isAlone' | 'isReadOnly' | 'view'>
  readonly topics: Pick<Topics, 'commands' | 'get' | 'has' | 'version'>
  readonly offsets: Pick<ConsumerOffsets, 'get' | 'groupsOfTopic' | 'isMoved'>
  readonly commits: Pick<OffsetCommits, 'pending' | 'forget'>
  readonly pullOffsets: Pick<PullOffsets, 'get' | 'forget'>
  readonly store: Pick<MessageStore, 'queueBounds'>
  readonly polls: Pick<LongPolls, 'wakeAll'>
  readonly budgets: Pick<RegistryBudgets, 'offsetResets' | 'stalePositions'>
  readonly peers: PeerServices
  readonly locator: Pick<LeaderLocator, 'current'>
}

type Connection = Pick<ClientSession, 'remoteHost' | 'remotePort'>

/** The readers that are remembered for each queue. The RocketMQ proxy spreads one consumer over six connections. */
export const READERS_MAX = 8
const READER_BYTES = 64
/** A topic with more groups gets one range for all of them. */
export const GROUPS_MAX = 1_000
/** The least time for which positions of another cluster are expected. */
const FOREIGN_MS = 3_600_000

const METHOD = 'pulls.resetTarget'
const ASK_TIMEOUT_MS = 1_000
const FollowerPull = shape({
  topic: isString,
  group: isString,
  queueId: isCount,
  queueOffset: isNumber,
  from: shape({ remoteHost: isString, remotePort: isNumber, owner: isString, topicsVersion: isCount }),
})

const addressOf = ({ remoteHost, remotePort }: Connection): string => `${remoteHost} ${remotePort}`

export class ConsumerPositions implements Lifecycle {
  readonly notifier: OffsetResetNotifier
  readonly recovery: RecoveryGuard
  readonly #deps: ConsumerPositionsDeps
  readonly #ranges: StaleRanges
  readonly #readers: GroupQueueMap<GroupQueue & { readonly addresses: readonly string[] }>
  /**
   * By `queueKey`, the number of resets and replacements that are in progress. Commits to those queues are ignored
   * meanwhile. The group '' stands for all groups.
   */
  readonly #changing = new Map<string, number>()
  /** A version of the topics that includes the latest deletion. */
  #topicsVersion = 0

  constructor(deps: ConsumerPositionsDeps) {
    this.#deps = deps
    this.notifier = new OffsetResetNotifier(deps, deps.budgets.stalePositions)
    this.recovery = new RecoveryGuard(deps)
    this.#ranges = new StaleRanges(deps)
    this.#readers = new GroupQueueMap(deps.budgets.offsetResets, ({ addresses }) => READER_BYTES * addresses.length)
    deps.deletedQueues.offsetReset = (queue) => this.#applyingReset(queue)
    deps.peers.handle(METHOD, async (_from, meta) => {
      const { from, ...pull } = fromPeer(FollowerPull, meta, 'pull position')
      const { owner, topicsVersion, ...connection } = from
      await this.recovery.prepare(pull)
      // A follower that has not applied a deletion yet serves the old queue, so its pull proves nothing.
      const isCurrent = topicsVersion >= this.#topicsVersion
      const isChecked = deps.leadership.isReady && isCurrent
      const target = isChecked ? this.#check(pull, connection, owner) : undefined
      return { meta: target ?? null }
    })
  }

  /** Whether a consumer of the group may hold a stale position. Tools and mirrors manage their own. */
  isGuarded(queue: GroupQueue): boolean {
    const { topic, group, queueId } = queue
    const last = this.#ranges.lastOf(queue)
    if (!this.#deps.offsets.isMoved(topic, group, queueId) && (last === 0 || last <= this.#committed(queue))) {
      return false
    }
    return group !== TOOLS_GROUP && !this.notifier.isBroadcasting(group)
  }

  /**
   * The offset to redirect a pull to, or undefined. A follower also asks the leader, which receives the connection's
   * commits and must therefore know the readers. Without an answer, the next pull asks again.
   * Rejects with `BROKER_NOT_LEADER` if the pull needs a redirect, and this node may not know the group's offset.
   */
  checkPull(pull: GroupOffset, context: RequestContext): number | undefined | Promise<number | undefined> {
    const preparing = this.recovery.prepare(pull)
    return preparing === undefined
      ? this.#checkPull(pull, context)
      : preparing.then(() => this.#checkPull(pull, context))
  }

  #checkPull(pull: GroupOffset, context: RequestContext): number | undefined | Promise<number | undefined> {
    const { leadership, locator, peers, topics } = this.#deps
    const { session } = context
    const isOfMissingTopic = this.notifier.takeMissing(pull, session)
    if (!this.isGuarded(pull)) {
      // A broadcasting group never commits, so its reset stays pending. Recording a reader keeps the reset from
      // applying again to a later pull that arrives before the consumer's heartbeat.
      if (this.#awaitsFirstReader(pull)) this.#addReader(pull, session, ownerOf(context))
      if (isOfMissingTopic) return 0
      if (!this.recovery.isGuarded(pull, session)) return undefined
    }
    const owner = ownerOf(context)
    const target = this.#check(pull, session, owner)
    // The consumer would commit from an outdated target, and move its group back. A lone slave and a read-only leader
    // cannot expect a newer state soon.
    if (target !== undefined && !(leadership.isCurrent || leadership.isAlone || leadership.isReadOnly)) {
      const reason = `this node cannot validate the position of ${pull.group} before it has caught up with a leader`
      return Promise.reject(notLeader(reason))
    }
    const leader = target !== undefined || leadership.isReady ? undefined : locator.current()
    if (leader === undefined) return target
    const { topic, group, queueId, queueOffset } = pull
    const { remoteHost, remotePort } = session
    const from = { remoteHost, remotePort, owner, topicsVersion: topics.version.counter }
    const meta = { topic, group, queueId, queueOffset, from }
    // This node may apply a deletion while it waits.
    const checkAgain = () => this.#check(pull, session, owner)
    return peers
      .sendRequest(leader.id, { method: METHOD, meta, timeoutMs: ASK_TIMEOUT_MS })
      .then((answer) => (isCount(answer.meta) ? answer.meta : checkAgain()), checkAgain)
  }

  isStaleCommit(commit: OwnedOffset, session: Connection): boolean {
    const changing = this.#changing
    if (changing.size > 0 && [commit, { ...commit, group: '' }].some((one) => changing.has(queueKey(one)))) return true
    const owner = commit.owner ?? BROKER_OWNER
    if (this.isGuarded(commit)) {
      const isStale = this.#isStale(commit, session, true)
      if (this.#isOfOldQueue(commit) && this.recovery.isRefusedCommit(commit, session, owner, !isStale)) return true
      if (isStale) return true
    }
    return this.recovery.isStaleCommit(commit, session, owner)
  }

  /**
   * Makes a connection that has asked where to start a reader. It does not become the first reader after a reset:
   * anyone may query the offset, so only a pull shows that a consumer has followed the reset.
   */
  starting(queue: GroupQueue, context: RequestContext): void {
    this.recovery.starting(queue, context)
    const hasOffset = this.#deps.offsets.get(queue.topic, queue.group, queue.queueId) !== undefined
    if (this.isGuarded(queue) && !(hasOffset && this.#awaitsFirstReader(queue))) {
      this.#addReader(queue, context.session, ownerOf(context))
    }
  }

  /** Moves groups to new offsets. Their consumers follow with the next pull. */
  async reset(rows: readonly OffsetCommit[], propose: (command: Command) => Promise<unknown>): Promise<void> {
    const keys = new Set(
      rows.flatMap(({ topic, group, offsets }) =>
        Array.from(offsets.keys(), (queueId) => queueKey({ topic, group, queueId })),
      ),
    )
    for (const key of keys) this.#countChange(key, 1)
    this.#deps.commits.forget((topic, group, queueId) => keys.has(queueKey({ topic, group, queueId })))
    for (const { topic, group, offsets } of rows) {
      this.#deps.pullOffsets.forget({ topic, group }, ({ queueId }) => offsets.has(queueId))
    }
    try {
      await propose(offsetCommands.reset(rows))
    } catch (error) {
      // A reset with an unknown outcome may still be applied, and consumers must not undo it.
      if (errorCode(error) !== 'BROKER_OUTCOME_UNKNOWN') for (const key of keys) this.#countChange(key, -1)
      throw error
    }
    for (const topic of new Set(rows.map((row) => row.topic))) this.#deps.polls.wakeAll(topic)
  }

  /** Guards the positions in a queue that takes no messages, and then has `restart` empty it at `start`. */
  async replaceQueue(topic: string, queueId: number, start: number, restart: () => Promise<unknown>): Promise<void> {
    const { commits, polls } = this.#deps
    const key = queueKey({ topic, group: '', queueId })
    this.#countChange(key, 1)
    try {
      commits.forget((name, _group, id) => name === topic && id === queueId)
      // The range ends one past the end of the queue. Otherwise a group that has consumed everything would count as
      // having passed the range before the restart.
      this.#guard(topic, [queueId], 1)
      await this.#ranges.record()
      await restart()
    } finally {
      this.#countChange(key, -1)
      this.#readers.deleteIn({ topic }, (row) => row.queueId === queueId)
    }
    this.notifier.restarted(topic, new Map([[queueId, start]]))
    polls.wakeAll(topic)
  }

  /** Consumers may arrive with any position, because they have read queues of these names in another cluster. */
  async expectForeign(queues: readonly GroupQueue[]): Promise<void> {
    const range = { first: 0, last: 0, openUntilMs: Math.ceil(this.#deps.clock.nowMs()) + FOREIGN_MS }
    for (const [at, queue] of queues.entries()) {
      this.#ranges.add(queueKey(queue), range)
      this.#readers.delete(queue.topic, queue.group, queue.queueId)
      if ((at + 1) % RANGES_MAX === 0) await this.#ranges.record()
    }
    await this.#ranges.record()
  }

  /** Extends `expectForeign` for as long as `isExpected` holds. */
  expectForeignWhile(isExpected: () => boolean): void {
    this.#ranges.staysOpen = isExpected
  }

  /**
   * Records one range for all groups of the topic, which the deletion then widens. This is needed if the entry of the
   * deletion will not know every group: either there are too many to list, or (`dropsOffsets`) earlier entries may
   * delete their offsets.
   */
  async prepareDeletion(topic: string, dropsOffsets: boolean): Promise<void> {
    if (!dropsOffsets && !this.#areTooMany(topic, this.#groupsOf(topic))) return
    this.#ranges.add(topicKey(topic), { first: 1, last: 1, openUntilMs: 0 })
    await this.#ranges.record()
  }

  /**
   * The command that deletes the topic, to be proposed at once. It lists the connected consumer groups, because the
   * next leader may not know them.
   */
  deletionCommand(topic: string): Command {
    const { clients, commits, topics } = this.#deps
    commits.forget((name) => name === topic)
    const groups = clients.consumerGroups(topic).filter((group) => !this.notifier.isNeededBy(topic, group))
    return topics.commands.delete(topic, this.#areTooMany(topic, groups) ? [] : groups)
  }

  deletingTopic(row: TopicQueueCount & { readonly peakQueueNums?: number }): void {
    const { topicName: topic, readQueueNums, peakQueueNums = 0 } = row
    const queueIds = Array.from({ length: Math.max(readQueueNums, peakQueueNums) }, (_, queueId) => queueId)
    // Empty queues need no reset, and Java clients pause for ten seconds on every notification.
    const used = queueIds.filter((queueId) => this.#endOf(topic, queueId) > 0)
    this.#topicsVersion = this.#deps.topics.version.counter + 1
    this.#deps.commits.forget((name) => name === topic)
    this.#deps.pullOffsets.forget({ topic })
    this.#readers.deleteIn({ topic })
    this.recovery.deletingTopic(topic)
    if (used.length === 0) return
    this.#guard(topic, used)
    this.notifier.restarted(topic, new Map(used.map((queueId) => [queueId, 0])))
  }

  /** The pulls that a follower holds must learn of a reset without waiting for the next message. */
  applied(command: Command): void {
    const rows = this.#deps.leadership.isReady ? undefined : offsetCommands.reset.argsOf(command)?.[0]
    if (rows !== undefined) for (const topic of new Set(rows.map(([name]) => name))) this.#deps.polls.wakeAll(topic)
  }

  roleChanged(): void {
    this.#readers.takeAll()
    this.recovery.roleChanged()
    if (!this.#deps.leadership.isReady) this.#changing.clear()
    this.#topicsVersion = this.#deps.topics.version.counter
    this.notifier.roleChanged()
  }

  #applyingReset(queue: GroupQueue): void {
    const { topic, group, queueId } = queue
    this.#countChange(queueKey(queue), -1)
    this.#readers.delete(topic, group, queueId)
    if (isLiteQueue(topic) || this.notifier.isBroadcasting(group)) return
    const first = (this.#deps.offsets.get(topic, group, queueId) ?? Infinity) + 1
    const last = this.#endOf(topic, queueId)
    if (first <= last) this.#ranges.add(queueKey(queue), { first, last, openUntilMs: 0 })
  }

  /** Marks all present positions of the queues as stale. */
  #guard(topic: string, queueIds: readonly number[], margin = 0): void {
    const groups = this.#groupsOf(topic)
    const isShared = this.#areTooMany(topic, groups, queueIds.length) || this.#ranges.get(topicKey(topic)) !== undefined
    for (const queueId of queueIds) {
      const range = { first: 0, last: this.#endOf(topic, queueId) + margin, openUntilMs: 0 }
      if (isShared) this.#ranges.add(topicKey(topic), range)
      for (const group of isShared ? [] : groups) {
        this.#ranges.add(queueKey({ topic, group, queueId }), range)
        this.recovery.deletingQueue({ topic, group, queueId })
      }
    }
  }

  #groupsOf(topic: string): string[] {
    const { clients, offsets } = this.#deps
    const groups = new Set([...clients.consumerGroups(topic), ...offsets.groupsOfTopic(topic)])
    return [...groups].filter((group) => !this.notifier.isBroadcasting(group))
  }

  #areTooMany(topic: string, groups: string[], queues = this.#deps.topics.get(topic)?.readQueueNums ?? 0): boolean {
    return groups.length > GROUPS_MAX || groups.length * queues > RANGES_MAX
  }

  #check(pull: GroupOffset, connection: Connection, owner: string): number | undefined {
    const isGuarded = this.isGuarded(pull)
    if (isGuarded && this.#isStale(pull, connection, false)) {
      if (this.#isOfOldQueue(pull)) this.recovery.refusePull(pull, connection, owner)
      return this.#committed(pull)
    }
    const target = this.recovery.checkPull(pull, connection, owner)
    if (isGuarded && target === undefined) this.#addReader(pull, connection, owner)
    return target
  }

  #isStale(position: GroupOffset, connection: Connection, isCommit: boolean): boolean {
    const { topic, group, queueId, queueOffset } = position
    const committed = this.#committed(position)
    if (this.#awaitsFirstReader(position)) return queueOffset !== committed
    if (queueOffset <= committed || queueOffset > this.#ranges.lastOf(position)) return false
    const readers = this.#readersOf(position)
    if (readers.includes(addressOf(connection))) return false
    if (!readers.includes(connection.remoteHost) || this.#deps.clients.consumerGroup(group) !== undefined) return true
    const pulled = this.#deps.pullOffsets.get(topic, group, queueId) ?? 0
    return isCommit ? queueOffset > pulled : queueOffset !== pulled
  }

  /**
   * Whether the position may belong to a queue that no longer exists. After a reset, the old position is usually the
   * one that the consumer reaches again, so refusing it would leave the group's offset behind for good.
   */
  #isOfOldQueue(position: GroupOffset): boolean {
    const { queueOffset } = position
    return queueOffset > this.#committed(position) && queueOffset <= this.#ranges.lastOf(position, true)
  }

  /** Until a consumer has followed a reset, the positions before the new offset are stale too. */
  #awaitsFirstReader(queue: GroupQueue): boolean {
    return this.#deps.offsets.isMoved(queue.topic, queue.group, queue.queueId) && this.#readersOf(queue).length === 0
  }

  /**
   * The RocketMQ proxy does not register its consumers, and uses any of its connections for a request. In a group
   * without members, the reader's host may therefore continue from the last pull on another connection.
   */
  #addReader(queue: GroupQueue, connection: Connection, owner: string): void {
    const { topic, group, queueId } = queue
    const known = this.#readersOf(queue)
    if (known.includes(addressOf(connection))) return
    const host = this.#deps.clients.consumerGroup(group) === undefined ? [connection.remoteHost] : []
    const addresses = [...new Set([addressOf(connection), ...host, ...known])].slice(0, READERS_MAX)
    this.#readers.set({ topic, group, queueId, addresses }, owner)
  }

  #readersOf({ topic, group, queueId }: GroupQueue): readonly string[] {
    return this.#readers.get(topic, group, queueId)?.addresses ?? []
  }

  #countChange(key: string, delta: number): void {
    const count = (this.#changing.get(key) ?? 0) + delta
    if (count > 0) this.#changing.set(key, count)
    else this.#changing.delete(key)
  }

  #committed({ topic, group, queueId }: GroupQueue): number {
    const { commits, offsets } = this.#deps
    return commits.pending(topic, group, queueId) ?? offsets.get(topic, group, queueId) ?? 0
  }

  #endOf(topic: string, queueId: number): number {
    return this.#deps.store.queueBounds(topic, queueId)?.max ?? 0
  }
}
