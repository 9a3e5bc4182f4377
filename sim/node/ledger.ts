/**
 * Checks the history of sends and reads. During the run:
 * - a position (topic, queue, queueOffset) always holds the same message (I2);
 * - a send that starts after another was acknowledged gets a higher queueOffset in the same queue (I3);
 * - bodies are read exactly as sent (I10).
 *
 * At the end, on every replica: no acknowledged message is lost (I1), and only sends with an unknown outcome are
 * duplicated (I7).
 *
 * A message acknowledged while the group may have been in an async mode may be lost, within the bound that the group
 * declares (I9). Consumed messages must still survive, except under async flush after an election with untrusted logs.
 * The time window of a declared loss is not checked.
 */
import { Violation } from '../../testkit/checkers/violation.ts'
import type { DeclaredLoss } from './declared-loss.ts'
import type { Holding } from './holding.ts'
import type { ModeWatch } from './mode-watch.ts'

export interface Sent {
  readonly id: string
  readonly bytes: number
  readonly beganMs: number
  /** `ModeTracker.strictEpoch` when the send started. */
  readonly epoch: number | undefined
  outcome: 'pending' | 'acknowledged' | 'failed' | 'unknown'
  /** Acknowledged under sync flush and sync replication. */
  isDurable: boolean
  mayBeTwice: boolean
  place: string | undefined
}

interface Highest {
  queueOffset: number
  ackedMs: number
}

export class Ledger {
  readonly #modes: Pick<ModeWatch, 'strictEpoch' | 'wasAsync'>
  readonly sent = new Map<string, Sent>()
  readonly #places = new Map<string, string>()
  #isClosed = false
  /** For each queue, the successive highest queueOffsets of durable sends, in acknowledgement order. */
  readonly #fronts = new Map<string, Highest[]>()
  /** Raised at the end unless an election relied on untrusted logs. */
  #doubted: Violation | undefined

  constructor(modes: Pick<ModeWatch, 'strictEpoch' | 'wasAsync'>) {
    this.#modes = modes
  }

  get acknowledged(): number {
    return [...this.sent.values()].filter(({ outcome }) => outcome === 'acknowledged').length
  }

  began(id: string, nowMs: number, bytes: number): Sent {
    const epoch = this.#modes.strictEpoch
    const sent: Sent = {
      id,
      bytes,
      beganMs: nowMs,
      epoch,
      outcome: 'pending',
      isDurable: false,
      mayBeTwice: false,
      place: undefined,
    }
    this.sent.set(id, sent)
    return sent
  }

  acked(sent: Sent, queue: string, queueOffset: number, nowMs: number): void {
    sent.outcome = 'acknowledged'
    sent.place = `${queue}/${queueOffset}`
    sent.isDurable = sent.epoch !== undefined && sent.epoch === this.#modes.strictEpoch
    // A message acknowledged by the leader alone may be replaced until it is committed; a read proves that it was.
    if (!sent.isDurable) return
    this.saw(queue, queueOffset, sent.id)
    const front = this.#fronts.get(queue) ?? []
    const before = front.findLast(({ ackedMs }) => ackedMs < sent.beganMs)
    if (before !== undefined && before.queueOffset > queueOffset) {
      throw new Violation(
        'order',
        `${sent.id} is stored at ${sent.place}, before queueOffset ${before.queueOffset}, which was acknowledged before it was sent`,
      )
    }
    if (queueOffset > (front.at(-1)?.queueOffset ?? -1)) front.push({ queueOffset, ackedMs: nowMs })
    this.#fronts.set(queue, front)
  }

  /** Call before the audit. Messages first read after this point need not be in the audited replicas. */
  close(): void {
    this.#isClosed = true
  }

  /** Records a read of message `id` at this position. */
  saw(queue: string, queueOffset: number, id: string): void {
    if (!this.sent.has(id))
      throw new Violation('content', `${queue}/${queueOffset} contains ${id}, which was never sent`)
    const place = `${queue}/${queueOffset}`
    const other = this.#places.get(place)
    if (!this.#isClosed) this.#places.set(place, id)
    if (other === undefined || other === id) return
    const violation = new Violation('position', `${place} changed from ${other} to ${id}`)
    if (!this.#modes.wasAsync.flush || this.sent.get(other)?.isDurable === true) throw violation
    this.#doubted ??= violation
  }

  /**
   * Checks the final contents of one replica against the history and the declared loss. Returns the acknowledged
   * messages that were legitimately lost.
   */
  holds(replica: string, held: Holding, declared: DeclaredLoss): readonly Sent[] {
    if (this.#doubted !== undefined && !declared.isInDoubt) throw this.#doubted
    const times = new Map<string, number>()
    for (const id of held.ids) times.set(id, (times.get(id) ?? 0) + 1)
    const lost: Sent[] = []
    for (const sent of this.sent.values()) {
      const count = times.get(sent.id) ?? 0
      if (sent.outcome === 'failed' && count > 0) {
        throw new Violation('rejected', `${replica} contains ${sent.id}, whose send definitely failed`)
      }
      if (count > 1 && sent.outcome === 'acknowledged' && !sent.mayBeTwice) {
        throw new Violation(
          'duplicate',
          `${replica} contains ${sent.id} ${count} times, but no send attempt had an unknown outcome`,
        )
      }
      if (sent.outcome === 'acknowledged' && !held.mayHold(sent.place ?? '', sent.id)) lost.push(sent)
    }
    this.#mayLose(replica, lost, declared)
    for (const [place, id] of declared.isInDoubt ? [] : this.#places) {
      if (!held.mayHold(place, id))
        throw new Violation('position', `${replica} is missing ${id}, which was read at ${place}`)
    }
    return lost
  }

  #mayLose(replica: string, lost: readonly Sent[], declared: DeclaredLoss): void {
    const bytes = lost.reduce((sum, sent) => sum + sent.bytes, 0)
    const isDeclared = declared.isInDoubt || (declared.maxBytes > 0 && this.#modes.wasAsync.replication)
    const wrong = lost.find(({ isDurable }) => isDurable) ?? (isDeclared ? undefined : lost[0])
    if (wrong !== undefined) {
      throw new Violation('loss', `${replica} is missing ${wrong.id}, which was acknowledged at ${wrong.place}`)
    }
    if (bytes <= declared.maxBytes) return
    throw new Violation(
      'loss-bound',
      `${bytes} acknowledged bytes were lost, but the group declared at most ${declared.maxBytes}`,
    )
  }
}
