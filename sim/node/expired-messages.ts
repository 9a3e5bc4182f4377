/**
 * Tracks messages that retention deleted after they reached their topic; these need not be delivered. Delayed and half
 * messages in RocketMQ's system topics are excluded, because they must survive retention. So is every message while
 * neither the configured retention nor a full disk justifies a deletion.
 */
import { directoryOf } from '../../testkit/disk/volume.ts'
import { hasExpired } from '../../testkit/checkers/removals.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Scheduler } from '../runtime/scheduler.ts'
import type { Counts } from '../runtime/counts.ts'
import type { Disk } from './disk.ts'
import { GAP_STEP, referenceEntries, SEGMENT } from './reference-queues.ts'

const PENDING_TOPICS: ReadonlySet<string> = new Set([
  'SCHEDULE_TOPIC_XXXX',
  'rmq_sys_wheel_timer',
  'RMQ_SYS_TRANS_HALF_TOPIC',
])

/** Counted by the faults that leave a disk with little or no space. */
export const FULL_DISK = 'disk filled'

export class ExpiredMessages {
  readonly #counts: Counts
  readonly #scheduler: Scheduler
  readonly #reservedMs: number
  readonly #ids = new Set<string>()

  constructor(counts: Counts, scheduler: Scheduler, reservedMs: number) {
    this.#counts = counts
    this.#scheduler = scheduler
    this.#reservedMs = reservedMs
  }

  /** No message is older than the run. */
  get #isJustified(): boolean {
    const { nowMs, skippedMs } = this.#scheduler
    return this.#counts.of(FULL_DISK) > 0 || hasExpired(this.#reservedMs, nowMs + skippedMs)
  }

  /** Judges the minimum queueOffsets of queues whose topics have no limits, by queue name. */
  checkMinimums(minimums: ReadonlyMap<string, number>): void {
    for (const [queue, minimum] of minimums) {
      // A queue that was empty at a recovery starts after the gap. The early gap follows a message.
      if ((minimum % GAP_STEP === 0 && minimum !== GAP_STEP) || this.#isJustified) continue
      throw new Violation('removal', `${queue} starts at ${minimum}, but nothing has expired and no disk was full`)
    }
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
    if (!this.#isJustified) return
    for (const { records } of referenceEntries(inode.bytes, Infinity)) {
      for (const { topic, body } of records) {
        const text = body.toString('latin1')
        if (!PENDING_TOPICS.has(topic)) this.#ids.add(text.slice(0, Math.max(0, text.indexOf(' '))))
      }
    }
  }
}
