/** Initial log entries and shared assertions for the failover tests. */
import { expect } from 'vitest'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { encodeProperties, findProperty } from '../../../../src/message/properties.ts'
import type { StoredMessage } from '../../../../src/message/record.ts'
import { draft } from '../../../message/drafts.ts'
import type { MemoryEntry } from '../../../gateway/remoting/bindings/memory-log.ts'

/** Allowed lateness: for a tick, a read and a commit, plus an allowance per leader failure. */
const LATE_MS = 300
const LATE_PER_FAILURE_MS = 700

export function topicEntry(topic: string, queues = 1): MemoryEntry {
  const row = topicConfig(topic, { readQueueNums: queues, writeQueueNums: queues })
  return { command: { table: 'topics', op: 'create', args: [row] }, drafts: [], timestampMs: 1 }
}

/** An entry with messages for queue 0 of `topic`. */
export function messagesEntry(topic: string, texts: readonly string[]): MemoryEntry {
  const drafts = texts.map((text) =>
    draft({ topic, queueId: 0, body: Buffer.from(text), properties: encodeProperties([['UNIQ_KEY', text]]) }),
  )
  return { command: undefined, drafts, timestampMs: 1 }
}

/** Asserts that each pending message was delivered exactly once, in order per key, neither early nor too late. */
export function expectDeliveredOnceOnTime(params: {
  readonly pending: readonly StoredMessage[]
  readonly delivered: readonly StoredMessage[]
  readonly dueMs: (pending: StoredMessage) => number
  readonly failovers: number
}): void {
  const { pending, delivered, dueMs, failovers } = params
  expect(delivered.map(nameOf).toSorted()).toEqual(pending.map(nameOf).toSorted())
  for (const name of new Set(pending.map(nameOf))) {
    const arrived = delivered.filter((message) => nameOf(message) === name)
    const due = pending.filter((message) => nameOf(message) === name).map(dueMs)
    for (const [at, { storeTimestampMs }] of arrived.entries()) {
      expect(storeTimestampMs, `${name} is early`).toBeGreaterThanOrEqual(due[at] ?? Infinity)
      const allowedMs = LATE_MS + LATE_PER_FAILURE_MS * failovers
      expect(storeTimestampMs, `${name} is late`).toBeLessThanOrEqual((due[at] ?? 0) + allowedMs)
    }
  }
}

/** Identifies a send and each of its retries. */
function nameOf({ properties, reconsumeTimes }: StoredMessage): string {
  return `${findProperty(properties, 'UNIQ_KEY')} ${reconsumeTimes}`
}
