/**
 * On the holder's leader: tracks the end of each shard's queue, which is where new subscriptions start, and detects when the messages of a
 * closing shard are no longer needed. Nothing here is replicated.
 */
import { type Clock, sleep } from '../../../lib/clock.ts'
import { errorCode, errorMessage, toError } from '../../../lib/errors.ts'
import { pace } from '../../../lib/pacing.ts'
import type { RateLimitedLogger } from '../../../lib/rate-limited-logger.ts'
import { MQTT_TOPIC } from '../../../message/topic-name.ts'
import type { OtherGroups } from '../../foundation/api/other-groups.ts'
import type { Cluster } from '../../foundation/cluster/cluster.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { Placements } from '../protocol-state/placements.ts'
import type { Shard } from '../protocol-state/shapes.ts'
import { protocolStateOperations } from '../protocol-state/operations.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import type { ResultOf } from '../../foundation/api/operation.ts'
import { mqttOperations } from './operations.ts'
import { cursorIn, type KnownEnd, positionOf, type Positions, queueOffsetOf, shardOf, startIn } from './positions.ts'
import type { MqttQueue } from './queue.ts'
import { MqttRecord, recordsIn } from './records.ts'
import type { MqttShards, MqttSubscription } from './shapes.ts'
import type { MqttTable, Session } from './table.ts'
import { FilterTree, filterOfShare, isShared, plainFilter } from './topics.ts'
import type { ConsumerProgress } from '../../foundation/progress/consumer-progress.ts'

export interface ShardWatcherDeps {
  readonly table: MqttTable
  readonly placements: Pick<Placements, 'listed'>
  readonly progress: Pick<ConsumerProgress, 'readersOf'>
  readonly topics: Pick<Topics, 'get'>
  readonly otherGroups: Pick<OtherGroups, 'call'>
  readonly cluster: Pick<Cluster, 'call'>
  /** Whether this node leads the group that holds the MQTT state. */
  readonly isActive: () => boolean
  /** A shard has new messages. */
  readonly onArrival: () => void
  readonly warnings: Pick<RateLimitedLogger, 'warn'>
  readonly clock: Clock
  readonly fatal: (error: Error) => void
}

/** The queue of a shard, as far as the holder knows it. */
export type ShardQueue = KnownEnd & Pick<MqttQueue, 'read' | 'readMatching'>

type Status = ResultOf<typeof mqttOperations.mqttPollShard>
type Wanted = Pick<MqttSubscription, 'filter' | 'qos' | 'from'>

const POLL_MS = 1_000
const PAUSE_MS = 250
/** Long enough for an election in the shard, and short enough that a request that waits for the poll can still commit its own entry. */
const TIMEOUT_MS = 2_000
const GROUPS_MAX = 10_000

export class ShardWatcher {
  readonly #deps: ShardWatcherDeps
  readonly #watched = new Map<number, WatchedShard>()
  #refreshing: Promise<unknown> = Promise.resolve()
  #nextRefresh: Promise<unknown> | undefined

  constructor(deps: ShardWatcherDeps) {
    this.#deps = deps
  }

  /** The shards besides the holder's own whose messages may still be needed. */
  get all(): ReadonlyMap<number, ShardQueue & { readonly isReachable: boolean }> {
    return this.#watched
  }

  /** For gateways. Undefined if MQTT has never been spread. */
  get view(): MqttShards | undefined {
    const { lastShardId } = this.#deps.placements.listed('mqtt')
    if (lastShardId === undefined) return undefined
    const list = this.#listed.map(({ id, brokerName, state }) => {
      const { end = 0, endAtMs = 0 } = this.#watched.get(id) ?? {}
      return { id, brokerName, isClosing: state === 'closing', end, endAtMs }
    })
    return { lastId: lastShardId, list }
  }

  /** The latest ends that are known. */
  get ends(): Positions {
    return Array.from(this.#watched, ([id, { end }]) => positionOf(id, end))
  }

  /** Where a new subscription starts. Throws `BROKER_BUSY` while the end of a shard is not known. */
  starts(): Positions | undefined {
    const unknown = this.#listed.find(({ id }) => (this.#watched.get(id)?.endAtMs ?? 0) === 0)
    if (unknown !== undefined)
      throw busy(`${unknown.brokerName}, which stores MQTT messages, has not responded yet`, 'remote')
    return this.#watched.size === 0 ? undefined : this.ends
  }

  /** Resolves when `ends` cover every publish that was acknowledged before this call, except in shards that do not respond. */
  refresh(): Promise<unknown> | undefined {
    if (this.#watched.size === 0) return undefined
    return (this.#nextRefresh ??= this.#refreshing.then(() => {
      this.#nextRefresh = undefined
      const reachable = [...this.#watched.values()].filter(({ isReachable }) => isReachable)
      return (this.#refreshing = Promise.all(reachable.map((shard) => shard.poll(0))))
    }))
  }

  /** Called when the list of shards or the role of this node may have changed. */
  update(): void {
    const listed = new Map((this.#deps.isActive() ? this.#listed : []).map((shard) => [shard.id, shard]))
    for (const [id, shard] of this.#watched) {
      shard.listed = listed.get(id)
      if (shard.listed === undefined) this.#watched.delete(id)
    }
    for (const [id, shard] of listed)
      if (!this.#watched.has(id)) this.#watched.set(id, new WatchedShard(this.#deps, shard))
  }

  get #listed(): readonly Shard[] {
    return this.#deps.placements.listed('mqtt').shards?.filter(({ state }) => state !== 'consumed') ?? []
  }
}

class WatchedShard implements ShardQueue {
  /** Undefined once it is no longer watched. */
  listed: Shard | undefined
  end = 0
  endAtMs = 0
  /** Requests do not wait for a shard whose last poll has failed. */
  isReachable = true
  readonly #deps: ShardWatcherDeps
  readonly #id: number
  readonly #brokerName: string
  /** Sessions, and the members of shared subscriptions, for which the sealed shard has no more messages. */
  readonly #finished = new WeakSet<object>()
  #remedy: string | undefined
  #isChecking = false

  constructor(deps: ShardWatcherDeps, shard: Shard) {
    const { id } = (this.listed = shard)
    this.#deps = deps
    this.#id = id
    this.#brokerName = shard.brokerName
    for (const share of deps.table.shares.values()) this.end = Math.max(this.end, cursorIn(share, id))
    for (const session of deps.table.sessions.values()) {
      this.end = Math.max(this.end, cursorIn(session, id))
      for (const subscription of session.subscriptions.values())
        this.end = Math.max(this.end, startIn(subscription, id))
    }
    this.#follow().catch((error: unknown) => deps.fatal(toError(error)))
  }

  read(queueOffset: number): ReturnType<ShardQueue['read']> {
    return this.readMatching(queueOffset)
  }

  readMatching(queueOffset: number, filters?: readonly string[]): ReturnType<ShardQueue['read']> {
    return this.#deps.otherGroups.call(this.#brokerName, mqttOperations.mqttRead, {
      shard: this.#id,
      queueOffset,
      filters,
    })
  }

  /** Updates `end`. Resolves with undefined after a failure. */
  async poll(waitMs: number): Promise<Status | undefined> {
    const { otherGroups, progress, warnings, clock } = this.#deps
    const [known, startedMs] = [this.end, clock.nowMs()]
    const closing =
      this.listed?.state === 'closing'
        ? { groups: progress.readersOf(MQTT_TOPIC).slice(0, GROUPS_MAX), remedy: this.#remedy }
        : undefined
    try {
      const config = this.endAtMs === 0 ? this.#deps.topics.get(MQTT_TOPIC) : undefined
      const request = { shard: this.#id, queueOffset: known, waitMs, config, closing }
      const status = await otherGroups.call(
        this.#brokerName,
        mqttOperations.mqttPollShard,
        request,
        waitMs + TIMEOUT_MS,
      )
      // The shard has lost messages. It is closed, because its new messages would get queue offsets that sessions have already passed.
      if (status.end < known && closing === undefined) {
        warnings.warn(
          { brokerName: this.#brokerName },
          'an MQTT shard has lost messages and is closed; spread MQTT again',
        )
        await this.#change('closing')
        return undefined
      }
      this.end = status.end < known ? status.end : Math.max(this.end, status.end)
      this.endAtMs = Math.max(this.endAtMs, startedMs)
      this.isReachable = true
      if (status.end > known) this.#deps.onArrival()
      return status
    } catch (error) {
      // A group that was just made a shard may not know that yet. It is reachable nevertheless.
      this.isReachable = errorCode(error) === 'BROKER_QUEUE_MOVED'
      if (!this.isReachable) this.#failed(error)
      return undefined
    }
  }

  async #follow(): Promise<void> {
    while (this.listed !== undefined) {
      // Only shared subscriptions need to learn of messages at once.
      const isEager = this.#deps.table.shares.size > 0 && this.endAtMs > 0
      const status = await this.poll(isEager ? POLL_MS : 0)
      if (status?.isSealed === true && !this.#isChecking) void this.#retire(status)
      if (!isEager || status === undefined || this.listed?.state !== 'open') await sleep(this.#deps.clock, PAUSE_MS)
    }
  }

  async #retire({ start, isUnread }: Status): Promise<void> {
    this.#isChecking = true
    try {
      const reader = (await this.#findBacklog()) ?? this.#findUnacknowledged(start)
      this.#remedy =
        reader &&
        `${reader} has messages here: let it receive them, wait until they expire, or end it with raftmq usage delete`
      if (reader === undefined && !isUnread && this.listed !== undefined) await this.#change('consumed')
    } catch (error) {
      this.#failed(error)
    }
    await sleep(this.#deps.clock, POLL_MS)
    this.#isChecking = false
  }

  /** Describes a session or shared subscription that has yet to be offered a message. */
  async #findBacklog(): Promise<string | undefined> {
    const { shares, members, sessions } = this.#deps.table
    for (const [key, share] of shares.entries()) {
      const wanted = { filter: plainFilter(filterOfShare(key)), qos: 1, from: 0 } as const
      if (await this.#hasBacklog(members.get(key) ?? share, cursorIn(share, this.#id), [wanted], true))
        return describeShare(key)
    }
    for (const session of sessions.values()) {
      if (this.#finished.has(session)) continue
      const wanted = [...session.subscriptions.values()]
        .filter(({ filter }) => !isShared(filter))
        .map((subscription) => ({ ...subscription, from: startIn(subscription, this.#id) }))
      if (await this.#hasBacklog(session, cursorIn(session, this.#id), wanted, session.owner !== undefined))
        return describeSession(session)
    }
    return undefined
  }

  /** QoS 0 messages are not kept for a session that is not connected. */
  async #hasBacklog(reader: object, cursor: number, wanted: readonly Wanted[], takesQos0: boolean): Promise<boolean> {
    const { clock } = this.#deps
    const tree = new FilterTree<Wanted>()
    for (const one of wanted) tree.add(one.filter, one)
    const filters = wanted.map(({ filter }) => filter)
    let next = Math.max(cursor, Math.min(...wanted.map(({ from }) => from)))
    while (next < this.end && !this.#finished.has(reader)) {
      const { slices, nextQueueOffset } = await this.readMatching(next, filters)
      if (nextQueueOffset <= next || this.listed === undefined) throw busy(`${this.#brokerName} is behind`)
      for (const bytes of recordsIn(slices)) {
        const { topic, queueOffset, qos, expiresAtMs } = new MqttRecord(bytes)
        const isWanted = (one: Wanted): boolean => queueOffset >= one.from && (takesQos0 || (qos > 0 && one.qos > 0))
        if (topic !== undefined && expiresAtMs > clock.nowMs() && tree.match(topic, { units: 0 }).some(isWanted))
          return true
      }
      next = nextQueueOffset
    }
    this.#finished.add(reader)
    await pace(clock, 1 + wanted.length)
    return false
  }

  /**
   * Describes a session or shared subscription with an unacknowledged message of this shard. Messages before `start` have been deleted. The
   * search is synchronous, because it could otherwise miss a message that moves between a session and a shared subscription.
   */
  #findUnacknowledged(start: number): string | undefined {
    const { shares, sessions } = this.#deps.table
    const isHere = ({ queueOffset }: { queueOffset: number }): boolean =>
      shardOf(queueOffset) === this.#id && queueOffsetOf(queueOffset) >= start
    for (const [key, { returned }] of shares.entries())
      if (returned.some(([queueOffset]) => isHere({ queueOffset }))) return describeShare(key)
    for (const session of sessions.values()) {
      const { assignments, inflight } = session
      if (assignments.some(isHere) || (inflight.size > 0 && [...inflight.values()].some(isHere)))
        return describeSession(session)
    }
    return undefined
  }

  #change(state: 'closing' | 'consumed'): Promise<unknown> {
    return this.#deps.cluster.call(protocolStateOperations.reportShard, { id: this.#id, state })
  }

  #failed(error: unknown): void {
    if (errorCode(error) === 'RMQ_ASSERTION') throw error
    const details = { brokerName: this.#brokerName, reason: errorMessage(error) }
    if (this.listed !== undefined) this.#deps.warnings.warn(details, 'cannot reach an MQTT shard; will retry')
  }
}

const quoted = (name: string): string => JSON.stringify(name.slice(0, 100))
const describeSession = ({ clientId }: Session): string => `the session ${quoted(clientId)}`
const describeShare = (key: string): string => `the shared subscription ${quoted(key)}`
