/**
 * Feeds one workload's sends, deliveries and replica contents to the history checker, and turns its findings into
 * violations.
 *
 * A message acknowledged while the group may have been in an async mode may be lost, within the interval and the
 * bound of one loss that the group declares. Consumed messages must still survive, unless damaged logs decided that
 * election.
 */
import { present } from '../../src/lib/assert.ts'
import { HistoryChecker, type Report } from '../../src/tools/history/checker.ts'
import type { HistoryEvent, MessageId } from '../../src/tools/history/events.ts'
import type { FindingKind } from '../../src/tools/history/findings.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { idOf } from '../../testkit/workloads/bodies.ts'
import { allowedLossesOf, type DeclaredLoss, noLoss } from './declared-loss.ts'
import type { ModeTracker } from './mode-tracker.ts'
import type { Queue } from './read-queue.ts'

export interface HistoryDeps {
  readonly modes: Pick<ModeTracker, 'strictEpoch' | 'wasAsync' | 'wasReplicationAsync'>
  readonly scheduler: { readonly nowMs: number }
  readonly topic: string
  /** Consumes the topic from its start, and calls its handlers in queue order. */
  readonly group: string
  readonly bodyBytes: number
}

export interface SentMessage extends MessageId {
  readonly id: string
  /** `ModeTracker.strictEpoch` when the send started. */
  readonly epoch: number | undefined
}

type Placed = Queue & { readonly queueOffset: number }

/** The rules that the other checkers of the simulator share. Any other finding keeps its name. */
const RULES: Partial<Record<FindingKind, string>> = {
  lost: 'loss',
  moved: 'loss',
  overBound: 'loss-bound',
  duplicated: 'duplicate',
  resurrected: 'rejected',
  changed: 'position',
  disordered: 'order',
  reordered: 'order',
  undelivered: 'liveness',
  stalled: 'liveness',
}

const queueName = ({ topic, queueId }: Queue): string => `${topic}/${queueId}`

export class History {
  /** The messages that were sent and acknowledged in the default mode. */
  readonly durableIds: string[] = []
  readonly #deps: HistoryDeps
  readonly #sent: SentMessage[] = []
  readonly #byId = new Map<string, SentMessage>()
  /** By id. `toMs` is Infinity until the send is acknowledged. */
  readonly #sendTimes = new Map<string, { readonly fromMs: number; toMs: number }>()
  readonly #checker = new HistoryChecker({ maxFindings: 1, nameOf: (id) => this.#idOf(id) })
  /** As reported by the replica that was audited last. */
  #declared = noLoss
  #lost: ReadonlySet<number> = new Set()
  #highestOffset = 0

  constructor(deps: HistoryDeps) {
    this.#deps = deps
    this.#append({ type: 'subscribed', atMs: 0, group: deps.group, from: 'first', order: 'queue' })
  }

  get topic(): string {
    return this.#deps.topic
  }

  get totals(): HistoryChecker['totals'] {
    return this.#checker.totals
  }

  /** The highest queue offset that a replica has returned. */
  get highestOffset(): number {
    return this.#highestOffset
  }

  /** Whether the group has received every acknowledged message that the audit found. */
  get isDrained(): boolean {
    return [...this.#checker.backlog(this.#deps.group)].every(({ sequence }) => this.#lost.has(sequence))
  }

  get #atMs(): number {
    return this.#deps.scheduler.nowMs
  }

  begin(id: string): SentMessage {
    const sent = { id, producer: 0, sequence: this.#sent.length, epoch: this.#deps.modes.strictEpoch }
    this.#sent.push(sent)
    this.#byId.set(id, sent)
    this.#sendTimes.set(id, { fromMs: this.#atMs, toMs: Infinity })
    this.#append({ type: 'sent', atMs: this.#atMs, ...sent })
    return sent
  }

  /** Throws if the position holds another message. */
  acknowledged(sent: SentMessage, queue: Queue, queueOffset: number): void {
    const isDurable = sent.epoch !== undefined && sent.epoch === this.#deps.modes.strictEpoch
    if (isDurable) this.durableIds.push(sent.id)
    const position = { queue: queueName(queue), queueOffset }
    this.sendTimeOf(sent.id).toMs = this.#atMs
    // If this copy is lost, an earlier attempt that was delayed in the network may still be stored elsewhere.
    this.#append({ type: 'acknowledged', atMs: this.#atMs, isDurable, mayBeDuplicate: true, ...position, ...sent })
  }

  /** From the start of a send until its acknowledgement. */
  sendTimeOf(id: string): { readonly fromMs: number; toMs: number } {
    return present(this.#sendTimes.get(id), 'a recorded send')
  }

  ended(sent: SentMessage, outcome: 'failed' | 'indeterminate'): void {
    this.#append({ type: outcome, atMs: this.#atMs, code: outcome, ...sent })
  }

  /** Throws if the body differs from the one sent, or the position held another message. */
  delivered(message: Placed & { readonly body: Buffer }): void {
    this.#append({ type: 'delivered', group: this.#deps.group, ...this.#placed(message) })
  }

  healed(resumeWithinMs: number): void {
    this.#append({ type: 'healed', atMs: this.#atMs, resumeWithinMs })
  }

  /** Messages that are first seen after this call need not be in the audited replicas. */
  beginAudit(): void {
    this.#append({ type: 'audit', atMs: this.#atMs })
  }

  expired(queue: Queue, minimum: number): void {
    this.#append({ type: 'expired', atMs: this.#atMs, queue: queueName(queue), queueOffset: minimum })
  }

  /** Records the final contents of one queue of a replica. */
  read(
    replica: string,
    queue: Queue,
    contents: { readonly minimum: number; readonly messages: readonly { queueOffset: number; body: Buffer }[] },
  ): void {
    this.expired(queue, contents.minimum)
    for (const { queueOffset, body } of contents.messages) {
      this.#highestOffset = Math.max(this.#highestOffset, queueOffset)
      this.#checker.append({ type: 'received', reader: replica, ...this.#placed({ ...queue, queueOffset, body }) })
    }
  }

  /** Checks the replicas that have been read. Returns the acknowledged messages that were legitimately lost. */
  checkReplicas(declared: DeclaredLoss): readonly string[] {
    this.#declared = declared
    const { lost } = this.#check(false)
    this.#lost = new Set(lost.map(({ sequence }) => sequence))
    return lost.map((id) => this.#idOf(id))
  }

  /** Checks that the group has received everything. Call it after the audit. */
  checkDeliveries(): void {
    this.#check(true)
  }

  #check(isDrained: boolean): Report {
    const { modes, bodyBytes } = this.#deps
    // An election with untrusted logs may undo the change to sync replication.
    const mayHaveUndoneChange = this.#declared.isUntrusted && modes.wasAsync.replication
    const allowedLosses = allowedLossesOf(this.#declared, bodyBytes).filter(
      (loss) => loss.isUnclean || modes.wasReplicationAsync(loss) || mayHaveUndoneChange,
    )
    const report = this.#checker.report({ isComplete: true, isDrained, isIdempotent: true, allowedLosses })
    const [finding] = report.findings
    if (finding !== undefined) throw new Violation(RULES[finding.kind] ?? finding.kind, finding.text)
    return report
  }

  /** Stops the run at the first position that has two messages, so that the trace ends there. */
  #append(event: HistoryEvent): void {
    const conflict = this.#checker.append(event)
    if (conflict !== undefined) throw new Violation('position', conflict)
  }

  #placed(message: Placed & { readonly body: Buffer }) {
    const id = idOf(message.body)
    const queue = queueName(message)
    const { queueOffset } = message
    const sent = this.#byId.get(id)
    if (sent === undefined) {
      throw new Violation('content', `${queue}:${queueOffset} contains ${id}, which was never sent`)
    }
    return { atMs: this.#atMs, queue, queueOffset, producer: sent.producer, sequence: sent.sequence }
  }

  #idOf({ sequence }: MessageId): string {
    return present(this.#sent[sequence], 'a recorded send').id
  }
}
