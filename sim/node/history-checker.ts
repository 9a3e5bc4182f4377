/**
 * Checks the history of sends and reads. During the run:
 * - a position (topic, queue, queueOffset) always holds the same message (I2);
 * - a send that starts after another was acknowledged gets a higher queueOffset in the same queue (I3);
 * - bodies are read exactly as sent (I10).
 *
 * At the end, on every replica: no acknowledged message is lost (I1), and no message is stored twice, although sends
 * are retried (I7).
 *
 * A message acknowledged while the group may have been in an async mode may be lost, within the bound that the group
 * declares (I9). Consumed messages must still survive, except under async flush after an election with untrusted logs.
 * The time window of a declared loss is not checked.
 */
import { Violation } from '../../testkit/checkers/violation.ts'
import type { DeclaredLoss } from './declared-loss.ts'
import type { ReplicaContents } from './replica-contents.ts'
import type { ModeTracker } from './mode-tracker.ts'

export interface SentMessage {
  readonly id: string
  readonly bytes: number
  readonly startedMs: number
  /** `ModeTracker.strictEpoch` when the send started. */
  readonly epoch: number | undefined
  outcome: 'pending' | 'acknowledged' | 'failed' | 'unknown'
  /** Acknowledged under sync flush and sync replication. */
  isDurable: boolean
  position: string | undefined
}

interface HighWaterMark {
  queueOffset: number
  ackedMs: number
}

export class HistoryChecker {
  readonly #modes: Pick<ModeTracker, 'strictEpoch' | 'wasAsync'>
  readonly sent = new Map<string, SentMessage>()
  readonly #positions = new Map<string, string>()
  #isClosed = false
  /** For each queue, the successive highest queueOffsets of durable sends, in acknowledgement order. */
  readonly #highWaterMarks = new Map<string, HighWaterMark[]>()
  /** Raised at the end unless an election relied on untrusted logs. */
  #deferredViolation: Violation | undefined

  constructor(modes: Pick<ModeTracker, 'strictEpoch' | 'wasAsync'>) {
    this.#modes = modes
  }

  get acknowledged(): number {
    return [...this.sent.values()].filter(({ outcome }) => outcome === 'acknowledged').length
  }

  begin(id: string, nowMs: number, bytes: number): SentMessage {
    const epoch = this.#modes.strictEpoch
    const sent: SentMessage = {
      id,
      bytes,
      startedMs: nowMs,
      epoch,
      outcome: 'pending',
      isDurable: false,
      position: undefined,
    }
    this.sent.set(id, sent)
    return sent
  }

  acked(sent: SentMessage, queue: string, queueOffset: number, nowMs: number): void {
    sent.outcome = 'acknowledged'
    sent.position = `${queue}/${queueOffset}`
    sent.isDurable = sent.epoch !== undefined && sent.epoch === this.#modes.strictEpoch
    // A message acknowledged by the leader alone may be replaced until it is committed; a read proves that it was.
    if (!sent.isDurable) return
    this.recordRead(queue, queueOffset, sent.id)
    const marks = this.#highWaterMarks.get(queue) ?? []
    const before = marks.findLast(({ ackedMs }) => ackedMs < sent.startedMs)
    if (before !== undefined && before.queueOffset > queueOffset) {
      throw new Violation(
        'order',
        `${sent.id} is stored at ${sent.position}, before queueOffset ${before.queueOffset}, which was acknowledged before it was sent`,
      )
    }
    if (queueOffset > (marks.at(-1)?.queueOffset ?? -1)) marks.push({ queueOffset, ackedMs: nowMs })
    this.#highWaterMarks.set(queue, marks)
  }

  /** Call before the audit. Messages first read after this point need not be in the audited replicas. */
  close(): void {
    this.#isClosed = true
  }

  /** Records a read of message `id` at this position. */
  recordRead(queue: string, queueOffset: number, id: string): void {
    if (!this.sent.has(id))
      throw new Violation('content', `${queue}/${queueOffset} contains ${id}, which was never sent`)
    const position = `${queue}/${queueOffset}`
    const other = this.#positions.get(position)
    if (!this.#isClosed) this.#positions.set(position, id)
    if (other === undefined || other === id) return
    const violation = new Violation('position', `${position} changed from ${other} to ${id}`)
    if (!this.#modes.wasAsync.flush || this.sent.get(other)?.isDurable === true) throw violation
    this.#deferredViolation ??= violation
  }

  /**
   * Checks the final contents of one replica against the history and the declared loss. Returns the acknowledged
   * messages that were legitimately lost.
   */
  checkReplica(replica: string, contents: ReplicaContents, declared: DeclaredLoss): readonly SentMessage[] {
    if (this.#deferredViolation !== undefined && !declared.isUntrusted) throw this.#deferredViolation
    const counts = new Map<string, number>()
    for (const id of contents.ids) counts.set(id, (counts.get(id) ?? 0) + 1)
    const lost: SentMessage[] = []
    for (const sent of this.sent.values()) {
      const count = counts.get(sent.id) ?? 0
      if (sent.outcome === 'failed' && count > 0) {
        throw new Violation('rejected', `${replica} contains ${sent.id}, whose send definitely failed`)
      }
      if (count > 1) throw new Violation('duplicate', `${replica} contains ${sent.id} ${count} times`)
      if (sent.outcome === 'acknowledged' && !contents.containsOrExpired(sent.position ?? '', sent.id)) lost.push(sent)
    }
    this.#checkLoss(replica, lost, declared)
    for (const [position, id] of declared.isUntrusted ? [] : this.#positions) {
      if (!contents.containsOrExpired(position, id))
        throw new Violation('position', `${replica} is missing ${id}, which was read at ${position}`)
    }
    return lost
  }

  #checkLoss(replica: string, lost: readonly SentMessage[], declared: DeclaredLoss): void {
    const bytes = lost.reduce((sum, sent) => sum + sent.bytes, 0)
    const isDeclared = declared.isUntrusted || (declared.maxBytes > 0 && this.#modes.wasAsync.replication)
    const offending = lost.find(({ isDurable }) => isDurable) ?? (isDeclared ? undefined : lost[0])
    if (offending !== undefined) {
      throw new Violation(
        'loss',
        `${replica} is missing ${offending.id}, which was acknowledged at ${offending.position}`,
      )
    }
    if (bytes <= declared.maxBytes) return
    throw new Violation(
      'loss-bound',
      `${bytes} acknowledged bytes were lost, but the group declared at most ${declared.maxBytes}`,
    )
  }
}
