/**
 * Bounds the work of a request whose messages must be examined one by one, because their topic deduplicates, compacts or indexes
 * them, or because they have properties that the broker acts on. That cannot be spread over several turns without reordering sends.
 */
import { type BatchRange, nextInBatch, propertiesStartInBatch } from '../../../message/batch.ts'
import { MQTT_TOPIC } from '../../../message/topic-name.ts'
import { brokerError } from '../../foundation/common/errors.ts'

/** Work is counted in properties, of which a message costs as much as 16. One of `MQTT` is also listed under 24 names on every replica. */
const MESSAGE_WORK = 16
const MQTT_MESSAGE_WORK = 184
/** 8,192 messages with eight properties each, or 1,024 of `MQTT`. */
const REQUEST_WORK_MAX = 196_608

/** The work for a validated batch. Throws like `checkBatchWork`. */
export function batchWork(topic: string, batch: Buffer, { start, end }: BatchRange): number {
  let work = 0
  for (let at = start; at < end; ) {
    const next = nextInBatch(batch, at)
    // A property has two separators. Those of malformed pairs take time to skip, too.
    for (let byte = propertiesStartInBatch(batch, at); byte < next; byte++)
      if (batch[byte] === 1 || batch[byte] === 2) work += 0.5
    checkBatchWork((work += topic === MQTT_TOPIC ? MQTT_MESSAGE_WORK : MESSAGE_WORK))
    at = next
  }
  return work
}

/** Throws `BROKER_MESSAGE_ILLEGAL` if that is too much for one request. */
export function checkBatchWork(work: number): void {
  if (work <= REQUEST_WORK_MAX) return
  throw brokerError(
    'BROKER_MESSAGE_ILLEGAL',
    'the request has too many messages and properties to examine one by one; send batches of at most 8192 messages ' +
      `with 8 properties each, or 1024 to topic ${MQTT_TOPIC}`,
  )
}
