/** The queue that holds all MQTT messages, and the operations that read it. */
import { pace, workMeter } from '../../../lib/pacing.ts'
import { mqttNames, namesOfFilter } from '../../../message/mqtt-names.ts'
import { MQTT_TOPIC } from '../../../message/topic-name.ts'
import type { PullResult } from '../../../store/index.ts'
import { pollDeadline } from '../../foundation/api/context.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { topicConfig } from '../../foundation/metadata/topics.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import type { MqttHandlers } from './operations.ts'
import { recordsIn } from './records.ts'
import type { MqttTable } from './table.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import type { Placements } from '../protocol-state/placements.ts'
import { recordQueueOffset } from '../../../message/record.ts'

/** What the services of MQTT have in common. */
export interface MqttBase extends Messaging {
  readonly table: MqttTable
  readonly placements: Placements
}

type Page = Pick<PullResult, 'slices' | 'nextQueueOffset'>

const READ_COUNT = 512
const READ_BYTES = 262_144
/** Searching the index for a name costs about as much as reading this many consecutive records. */
const SEARCH_RECORDS = 4
/** In the units of `pace`. */
const SEARCH_UNITS = 20
const FILTER_UNITS = 3

export class MqttQueue {
  readonly #deps: MqttBase

  readonly handlers: Pick<MqttHandlers, 'mqttRead' | 'mqttFetch' | 'mqttListRetained'> = {
    mqttRead: ({ queueOffset, waitMs = 0, filters }, context) =>
      this.#deps.placements.reading('mqtt', async () => {
        const deadlineMs = pollDeadline(context, waitMs, this.#deps.clock.monotonicMs())
        if (queueOffset >= this.end && waitMs > 0) {
          await this.#deps.polls.wait({ topics: [MQTT_TOPIC], queueId: 0, queueOffset, deadlineMs })
        }
        const { slices, nextQueueOffset } = await (filters === undefined
          ? this.read(queueOffset)
          : this.readMatching(queueOffset, filters))
        return { slices, nextQueueOffset, end: this.end }
      }),

    mqttFetch: ({ queueOffsets }) =>
      this.#deps.placements.reading('mqtt', async () => {
        const records: (Buffer | undefined)[] = []
        let bytes = 0
        for (const queueOffset of queueOffsets) {
          if (bytes >= READ_BYTES) break
          // Either this leader is deposed, or the session names a message of a former shard.
          if (queueOffset >= this.end) await this.#deps.leadership.readBarrier()
          const record = this.#deps.table.retained.recordAt(queueOffset) ?? (await this.read(queueOffset, 1)).slices[0]
          // A read from a gap between carried messages returns the next message.
          records.push(record !== undefined && recordQueueOffset(record, 0) > queueOffset ? undefined : record)
          bytes += record?.length ?? 0
        }
        return { records }
      }),

    mqttListRetained: ({ filter, from, to }) =>
      this.#deps.placements.reading('mqtt', async () => {
        const { units, ...page } = this.#deps.table.retained.find(filter, from, to)
        await pace(this.#deps.clock, units)
        return page
      }),
  }

  constructor(deps: MqttBase) {
    this.#deps = deps
  }

  /** The queue offset after the last applied message. */
  get end(): number {
    return this.#deps.store.nextQueueOffset(MQTT_TOPIC, 0)
  }

  /** Creates the topic if it is missing. Rejects with `BROKER_ILLEGAL_OPERATION` if it has another number of queues. */
  async create(): Promise<void> {
    if (!this.#deps.placements.allows('mqtt', 'write')) return
    const config = topicConfig(MQTT_TOPIC, { readQueueNums: 1, writeQueueNums: 1 })
    const topic = await this.#deps.autoCreate.topic(config, BROKER_OWNER)
    if (topic.writeQueueNums === 1 && topic.readQueueNums === 1) return
    const message = `topic ${MQTT_TOPIC} has ${topic.writeQueueNums} queues, but MQTT needs exactly one; update or delete the topic`
    throw brokerError('BROKER_ILLEGAL_OPERATION', message)
  }

  /**
   * Like `read`, but may skip the messages that match none of `filters`. The caller must still match those that it
   * gets.
   */
  async readMatching(queueOffset: number, filters: readonly string[], maxCount = READ_COUNT): Promise<Page> {
    const { store, corruptMessages, clock } = this.#deps
    if (filters.length === 0) return { slices: [], nextQueueOffset: Math.max(queueOffset, this.end) }
    const unread = store.queue(MQTT_TOPIC, 0).distance(queueOffset)
    if (unread <= SEARCH_RECORDS * filters.length) return this.read(queueOffset, maxCount)
    const spend = workMeter(clock)
    const lists: (readonly string[])[] = []
    for (const filter of filters) {
      const found = namesOfFilter(filter)
      if (found === undefined) return this.read(queueOffset, maxCount)
      lists.push(...found)
      await spend(FILTER_UNITS)
    }
    if (SEARCH_RECORDS * lists.length > maxCount) {
      // With this many names, searching the index is cheaper than a plain read only if few records match. One page is
      // read to estimate that.
      const page = await this.read(queueOffset, maxCount)
      const names = new Set(lists.map(([name]) => name))
      const records = [...recordsIn(page.slices)]
      const matching = records.filter((record) => mqttNames(record).some((name) => names.has(name))).length
      if (matching * SEARCH_RECORDS * lists.length > maxCount * records.length) return page
    }
    const { messages, nextQueueOffset, lost } = await store.logical.readAny({
      topic: MQTT_TOPIC,
      queueId: 0,
      queueOffset,
      lists,
      maxCount,
      maxBytes: READ_BYTES,
      isLost: (error) => corruptMessages.isUnrecoverable(error),
      pace: () => spend(SEARCH_UNITS),
    })
    if (lost > 0) corruptMessages.recordSkipped(MQTT_TOPIC, { queueId: 0, queueOffset }, lost)
    return { slices: messages.map(({ record }) => record), nextQueueOffset }
  }

  /** Skips messages that retention has deleted or that are corrupt on every replica. */
  async read(queueOffset: number, maxCount = READ_COUNT): Promise<Page> {
    if (queueOffset >= this.end) return { slices: [], nextQueueOffset: queueOffset }
    const pull = { topic: MQTT_TOPIC, queueId: 0, queueOffset, maxCount, maxBytes: READ_BYTES }
    const { slices, nextQueueOffset } = await this.#deps.corruptMessages.pull(pull)
    return { slices, nextQueueOffset: Math.max(queueOffset, nextQueueOffset) }
  }
}
