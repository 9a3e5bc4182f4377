/**
 * Checks a history of sends, live deliveries and reads of the store, after Jepsen's Kafka workload. It is pure and
 * incremental: `raftmq verify`, the chaos panel, the chaos suite and the simulator all feed it events as they happen.
 * `findings.ts` lists the rules. Message bodies are not checked.
 */
import { GAP_STEP } from '../../domain/queue-gaps.ts'
import { present } from '../../lib/assert.ts'
import { type AllowedLoss, exceededBounds, mayBeLost, mayBeUndone, periodText } from './allowed-losses.ts'
import { Column } from './column.ts'
import { type EventOf, FOREIGN, type HistoryEvent, type MessageId, type Position } from './events.ts'
import { type Finding, type FindingKind, Findings } from './findings.ts'
import { GroupChecker } from './group-checker.ts'
import { type Message, MessageFlag, Messages, PositionFlag, positionText, type Queue } from './messages.ts'

export interface CheckerOptions {
  /** Findings to keep of each kind. Default 100. */
  readonly maxFindings?: number
  readonly nameOf?: (id: MessageId) => string
}

export interface ReportOptions {
  /** The readers have read everything. Otherwise `lost` and `hole` are not checked. */
  readonly isComplete: boolean
  /** The consumer groups have had time to receive everything. Default: `isComplete`. */
  readonly isDrained?: boolean
  /** The broker recognizes repeated sends, so they are stored once, at the acknowledged position. */
  readonly isIdempotent?: boolean
  /** Retention may have deleted what precedes a reader's first message in a queue. */
  readonly hasRetention?: boolean
  /** No fault justifies a gap in the offsets of a queue. */
  readonly isDense?: boolean
  readonly allowedLosses?: readonly AllowedLoss[] | undefined
}

export interface Totals {
  readonly sent: number
  readonly acknowledged: number
  readonly failed: number
  /** Sends with an unknown outcome: they failed, but may have been stored. */
  readonly indeterminate: number
  /** Messages returned to readers. */
  readonly received: number
  /** Messages delivered to consumer groups, counted once for each group. */
  readonly delivered: number
  /** Repeated reads and deliveries, which at-least-once delivery allows. */
  readonly redelivered: number
}

export interface Report extends Totals {
  /** At most `maxFindings` of each kind; `counts` has the totals. */
  readonly findings: readonly Finding[]
  readonly counts: Readonly<Record<FindingKind, number>>
  /** What would be in `counts`, if a declared loss of committed entries did not explain it. */
  readonly excused: Readonly<Record<FindingKind, number>>
  /** The acknowledged messages that at least one reader missed, even if that was allowed. */
  readonly lost: readonly MessageId[]
  /** Messages stored twice because a send was retried after a lost response, which is allowed. */
  readonly allowedDuplicates: number
}

/** Describes two messages that were seen at one position. */
type Conflict = string

/** What a reader found at a position, compared with what was known about it. */
const SAME = 1
const DIFFERENT = 2

interface Reader {
  readonly name: string
  /** By message. */
  readonly found: Column
  readonly queues: Map<Queue, { readonly positions: Column; firstOffset: number }>
}

/** Checks a finished history in a single pass. */
export async function checkHistory(
  events: AsyncIterable<HistoryEvent> | Iterable<HistoryEvent>,
  options: CheckerOptions & ReportOptions,
): Promise<Report> {
  const checker = new HistoryChecker(options)
  for await (const event of events) checker.append(event)
  return checker.report(options)
}

export class HistoryChecker {
  readonly #maxFindings: number
  readonly #messages: Messages
  readonly #foreign: Message
  readonly #readers = new Map<string, Reader>()
  readonly #groups = new Map<string, GroupChecker>()
  /** Findings that no later event can explain. */
  readonly #definite: Findings
  /** Acknowledged messages that no reader or consumer has seen. */
  readonly #unseen = new Set<Message>()
  /** Messages that were seen at more than one position. */
  readonly #repeated = new Set<Message>()
  readonly #totals = {
    sent: 0,
    acknowledged: 0,
    failed: 0,
    indeterminate: 0,
    received: 0,
    delivered: 0,
    redelivered: 0,
  }
  #isAuditing = false

  constructor({ maxFindings = 100, nameOf = defaultName }: CheckerOptions = {}) {
    this.#maxFindings = maxFindings
    this.#messages = new Messages((id) => (id.producer === FOREIGN.producer ? 'a foreign message' : nameOf(id)))
    this.#foreign = this.#messages.numberOf(FOREIGN)
    this.#definite = new Findings(maxFindings)
  }

  get totals(): Totals {
    return { ...this.#totals }
  }

  /**
   * The state of the acknowledged messages so far: `verified` ones have been seen, and `lost` ones have not, although
   * their queue has moved on. Takes time in proportion to the messages that are not verified.
   */
  get progress(): { readonly verified: number; readonly lost: number; readonly storedTwice: number } {
    let lost = 0
    for (const message of this.#unseen) if (this.#messages.seemsLost(message)) lost += 1
    return { verified: this.#totals.acknowledged - this.#unseen.size, lost, storedTwice: this.#repeated.size }
  }

  /** The messages that were seen at more than one position. */
  get storedTwice(): readonly MessageId[] {
    return Array.from(this.#repeated, (message) => this.#messages.idOf(message))
  }

  /** The acknowledged messages that `group` has yet to receive, except those that are known to be gone. */
  *backlog(group: string): Generator<MessageId> {
    for (const message of this.#group(group).backlog()) yield this.#messages.idOf(message)
  }

  /** Returns the conflict that the event reveals, if any, for callers that stop at once. `report` includes it. */
  append(event: HistoryEvent): Conflict | undefined {
    const messages = this.#messages
    switch (event.type) {
      case 'sent':
      case 'failed':
      case 'indeterminate': {
        const flags = { sent: 0, failed: MessageFlag.failed, indeterminate: MessageFlag.mayBeDuplicate }[event.type]
        const message = messages.numberOf(event)
        messages.send(message, event.atMs)
        messages.flags.mark(message, flags)
        this.#totals[event.type] += 1
        break
      }
      case 'acknowledged':
        return this.#acknowledged(event)
      case 'passed':
        messages.deliver(this.#foreign, event.atMs)
        return this.#place(this.#foreign, event, 0, event.group)
      case 'received':
        return this.#received(event)
      case 'delivered':
        return this.#delivered(event)
      case 'subscribed':
        this.#groups.getOrInsertComputed(event.group, () => new GroupChecker(event, messages, this.#definite))
        break
      case 'committed':
        this.#group(event.group).committed(event)
        break
      case 'fault':
        for (const group of this.#groups.values()) group.fault(event.atMs)
        break
      case 'healed':
        for (const group of this.#groups.values()) group.healed(event)
        break
      case 'expired': {
        const queue = messages.queue(event.queue)
        queue.minOffset = Math.max(queue.minOffset, event.queueOffset)
        break
      }
      case 'audit':
        this.#isAuditing = true
        break
      case 'note':
        break
    }
    return undefined
  }

  /** Judges the history so far, in time proportional to its length. More events may follow. */
  report(options: ReportOptions): Report {
    const { isComplete, isDrained = isComplete, allowedLosses = [] } = options
    const findings = new Findings(this.#maxFindings)
    const excused = new Findings(this.#maxFindings)
    const lost = new Set<Message>()
    for (const reader of this.#readers.values()) this.#checkReader(reader, options, findings, lost)
    // Readers of an empty topic record no events, so check an empty reader, which misses every acknowledged message.
    if (this.#readers.size === 0) this.#checkReader(newReader('every reader'), options, findings, lost)
    const lostSends = Array.from(lost, (message) => this.#messages.sendOf(message))
    for (const text of exceededBounds(allowedLosses, lostSends)) findings.add('overBound', text)
    findings.addAll(this.#definite)
    const allowedDuplicates = this.#checkQueues(options, findings, lost)
    for (const group of this.#groups.values()) group.report(findings, { excused, lost, allowedLosses, isDrained })
    return {
      findings: findings.list,
      counts: findings.counts,
      excused: excused.counts,
      lost: [...lost].map((message) => this.#messages.idOf(message)),
      allowedDuplicates,
      ...this.#totals,
    }
  }

  #group(name: string): GroupChecker {
    return present(this.#groups.get(name), 'a group subscribes before its other events')
  }

  #acknowledged(event: EventOf<'acknowledged'>): Conflict | undefined {
    const messages = this.#messages
    const message = messages.numberOf(event)
    const { mayBeDuplicate, isDurable = false } = event
    this.#totals.acknowledged += 1
    messages.acknowledge(message, event)
    const how = (mayBeDuplicate ? MessageFlag.mayBeDuplicate : 0) | (isDurable ? MessageFlag.durable : 0)
    messages.flags.mark(message, how | (this.#isAuditing ? MessageFlag.late : 0))
    if (!messages.flags.has(message, MessageFlag.seen)) this.#unseen.add(message)
    for (const group of this.#groups.values()) group.acknowledged(message)
    // A message acknowledged by the leader alone may be replaced until it is committed, so its position is recorded
    // only when a reader or consumer sees it.
    if (!isDurable) return undefined
    return this.#place(message, event, PositionFlag.final | PositionFlag.required, 'its producer')
  }

  #delivered(event: EventOf<'delivered'>): Conflict | undefined {
    const { group, queue, queueOffset } = event
    const message = this.#see(event)
    this.#messages.deliver(message, event.atMs)
    this.#totals[this.#group(group).delivered(message, event) ? 'delivered' : 'redelivered'] += 1
    if (queue === undefined || queueOffset === undefined) return undefined
    return this.#place(message, { queue, queueOffset }, PositionFlag.required, group)
  }

  #received(event: EventOf<'received'>): Conflict | undefined {
    const { reader: name, queueOffset } = event
    const message = this.#see(event)
    const conflict = this.#place(message, event, PositionFlag.final, name)
    if (event.isPartial === true) return conflict
    const reader = this.#readers.getOrInsertComputed(name, () => newReader(name))
    const queue = this.#messages.queue(event.queue)
    const read = reader.queues.getOrInsertComputed(queue, () => ({
      positions: new Column(Uint8Array),
      firstOffset: queueOffset,
    }))
    this.#totals.received += 1
    if (read.positions.get(queueOffset) === SAME && conflict === undefined) this.#totals.redelivered += 1
    read.positions.mark(queueOffset, queue.messages.get(queueOffset) === message ? SAME : DIFFERENT)
    read.firstOffset = Math.min(read.firstOffset, queueOffset)
    reader.found.set(message, 1)
    return conflict
  }

  #see(id: MessageId): Message {
    const message = this.#messages.numberOf(id)
    this.#messages.flags.mark(message, MessageFlag.seen)
    this.#unseen.delete(message)
    return message
  }

  /** Records that `witness` saw `message` at a position. */
  #place(message: Message, position: Position, flags: number, witness: string): Conflict | undefined {
    const messages = this.#messages
    const { queueOffset } = position
    const queue = messages.queue(position.queue)
    const holder = queue.messages.get(queueOffset)
    let conflict: Conflict | undefined
    if (holder !== 0 && holder !== message) {
      conflict = `${positionText(queue, queueOffset)} held ${messages.nameOf(holder)}, then ${messages.nameOf(message)} for ${witness}`
      this.#definite.add('changed', conflict)
      if (queue.flags.has(queueOffset, PositionFlag.final)) return conflict
      queue.flags.set(queueOffset, 0)
    }
    if (holder !== message && message !== this.#foreign) {
      if (messages.flags.has(message, MessageFlag.placed)) this.#repeated.add(message)
      messages.flags.mark(message, MessageFlag.placed)
    }
    queue.place(message, queueOffset)
    queue.flags.mark(queueOffset, this.#isAuditing ? flags & ~PositionFlag.required : flags)
    return conflict
  }

  #checkReader(reader: Reader, options: ReportOptions, findings: Findings, lost: Set<Message>): void {
    const { isComplete, isIdempotent = false, hasRetention = false, allowedLosses = [] } = options
    const messages = this.#messages
    const foundAt = (queue: Queue, queueOffset: number): number =>
      reader.queues.get(queue)?.positions.get(queueOffset) ?? 0
    const isExpected = (queue: Queue, queueOffset: number): boolean =>
      isComplete &&
      queueOffset >= queue.minOffset &&
      (!hasRetention || queueOffset >= (reader.queues.get(queue)?.firstOffset ?? 0))
    messages.flags.forEach((message, flags) => {
      if ((flags & MessageFlag.acknowledged) === 0 || (flags & MessageFlag.late) !== 0) return
      const { queue, queueOffset } = messages.ackOf(message)
      const isFound = reader.found.get(message) !== 0
      const there = foundAt(queue, queueOffset)
      // If the reader disagrees with others about the position, `#place` has already reported the conflict.
      if (isFound && (there > SAME || (there === SAME && !messages.isReplaced(message)))) return
      const isRepeated = (flags & MessageFlag.mayBeDuplicate) !== 0
      const text = `${messages.nameOf(message)}, acknowledged at ${positionText(queue, queueOffset)},`
      if (isFound && !isRepeated && queueOffset >= queue.minOffset) {
        findings.add('moved', `${text} is elsewhere for ${reader.name}`)
      } else if ((!isFound || isIdempotent) && isExpected(queue, queueOffset)) {
        lost.add(message)
        if (this.#mayBeLost(message, allowedLosses)) return
        const isUnreported = allowedLosses.length > 0 && (flags & MessageFlag.durable) === 0
        const detail = `, and was sent ${periodText(messages.sendOf(message))}, outside every declared loss`
        findings.add('lost', `${text} is missing for ${reader.name}${isUnreported ? detail : ''}`)
      }
    })
    for (const queue of isComplete ? messages.queues : []) {
      let previous: number | undefined
      reader.queues.get(queue)?.positions.forEach((queueOffset) => {
        const mayFollowGap = options.isDense !== true && queueOffset % GAP_STEP === 0
        if (previous !== undefined && queueOffset !== previous + 1 && !mayFollowGap) {
          findings.add('hole', `${queue.name}: ${reader.name} saw ${previous}, then ${queueOffset}`)
        }
        previous = queueOffset
      })
      queue.flags.forEach((queueOffset, flags) => {
        if ((flags & PositionFlag.required) === 0 || foundAt(queue, queueOffset) !== 0) return
        const message = queue.messages.get(queueOffset)
        // Skip a message that was already reported as lost. With an allowed loss it may not have been, and that
        // allowance does not cover consumed messages, so it is reported here.
        if (!isExpected(queue, queueOffset) || (lost.has(message) && !this.#mayBeLost(message, allowedLosses))) return
        if (mayBeUndone(allowedLosses, messages.storageOf(message))) return
        const text = `${messages.nameOf(message)}, seen at ${positionText(queue, queueOffset)}, is missing for ${reader.name}`
        findings.add('changed', text)
      })
    }
  }

  #mayBeLost(message: Message, losses: readonly AllowedLoss[]): boolean {
    const messages = this.#messages
    return !messages.flags.has(message, MessageFlag.durable) && mayBeLost(losses, messages.sendOf(message))
  }

  /** Checks what the queues hold. Returns the number of allowed duplicates. */
  #checkQueues(options: ReportOptions, findings: Findings, lost: ReadonlySet<Message>): number {
    const { isIdempotent, allowedLosses = [] } = options
    const messages = this.#messages
    const firstCopies = new Map<Message, string>()
    const allowed = new Set<Message>()
    for (const queue of messages.queues) {
      let latest: Message = 0
      queue.messages.forEach((queueOffset, message) => {
        const isFinal = queue.flags.has(queueOffset, PositionFlag.final)
        if (message === this.#foreign || (!isFinal && mayBeUndone(allowedLosses, messages.storageOf(message)))) return
        const flags = messages.flags.get(message)
        const at = (): string => positionText(queue, queueOffset)
        if ((flags & MessageFlag.sent) === 0) {
          findings.add('unsent', `${messages.nameOf(message)} was never sent and is at ${at()}`)
        } else if ((flags & MessageFlag.failed) !== 0) {
          findings.add('resurrected', `${messages.nameOf(message)} was reported as not stored and is at ${at()}`)
        }
        if (this.#repeated.has(message) && queueOffset >= queue.minOffset) {
          const first = firstCopies.getOrInsertComputed(message, at)
          const isAllowed = (flags & MessageFlag.mayBeDuplicate) !== 0 && isIdempotent !== true
          if (first !== at() && isAllowed) allowed.add(message)
          else if (first !== at()) {
            findings.add('duplicated', `${messages.nameOf(message)} is at ${first} and at ${at()}`)
          }
        }
        // Lost messages are exempt from the order check, because a copy from another attempt may be stored at any time.
        if ((flags & MessageFlag.acknowledged) === 0 || !isFinal || lost.has(message)) return
        if (messages.mayBeReplacement(message) && this.#mayBeLost(message, allowedLosses)) return
        const ack = messages.ackOf(message)
        if (ack.queue !== queue || ack.queueOffset !== queueOffset) return
        if (messages.precedes(message, latest)) {
          const text = `${messages.nameOf(message)} is at ${at()}, behind ${messages.nameOf(latest)}, which was sent after its acknowledgement`
          findings.add('disordered', text)
        }
        latest = Math.max(latest, message)
      })
    }
    return allowed.size
  }
}

const newReader = (name: string): Reader => ({ name, found: new Column(Uint8Array), queues: new Map() })

const defaultName = ({ producer, sequence }: MessageId): string => `message ${producer}/${sequence}`
