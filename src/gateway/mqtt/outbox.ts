/**
 * The messages to one client (MQTT 5 §4.3, §4.4, §4.9). If its session outlives the connection, each step of a QoS 1 or 2
 * delivery is stored before the packet is sent, so that any node can resume it with the same packet id.
 */
import { mqttOperations } from '../../broker/extensions/mqtt/operations.ts'
import type {
  MqttAssignment,
  MqttDelivery,
  MqttSessionState,
  MqttSubscription,
  Qos,
} from '../../broker/extensions/mqtt/shapes.ts'
import {
  cursorIn,
  positionOf,
  type Positions,
  queueOffsetOf,
  shardOf,
  startIn,
} from '../../broker/extensions/mqtt/positions.ts'
import { MqttRecord } from '../../broker/extensions/mqtt/records.ts'
import { deliveryBytes } from '../../broker/extensions/mqtt/table.ts'
import { isShared } from '../../broker/extensions/mqtt/topics.ts'
import { toError } from '../../lib/errors.ts'
import type { Updates } from './broker-link.ts'
import type { Channel } from './channel.ts'
import { encodeAcknowledgement, type OutgoingMessage } from './codec.ts'
import type { MqttStats } from './metrics.ts'
import { ProtocolError, violation } from './protocol-error.ts'
import { type ReaderOwner, ShardReader } from './shard-reader.ts'
import type { Shard, Shards } from './shards.ts'

export interface OutboxDeps {
  readonly clientId: string
  readonly version: number
  readonly receiveMax: number
  readonly packetBytesMax: number
  readonly channel: Pick<Channel, 'write' | 'isBackedUp'>
  readonly updates: Updates
  readonly shards: Shards
  readonly stats: MqttStats
  readonly groupNowMs: () => number
  /** After it has returned false, `pump` is called or the connection is closed. */
  readonly isAuthorized: () => boolean
  readonly fail: (error: Error) => void
}

/** A message to send. It is loaded when it nears the head of the queue, unless it comes from the feed. */
interface Item {
  readonly source: 'feed' | 'retained' | 'share' | 'resend'
  /** Until it is sent, `qos` and `retain` are upper limits. */
  readonly delivery: MqttDelivery
  readonly serial?: number
  /** For a retained message: it is skipped if this client has published it. */
  readonly noLocal?: boolean
  /** Null if it no longer exists, or is skipped. */
  message: OutgoingMessage | null | undefined
}

/** Stands for the retained messages of a subscription in `[from, to)`. */
interface RetainedQuery {
  readonly source: 'query'
  readonly subscription: MqttSubscription
  readonly from: number
  readonly to: number
}

const QUEUE_BYTES_MAX = 262_144
const ITEM_BYTES = 256
const FETCH_COUNT = 256
const QUERIES_MAX = 20_000

const idsOf = ({ id }: MqttSubscription): number[] => (id === 0 ? [] : [id])
const lower = (a: Qos, b: Qos): Qos => (a < b ? a : b)

export class OutgoingMessages implements ReaderOwner {
  readonly readers = new Map<number, ShardReader>()
  /** Messages sent so far. */
  sent = 0
  readonly #deps: OutboxDeps
  readonly #isPersistent: boolean
  readonly #username: string
  /** By filter. */
  readonly #subscriptions = new Map<string, MqttSubscription>()
  /** By packet id. */
  readonly #inflight = new Map<number, MqttDelivery>()
  /** The packet ids that count against the client's Receive Maximum. */
  readonly #window = new Set<number>()
  #queue: (Item | RetainedQuery)[] = []
  /** Of messages from the feed. */
  #queueBytes = 0
  /** Of the other messages in the queue, once they are loaded. */
  #loadedBytes = 0
  /** Of messages whose delivery is being stored. */
  #stagedBytes = 0
  #queries = 0
  #holds = 0
  #lastPacketId = 0
  #lastSerial = 0
  #isLoading = false
  #isClosed = false

  constructor(deps: OutboxDeps, state: MqttSessionState) {
    this.#deps = deps
    this.#isPersistent = state.expirySeconds > 0
    this.#username = state.username
    for (const subscription of state.subscriptions) this.#subscriptions.set(subscription.filter, subscription)
    for (const shard of deps.shards.all.values())
      this.#addReader(shard, cursorIn(state, shard.id), shard.id === 0 ? state.end : shard.end)
    for (const delivery of state.inflight) {
      this.#inflight.set(delivery.packetId, delivery)
      if (delivery.isReceived === true) deps.channel.write(encodeAcknowledgement('pubrel', delivery.packetId))
      else this.#queue.push({ source: 'resend', delivery, message: undefined })
    }
  }

  get shards(): Shards {
    return this.#deps.shards
  }

  get hasCapacity(): boolean {
    return !this.#isClosed && this.#holds === 0 && this.#queueBytes < QUEUE_BYTES_MAX
  }

  get filters(): string[] {
    return [...this.#subscriptions.keys()]
  }

  get queuedBytes(): number {
    let bytes = this.#queueBytes + this.#loadedBytes
    for (const { heldBytes } of this.readers.values()) bytes += heldBytes
    return bytes
  }

  get inflightCount(): number {
    return this.#inflight.size
  }

  /** Whether the stored cursor may move to the position of the holder's feed, provided that no update is pending. */
  get isCaughtUp(): boolean {
    const reader = this.readers.get(0)
    const isLive = reader?.isLive === true && reader.heldBytes === 0
    return this.#isPersistent && isLive && this.#queue.length === 0 && this.#subscriptions.size > 0
  }

  /** Called when a shard was added or removed. All messages of a new one were published while the client was connected. */
  followShards(): void {
    const { all } = this.#deps.shards
    for (const [id, reader] of this.readers) {
      if (all.has(id)) continue
      // It may hold messages only if its group was removed by force.
      reader.release(true)
      reader.close()
      this.readers.delete(id)
    }
    for (const shard of all.values()) if (!this.readers.has(shard.id)) this.#addReader(shard, 0, 0)
    this.pump()
  }

  /** Stores the cursors in closing shards, which end only when the holder knows that no session needs their messages. */
  releaseClosingShards(): void {
    for (const reader of this.readers.values()) {
      if (!reader.shard.isClosing || reader.isIdle) continue
      const cursor = this.#cursorOf(reader)
      if (queueOffsetOf(cursor) <= reader.storedCursor) continue
      reader.storedCursor = queueOffsetOf(cursor)
      this.#deps.updates.add({ kind: 'advance', cursor }, 0)
    }
  }

  /** Stops taking messages until `resume`, so that none passes between the start of a subscription and its response. */
  hold(): void {
    this.#holds++
    for (const reader of this.readers.values()) reader.shard.feed.leave(reader)
  }

  resume(): void {
    this.#holds--
    this.pump()
  }

  /** `retainHandling` is that of MQTT 5 §3.8.3.1. */
  subscribe(subscription: MqttSubscription, retainHandling: number, end: number): void {
    if (this.#isClosed) return
    const { filter, from } = subscription
    for (const reader of this.readers.values()) reader.skipTo(subscription)
    const existed = this.unsubscribe(filter)
    this.#subscriptions.set(filter, subscription)
    if (!isShared(filter))
      for (const [id, reader] of this.readers) reader.add(subscription, id === 0 ? end : reader.shard.end)
    if (isShared(filter) || retainHandling === 2 || (retainHandling === 1 && existed)) return
    if (++this.#queries > QUERIES_MAX)
      throw new ProtocolError('quotaExceeded', 'too many subscriptions wait for retained messages')
    this.#queue.push({ source: 'query', subscription, from: 0, to: existed ? end : from })
  }

  /** Returns whether the subscription existed. */
  unsubscribe(filter: string): boolean {
    for (const reader of this.readers.values()) reader.delete(filter)
    return this.#subscriptions.delete(filter)
  }

  /** Overlapping subscriptions yield one message, with the highest QoS and all identifiers (§3.3.4). */
  deliveryOf(
    record: MqttRecord,
    subscriptions: readonly MqttSubscription[],
    reader: ShardReader,
  ): MqttDelivery | undefined {
    const { queueOffset } = record
    let qos: Qos | undefined
    let retain = false
    const ids: number[] = []
    for (const subscription of subscriptions) {
      if (queueOffset < subscription.from || (subscription.noLocal && this.#isOwn(record))) continue
      if (qos === undefined || subscription.qos > qos) qos = subscription.qos
      retain ||= subscription.retainAsPublished
      if (subscription.id > 0) ids.push(subscription.id)
    }
    if (qos === undefined || (lower(qos, record.qos) === 0 && queueOffset < reader.connectedAt)) return undefined
    return { packetId: 0, queueOffset: positionOf(reader.shard.id, queueOffset), qos, retain, ids }
  }

  enqueue(delivery: MqttDelivery, message: OutgoingMessage): void {
    this.#queue.push({ source: 'feed', delivery, message })
    this.#queueBytes += ITEM_BYTES + message.bytes
  }

  assign(assignments: readonly MqttAssignment[]): void {
    for (const { serial, queueOffset, subscription } of assignments) {
      if (serial <= this.#lastSerial) continue
      this.#lastSerial = serial
      const { qos, retainAsPublished: retain, filter: share } = subscription
      const delivery = { packetId: 0, queueOffset, qos, retain, ids: idsOf(subscription), share }
      this.#queue.push({ source: 'share', delivery, serial, message: undefined })
    }
    this.pump()
  }

  /** Handles PUBACK, PUBREC and PUBCOMP. The caller then calls `pump`. Throws `ProtocolError`. */
  acknowledge(cmd: 'puback' | 'pubrec' | 'pubcomp', packetId: number, isRefused: boolean): void {
    const { channel, updates } = this.#deps
    const delivery = this.#inflight.get(packetId)
    const release = (): void => channel.write(encodeAcknowledgement('pubrel', packetId))
    if (delivery === undefined) return cmd === 'pubrec' && !isRefused ? release() : undefined
    if ((cmd === 'puback') !== (delivery.qos === 1))
      throw violation(`${cmd.toUpperCase()} for a QoS ${delivery.qos} message`)
    if (cmd === 'pubrec' && !isRefused) {
      this.#inflight.set(packetId, { isReceived: true, ...delivery })
      // After PUBREL the client forgets the packet id, and would take a repeated PUBLISH for a new message.
      if (this.#isPersistent) updates.add({ kind: 'received', packetId }, 0, release)
      else release()
      return
    }
    this.#inflight.delete(packetId)
    this.#window.delete(packetId)
    if (this.#isPersistent || delivery.share !== undefined) updates.add({ kind: 'complete', packetId }, 0)
  }

  pump(): void {
    const { channel } = this.#deps
    if (this.#isClosed) return
    for (let isReleasing = true; isReleasing; ) {
      isReleasing = false
      for (const reader of this.readers.values()) if (reader.release()) isReleasing = true
    }
    if (this.#queue.length > 0 && !this.#deps.isAuthorized()) return
    let count = 0
    for (const item of this.#queue) {
      if (item.source === 'query' || item.message === undefined) break
      if (channel.isBackedUp || this.#stagedBytes >= QUEUE_BYTES_MAX || !this.#send(item, item.message)) break
      if (item.source === 'feed') this.#queueBytes -= ITEM_BYTES + (item.message?.bytes ?? 0)
      else this.#loadedBytes -= item.message?.bytes ?? 0
      count++
    }
    if (count > 0) this.#queue.splice(0, count)
    const [head] = this.#queue
    if (head !== undefined && !this.#isLoading && (head.source === 'query' || head.message === undefined))
      void this.#load(head)
    // Waiting for half of the queue to drain makes the reads of a slow subscriber larger.
    if (this.#queueBytes <= QUEUE_BYTES_MAX / 2) for (const reader of this.readers.values()) reader.follow()
  }

  fail(error: Error): void {
    this.#deps.fail(error)
  }

  /** Returns the session's cursors, which are valid once the pending updates are stored. */
  close(): Positions {
    this.#isClosed = true
    const cursors = Array.from(this.readers.values(), (reader) => this.#cursorOf(reader))
    for (const reader of this.readers.values()) reader.close()
    this.readers.clear()
    this.#subscriptions.clear()
    this.#queue = []
    this.#queueBytes = 0
    return cursors
  }

  #cursorOf({ shard, passed }: ShardReader): number {
    const isFirst = (item: Item | RetainedQuery): item is Item =>
      item.source === 'feed' && shardOf(item.delivery.queueOffset) === shard.id
    return this.#queue.find(isFirst)?.delivery.queueOffset ?? positionOf(shard.id, passed)
  }

  /** Another user may have the same client id. */
  #isOwn({ clientId, username }: MqttRecord): boolean {
    return clientId === this.#deps.clientId && username === this.#username
  }

  /** `end` is the end of the shard's queue when the client connected. */
  #addReader(shard: Shard, cursor: number, end: number): void {
    const subscriptions = [...this.#subscriptions.values()].filter(({ filter }) => !isShared(filter))
    const start = Math.min(end, ...subscriptions.map((subscription) => startIn(subscription, shard.id)))
    const reader = new ShardReader(this, shard, Math.max(cursor, start), end)
    this.readers.set(shard.id, reader)
    for (const subscription of subscriptions) reader.add(subscription, end)
  }

  /** Returns false if the message must wait for an acknowledgement. */
  #send(item: Item, outgoing: OutgoingMessage | null): boolean {
    const { updates, version, receiveMax, packetBytesMax, groupNowMs } = this.#deps
    const { source, serial, delivery: limits } = item
    const isResend = source === 'resend'
    const pending = isResend ? this.#inflight.get(limits.packetId) : undefined
    // Skip a resend if the client has acknowledged the original delivery meanwhile.
    if (isResend && pending !== limits) return true
    const nowMs = groupNowMs()
    if (outgoing === null || (!isResend && outgoing.expiresAtMs <= nowMs)) return this.#discard(item)
    const { message } = outgoing
    const qos = lower(limits.qos, message.qos)
    if (qos > 0 && this.#window.size >= receiveMax) return false
    const { queueOffset, ids, share } = limits
    const packetId = isResend ? limits.packetId : qos > 0 ? this.#freePacketId() : 0
    const delivery = { packetId, queueOffset, qos, retain: limits.retain && message.retain, ids, share }
    const header = outgoing.header(delivery, isResend, version, nowMs)
    const bytes = header.length + message.payload.length
    if (bytes > packetBytesMax) return this.#discard(item, bytes)
    if (qos > 0) {
      this.#inflight.set(packetId, delivery)
      this.#window.add(packetId)
    }
    const isStored = source === 'share' || (this.#isPersistent && qos > 0 && !isResend)
    if (!isStored && this.#stagedBytes === 0) {
      this.#write(header, message.payload, qos)
      return true
    }
    const cursor = source === 'feed' && isStored ? queueOffset + 1 : undefined
    const reader = cursor === undefined ? undefined : this.readers.get(shardOf(queueOffset))
    if (reader !== undefined) reader.storedCursor = queueOffsetOf(queueOffset) + 1
    this.#stagedBytes += ITEM_BYTES + bytes
    updates.add(isStored ? { kind: 'deliver', delivery, cursor, serial } : undefined, deliveryBytes(delivery), () => {
      this.#stagedBytes -= ITEM_BYTES + bytes
      if (!this.#isClosed) this.#write(header, message.payload, qos)
    })
    return true
  }

  #write(header: Buffer, payload: Buffer, qos: Qos): void {
    const { channel, stats } = this.#deps
    channel.write(header)
    channel.write(payload)
    stats.sent[qos]++
    this.sent++
  }

  /** For a message that has expired, was deleted by retention, or exceeds the client's Maximum Packet Size. */
  #discard({ source, delivery, serial }: Item, oversizeBytes?: number): true {
    const { updates, stats } = this.#deps
    stats.discarded++
    if (source === 'share') updates.add({ kind: 'deliver', delivery, serial, oversizeBytes }, deliveryBytes(delivery))
    // PUBREL frees the packet id, in case the client has the message.
    if (source === 'resend') this.acknowledge(delivery.qos === 1 ? 'puback' : 'pubrec', delivery.packetId, false)
    return true
  }

  #freePacketId(): number {
    do this.#lastPacketId = (this.#lastPacketId % 65_535) + 1
    while (this.#inflight.has(this.#lastPacketId))
    return this.#lastPacketId
  }

  async #load(head: Item | RetainedQuery): Promise<void> {
    const { shards } = this.#deps
    const id = head.source === 'query' ? 0 : shardOf(head.delivery.queueOffset)
    this.#isLoading = true
    try {
      await (shards.all.get(id) ?? shards.holder).feed.throttle(async () => {
        if (!this.#isClosed) await (head.source === 'query' ? this.#listRetained(head) : this.#fetch(id))
      })
    } catch (error) {
      if (shards.all.has(id)) return this.fail(toError(error))
    }
    this.#isLoading = false
    this.pump()
  }

  async #listRetained(query: RetainedQuery): Promise<void> {
    const { subscription, from, to } = query
    const { filter, qos, noLocal } = subscription
    const { queueOffsets, next } = await this.#deps.shards.holder.link.call(mqttOperations.mqttListRetained, {
      filter,
      from,
      to,
    })
    const ids = idsOf(subscription)
    const items = queueOffsets.map(
      (queueOffset): Item => ({
        source: 'retained',
        noLocal,
        delivery: { packetId: 0, queueOffset, qos, retain: true, ids },
        message: undefined,
      }),
    )
    if (next === undefined) this.#queries--
    this.#queue.splice(0, 1, ...items, ...(next === undefined ? [] : [{ ...query, from: next }]))
  }

  /** Loads the next messages of one shard. */
  async #fetch(id: number): Promise<void> {
    const { shards } = this.#deps
    const { feed } = shards.holder
    const items = this.#queue
      .slice(0, FETCH_COUNT)
      .filter((item): item is Item => item.source !== 'query' && item.message === undefined)
      .filter(({ delivery }) => shardOf(delivery.queueOffset) === id)
    const queueOffsets = items.map(({ delivery }) => queueOffsetOf(delivery.queueOffset))
    const link = shards.all.get(id)?.link
    // The messages of a group that was removed by force are lost.
    const { records } = (await link?.call(mqttOperations.mqttFetch, { queueOffsets })) ?? {
      records: items.map(() => undefined),
    }
    let bytes = 0
    const hasTime = feed.timeSlice()
    for (const [at, item] of items.slice(0, records.length).entries()) {
      // Check the limit again, because decompression may have made the records much larger.
      if (bytes >= QUEUE_BYTES_MAX || (at > 0 && !hasTime())) return
      const record = records[at] ? new MqttRecord(records[at]) : undefined
      item.message =
        record === undefined || (item.noLocal === true && this.#isOwn(record)) ? null : (feed.messageOf(record) ?? null)
      bytes += item.message?.bytes ?? 0
      this.#loadedBytes += item.message?.bytes ?? 0
    }
  }
}
