/** The lookups of one request in the key index, which share a time limit. */
import { pace } from '../../../lib/pacing.ts'
import { timerKeyHash } from '../../../store/index.ts'
import { findProperty, PropertyName } from '../../../message/properties.ts'
import { decodeRecord, type StoredMessage } from '../../../message/record.ts'
import { SysFlag } from '../../../message/sys-flag.ts'
import { SystemTopic } from '../../../message/topic-name.ts'
import { isAbandoned, type RequestContext } from '../../foundation/api/context.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { Messaging } from '../../messaging/messaging.ts'

export interface Lookup {
  readonly topic: string
  readonly key: string
  /** Only records from this CommitLog offset on. */
  readonly fromOffset?: number
  readonly beginMs?: number
  /**
   * Gets each match, newest first, including those that a limit has removed. It returns whether the search is complete.
   */
  readonly visit: (message: Found) => boolean
}

/** A stored message without its body. */
export type Found = StoredMessage

const TIME_LIMIT_MS = 10_000
/** The work of a lookup that finds nothing (`pacing.ts`). */
const LOOKUP_UNITS = 200
const NO_BODY = Buffer.alloc(0)

export const SCHEDULE_TOPICS: readonly string[] = [SystemTopic.schedule, SystemTopic.timer]

export const idOf = ({ properties }: Found): string | undefined => findProperty(properties, PropertyName.UNIQ_KEY)

/**
 * The ID by which the retries of a message are found. Undefined for a batch record, because its retries have the IDs of
 * the individual messages.
 */
export const retryIdOf = (message: Found): string | undefined =>
  (message.sysFlag & SysFlag.innerBatch) === 0 ? idOf(message) : undefined

export const isSurvivor = ({ sysFlag }: Found): boolean => (sysFlag & SysFlag.survivor) !== 0

export class Search {
  readonly owner: string
  readonly #deps: Messaging
  readonly #context: RequestContext
  readonly #endMs: number

  constructor(deps: Messaging, context: RequestContext) {
    this.#deps = deps
    this.#context = context
    this.#endMs = deps.clock.monotonicMs() + TIME_LIMIT_MS
    this.owner = ownerOf(context)
  }

  get isOver(): boolean {
    const nowMs = this.#deps.clock.monotonicMs()
    return nowMs > this.#endMs || isAbandoned(this.#context, nowMs)
  }

  /** Resolves with false if it has given up, so that there may be more matches. */
  async each({ topic, key, fromOffset = 0, beginMs = 0, visit }: Lookup): Promise<boolean> {
    const { store, clock } = this.#deps
    await pace(clock, LOOKUP_UNITS, this.owner)
    if (this.isOver) return false
    const accept = (record: Buffer): boolean => {
      const message = decodeRecord(record, 0)
      // A copy, because the record may be a view of a large entry.
      return visit({ ...message, body: NO_BODY, properties: Buffer.from(message.properties) })
    }
    const range = { fromOffset, beginMs, endMs: Number.MAX_SAFE_INTEGER }
    const query = { topic, key, maxCount: 1, owner: this.owner, accept, isAbandoned: () => this.isOver, ...range }
    return (await store.byKey(query)).isCutShort !== true
  }

  /** When a record of one of the `SCHEDULE_TOPICS` is due. */
  dueAtMs({ topic, queueId, storeTimestampMs, properties }: Found): number {
    return topic === SystemTopic.schedule
      ? storeTimestampMs + this.#deps.delayLevels.delayMs(queueId + 1)
      : Number(findProperty(properties, PropertyName.TIMER_OUT_MS)) || storeTimestampMs
  }

  /** Whether such a record has yet to be delivered, recalled or rewritten. */
  async isScheduled(message: Found): Promise<boolean> {
    const { delayOffsets, timerIndex } = this.#deps
    const { topic, queueId, queueOffset, offset } = message
    if (topic === SystemTopic.schedule) return queueOffset >= delayOffsets.get(queueId + 1)
    const id = idOf(message)
    const timer = { dueMs: this.dueAtMs(message), keyHash: id === undefined ? 0 : timerKeyHash(id), offset }
    return (await timerIndex.withHash(timer, 1))[0]?.offset === offset
  }
}
