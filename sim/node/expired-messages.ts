/**
 * Tracks messages that retention deleted after they reached their topic; these need not be delivered. Delayed and half
 * messages in RocketMQ's system topics are excluded, because they must survive retention.
 */
import { directoryOf } from '../../testkit/disk/volume.ts'
import type { Counts } from '../runtime/counts.ts'
import type { Disk } from './disk.ts'
import { referenceEntries, SEGMENT } from './reference-queues.ts'

const PENDING_TOPICS: ReadonlySet<string> = new Set([
  'SCHEDULE_TOPIC_XXXX',
  'rmq_sys_wheel_timer',
  'RMQ_SYS_TRANS_HALF_TOPIC',
])

export class ExpiredMessages {
  readonly #counts: Counts
  readonly #ids = new Set<string>()

  constructor(counts: Counts) {
    this.#counts = counts
  }

  has(id: string): boolean {
    return this.#ids.has(id)
  }

  /** Called before a file is deleted. Deleting any segment but the last counts as retention, here or on the leader. */
  beforeUnlink(path: string, { names }: Disk): void {
    const inode = names.get(path)
    const isLater = (other: string): boolean => other > path && directoryOf(other) === directoryOf(path)
    if (inode === undefined || !SEGMENT.test(path) || ![...names.keys()].some(isLater)) return
    this.#counts.add('expired segment deleted')
    for (const { records } of referenceEntries(inode.bytes, Infinity)) {
      for (const { topic, body } of records) {
        const text = body.toString('latin1')
        if (!PENDING_TOPICS.has(topic)) this.#ids.add(text.slice(0, Math.max(0, text.indexOf(' '))))
      }
    }
  }
}
