/**
 * Overwrites and deletes keys of a compacted topic while it is compacted. Checks that the latest message of each key
 * outlives the retention of the log at its queue offset and reaches a consumer, that a deleted key does not return, and
 * that the rest is removed.
 */
import { AdminConnection } from '../../src/client/admin/base/connection.ts'
import { Messages, pullStored } from '../../src/client/admin/messages/messages.ts'
import type { ReceivedMessage } from '../../src/client/core/received-message.ts'
import { Violation } from '../checkers/violation.ts'
import { bodyOf, idOf } from './bodies.ts'
import type { Workload } from './workload.ts'

export const COMPACTED_TOPIC = 'compacted'
const topic = COMPACTED_TOPIC
const QUEUES = 2
/** Each sender has its own keys. Low numbers are written often, so the others become old. */
const KEYS_PER_SENDER = 24
const MARKER_GRACE_MS = 300
const LONGEST_COMPACTION_PAUSE_MS = 1_500

interface Write {
  readonly id: string
  readonly isMarker: boolean
  queueOffset?: number
}

export const compaction: Workload = {
  // The common check would miss the superseded messages.
  topics: [],
  idPrefix: 'ck',
  senders: 4,
  pauseFactor: 0.5,
  async start(run) {
    const { driver, sends } = run
    const { admin, random } = driver
    const createTopic = driver.createTopic ?? ((options) => admin.createTopic(options))
    const settings = { topic, queues: QUEUES, cleanupPolicy: 'COMPACTION', deleteRetentionMs: MARKER_GRACE_MS } as const
    await driver.retry(() => createTopic(settings))
    const connection = run.own(new AdminConnection(driver.clientOptions()))
    const producer = await run.producer('compacted')
    await run.consume({ topic, group: 'compacted_readers' }, (id) => run.finish(id))

    const writes = new Map<string, Write[]>()
    const isDurable = (id: string): boolean => sends.isOwed(id)
    let compactAtMs = 0
    let finalCompaction: 'running' | 'done' | undefined

    async function compactAll(): Promise<void> {
      for (const broker of (await connection.requireRoute(topic)).brokers.keys()) {
        const request = { topic, untilMs: Number.MAX_SAFE_INTEGER - 1 }
        while (!JSON.stringify(await admin.call(broker, 'compactTopic', request)).includes('"pendingQueues":0')) {
          await driver.sleep(50)
        }
      }
    }

    async function read(address: string | undefined): Promise<ReceivedMessage[]> {
      const all: ReceivedMessage[] = []
      if (address === undefined) {
        for await (const message of new Messages(connection).range({ topic })) all.push(message)
        return all
      }
      for (let queueId = 0; queueId < QUEUES; queueId++) {
        const queue = { topic, brokerName: driver.brokerName, queueId }
        let from = 0
        for (;;) {
          const page = await pullStored(connection, address, queue, from, 32)
          if (page.length === 0) break
          all.push(...page)
          from = (page.at(-1)?.queueOffset ?? 0) + 1
        }
      }
      return all
    }

    function checkKey(key: string, sent: readonly Write[], found: readonly ReceivedMessage[]): void {
      const stored = found.map(({ body, queueOffset }) => {
        const write = sent.find(({ id }) => id === idOf(body))
        if (write === undefined) throw new Violation('phantom', `${idOf(body)} was not sent with the key ${key}`)
        if (isDurable(write.id) && write.queueOffset !== queueOffset) {
          throw new Violation('queue', `${write.id} moved from queueOffset ${write.queueOffset} to ${queueOffset}`)
        }
        return write
      })
      // A send with an unknown outcome may take effect at any time.
      const latest = sent.findLast(({ id }) => isDurable(id))
      const candidates = sent.filter((write) => write === latest || !isDurable(write.id))
      const last = stored.at(-1)
      if (
        last === undefined
          ? latest !== undefined && !candidates.some(({ isMarker }) => isMarker)
          : !candidates.includes(last)
      ) {
        throw new Violation('lost', `the latest message of ${key} is ${last?.id ?? 'missing'}, expected ${latest?.id}`)
      }
      if (finalCompaction === 'done' && stored.filter(({ id }) => isDurable(id)).length > 1) {
        throw new Violation('phantom', `compaction has left ${stored.map(({ id }) => id).join(', ')} of ${key}`)
      }
    }

    return {
      async send(id, sender) {
        if (driver.nowMs() >= compactAtMs) {
          compactAtMs = driver.nowMs() + random.next() * LONGEST_COMPACTION_PAUSE_MS
          admin.call(driver.brokerName, 'compactTopic', { topic }).catch(() => undefined)
        }
        const key = `k${sender}-${Math.floor(KEYS_PER_SENDER * random.next() ** 2)}`
        const write: Write = { id, isMarker: random.next() < 0.15 }
        const earlier = writes.get(key) ?? []
        writes.set(key, [...earlier, write])
        // A consumer need not receive a marker, or a message that another one may supersede.
        for (const superseded of earlier) run.finish(superseded.id)
        if (write.isMarker || earlier.some((other) => !isDurable(other.id))) run.finish(id)
        const properties = write.isMarker ? { TOMBSTONE: 'true' } : {}
        const result = await producer.send({ topic, body: bodyOf(id), keys: key, shardingKey: key, properties })
        write.queueOffset = result.queueOffset
        return result
      },
      isBusy() {
        if (
          finalCompaction === undefined &&
          run.isStopped &&
          ![...sends.all.values()].some(({ isPending }) => isPending)
        ) {
          finalCompaction = 'running'
          driver.retry(compactAll).then(
            () => {
              finalCompaction = 'done'
            },
            () => {
              finalCompaction = undefined
            },
          )
        }
        return finalCompaction !== 'done'
      },
      async check(address) {
        const all = await driver.retry(() => read(address))
        for (const [key, sent] of writes) {
          checkKey(
            key,
            sent,
            all.filter(({ keys }) => keys[0] === key),
          )
        }
      },
    }
  },
}
