/** The queues that hold MQTT messages, as the holder has last reported them, each with its reader on this node. */
import { crc32 } from 'node:zlib'
import type { MqttShards } from '../../broker/extensions/mqtt/shapes.ts'
import type { BrokerLink } from './broker-link.ts'
import { Feed, type FeedDeps } from './feed.ts'

export interface Shard {
  /** 0 for the holder's own queue. */
  readonly id: number
  readonly link: BrokerLink
  readonly feed: Feed
  /** See `KnownEnd`. */
  end: number
  endAtMs: number
  /** It takes no more messages, and waits for the cursors of sessions. */
  isClosing: boolean
}

export interface ShardsDeps extends FeedDeps {
  /** Calls fail once `exists` returns false. */
  readonly linkTo: (id: number, brokerName: string, exists: () => boolean) => BrokerLink
  /** A shard was added or removed. */
  readonly onChange: () => void
}

export class Shards {
  readonly holder: Shard
  readonly #deps: ShardsDeps
  readonly #byId = new Map<number, Shard>()
  #open: readonly Shard[]
  #lastId = 0

  constructor(deps: ShardsDeps) {
    this.#deps = deps
    this.holder = this.#add(0, deps.link)
    this.#open = [this.holder]
  }

  get all(): ReadonlyMap<number, Shard> {
    return this.#byId
  }

  /** Shards with a higher id are not known yet. */
  get lastId(): number {
    return this.#lastId
  }

  /** Returns a check of whether a report that is requested from now on is older than what is known now, as it is after a restore. */
  rollbackCheck(): (report: MqttShards | undefined) => boolean {
    const [lastId, ids] = [this.#lastId, new Set(this.#byId.keys())]
    return (report) =>
      (report?.lastId ?? 0) < lastId || report?.list.some(({ id }) => id <= lastId && !ids.has(id)) === true
  }

  /** After a restore, ids may be used again. No connection may be open. */
  forget(): void {
    for (const id of this.#byId.keys()) if (id > 0) this.#byId.delete(id)
    this.#open = [this.holder]
    this.#lastId = 0
  }

  /** Where the client's publishes go. Their order does not depend on this staying the same. */
  of(clientId: string): Shard {
    const open = this.#open
    return (open.length === 1 ? undefined : open[crc32(clientId) % open.length]) ?? this.holder
  }

  /** Reports may arrive out of order, but an id is never used again, and a shard never reopens. */
  learn(report: MqttShards | undefined): void {
    if (report === undefined) return
    const { lastId, list } = report
    let isChanged = false
    for (const id of this.#byId.keys())
      if (id > 0 && id <= lastId && !list.some((listed) => listed.id === id)) isChanged = this.#byId.delete(id)
    for (const { id, brokerName, isClosing, end, endAtMs } of list) {
      if (id > this.#lastId) {
        const link: BrokerLink = this.#deps.linkTo(id, brokerName, () => this.#byId.get(id)?.link === link)
        this.#add(id, link)
        isChanged = true
      }
      const shard = this.#byId.get(id)
      if (shard === undefined) continue
      shard.isClosing ||= isClosing
      if (endAtMs >= shard.endAtMs || end > shard.end) Object.assign(shard, { end, endAtMs })
    }
    this.#lastId = Math.max(this.#lastId, lastId)
    this.#open = [...this.#byId.values()].filter(
      ({ id, isClosing, endAtMs }) => id === 0 || (!isClosing && endAtMs > 0),
    )
    if (isChanged) this.#deps.onChange()
  }

  #add(id: number, link: BrokerLink): Shard {
    const onError = (error: Error): void => void (this.#byId.has(id) && this.#deps.onError(error))
    const shard = { id, link, feed: new Feed({ ...this.#deps, link, onError }), end: 0, endAtMs: 0, isClosing: false }
    this.#byId.set(id, shard)
    return shard
  }
}
