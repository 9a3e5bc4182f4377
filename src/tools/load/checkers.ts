/**
 * Checks a recorded history for consistency. A message is identified by (producer, sequence) and a position by (queue,
 * queueOffset).
 *
 * | Finding | Meaning |
 * | --- | --- |
 * | lost | acknowledged, but not received by a reader that read everything |
 * | duplicated | stored at two positions although no send attempt had an unknown outcome |
 * | resurrected | stored although the send was reported as definitely failed |
 * | moved | found at a different position than the acknowledged one |
 * | changed | one position held different messages, over time or for different readers |
 * | disordered | stored before a message that the same producer sent earlier to the same queue |
 * | hole | a reader skipped a queueOffset |
 *
 * Messages from other producers and the padding of bodies are not checked.
 */
import type { HistoryEvent } from './history.ts'
import type { WorkloadMessageId } from './workload.ts'

export type FindingKind = 'lost' | 'duplicated' | 'resurrected' | 'moved' | 'changed' | 'disordered' | 'hole'

export interface Finding {
  readonly kind: FindingKind
  /** Identifies the message and position. */
  readonly text: string
}

export interface Report {
  /** At most `maxFindings` of each kind; `counts` has the totals. */
  readonly findings: readonly Finding[]
  readonly counts: Readonly<Record<FindingKind, number>>
  /** The distinct messages that at least one reader missed. */
  readonly lost: readonly WorkloadMessageId[]
  readonly sent: number
  readonly acknowledged: number
  readonly failed: number
  /** Sends with an unknown outcome: they failed, but may have been stored. */
  readonly undecided: number
  readonly received: number
  /** Repeated deliveries of a position to the same reader, which at-least-once delivery allows. */
  readonly redelivered: number
  /** Messages stored twice because a send was retried after a lost response, which is allowed. */
  readonly allowedDuplicates: number
}

export interface CheckOptions {
  /**
   * Whether a producer waits for each acknowledgement before its next send to the same queue. Order is checked only for
   * those producers.
   */
  readonly isOrdered: (producer: number) => boolean
  /** Whether readers are expected to receive every message. If false, `lost` and `hole` are not checked. */
  readonly isComplete: boolean
  /**
   * Whether retention may have deleted old messages. If true, offsets below a reader's first one are not reported as
   * lost.
   */
  readonly hasRetention?: boolean
  readonly maxFindings?: number
}

/** Producer and sequence packed into one number, so that long histories fit in memory. */
type MessageNumber = number
const SEQUENCES = 2 ** 40

type SendOutcome = 'acknowledged' | 'failed' | 'undecided' | 'acknowledgedAfterRetry'

interface Reader {
  /** queue → queueOffset → message. */
  readonly positions: Map<string, Map<number, MessageNumber>>
  /** queue → lowest queueOffset received. */
  readonly firstOffsets: Map<string, number>
  redelivered: number
}

const noFindings: Readonly<Record<FindingKind, number>> = {
  lost: 0,
  duplicated: 0,
  resurrected: 0,
  moved: 0,
  changed: 0,
  disordered: 0,
  hole: 0,
}

/** Checks the history in a single pass over `events`. */
export async function checkHistory(
  events: AsyncIterable<HistoryEvent> | Iterable<HistoryEvent>,
  options: CheckOptions,
): Promise<Report> {
  const checker = new HistoryChecker(options)
  for await (const event of events) checker.add(event)
  return checker.report()
}

class HistoryChecker {
  readonly #options: CheckOptions
  readonly #outcomes = new Map<MessageNumber, SendOutcome>()
  /** In acknowledgement order. */
  readonly #acknowledgedAt = new Map<MessageNumber, string>()
  readonly #readers = new Map<string, Reader>()
  readonly #findings: Finding[] = []
  readonly #counts: Record<FindingKind, number> = { ...noFindings }
  readonly #lost = new Set<MessageNumber>()
  #sent = 0
  #received = 0

  constructor(options: CheckOptions) {
    this.#options = options
  }

  add(event: HistoryEvent): void {
    if (event.type === 'note') return
    if (event.type === 'sent') {
      this.#sent += 1
      return
    }
    const message = event.producer * SEQUENCES + event.sequence
    if (event.type === 'received') return this.#addReceived(event, message)
    if (event.type === 'acknowledged') {
      this.#outcomes.set(message, event.mayBeTwice ? 'acknowledgedAfterRetry' : 'acknowledged')
      this.#acknowledgedAt.set(message, position(event.queue, event.queueOffset))
      return
    }
    this.#outcomes.set(message, event.type)
  }

  #addReceived(event: Extract<HistoryEvent, { type: 'received' }>, message: MessageNumber): void {
    this.#received += 1
    const reader = this.#readers.get(event.reader) ?? { positions: new Map(), firstOffsets: new Map(), redelivered: 0 }
    this.#readers.set(event.reader, reader)
    const queue = reader.positions.get(event.queue) ?? new Map<number, MessageNumber>()
    reader.positions.set(event.queue, queue)
    reader.firstOffsets.set(event.queue, Math.min(event.queueOffset, reader.firstOffsets.get(event.queue) ?? Infinity))
    const before = queue.get(event.queueOffset)
    if (before === undefined) queue.set(event.queueOffset, message)
    else if (before === message) reader.redelivered += 1
    else {
      const at = position(event.queue, event.queueOffset)
      this.#addFinding(
        'changed',
        `${at} held ${describeMessage(before)}, then ${describeMessage(message)}, for reader ${event.reader}`,
      )
    }
  }

  report(): Report {
    const allowedDuplicates = new Set<MessageNumber>()
    for (const [readerName, reader] of this.#readers) this.#checkReader(readerName, reader, allowedDuplicates)
    this.#compareReaders()
    this.#checkOrder()
    const outcomes = [...this.#outcomes.values()]
    const countOf = (...kinds: SendOutcome[]): number => outcomes.filter((outcome) => kinds.includes(outcome)).length
    return {
      findings: this.#findings,
      counts: this.#counts,
      lost: [...this.#lost].map(unpackMessage),
      sent: this.#sent,
      acknowledged: countOf('acknowledged', 'acknowledgedAfterRetry'),
      failed: countOf('failed'),
      undecided: countOf('undecided'),
      received: this.#received,
      redelivered: [...this.#readers.values()].reduce((sum, reader) => sum + reader.redelivered, 0),
      allowedDuplicates: allowedDuplicates.size,
    }
  }

  #checkReader(readerName: string, reader: Reader, allowedDuplicates: Set<MessageNumber>): void {
    const seen = new Map<MessageNumber, string>()
    for (const [queue, offsets] of reader.positions) {
      for (const [queueOffset, message] of offsets) {
        const current = position(queue, queueOffset)
        const earlier = seen.get(message)
        if (earlier === undefined) seen.set(message, current)
        else this.#checkDuplicate(message, earlier, current, allowedDuplicates)
        if (this.#outcomes.get(message) === 'failed') {
          this.#addFinding('resurrected', `${describeMessage(message)} was reported as not stored and is at ${current}`)
        }
      }
      if (this.#options.isComplete) this.#findHoles(readerName, queue, offsets)
    }
    for (const [message, acknowledgedAt] of this.#acknowledgedAt) {
      const at = seen.get(message)
      if (at === undefined) {
        if (this.#options.isComplete && !this.#isDropped(reader, acknowledgedAt)) {
          this.#lost.add(message)
          this.#addFinding(
            'lost',
            `${describeMessage(message)}, acknowledged at ${acknowledgedAt}, for reader ${readerName}`,
          )
        }
      } else if (at !== acknowledgedAt && this.#outcomes.get(message) === 'acknowledged') {
        this.#addFinding('moved', `${describeMessage(message)} was acknowledged at ${acknowledgedAt} and is at ${at}`)
      }
    }
  }

  #isDropped(reader: Reader, acknowledgedAt: string): boolean {
    if (this.#options.hasRetention !== true) return false
    const { queue, queueOffset } = parsePosition(acknowledgedAt)
    return queueOffset < (reader.firstOffsets.get(queue) ?? 0)
  }

  #checkDuplicate(message: MessageNumber, first: string, second: string, allowedDuplicates: Set<MessageNumber>): void {
    const outcome = this.#outcomes.get(message)
    if (outcome === 'acknowledgedAfterRetry' || outcome === 'undecided') allowedDuplicates.add(message)
    else this.#addFinding('duplicated', `${describeMessage(message)} is at ${first} and at ${second}`)
  }

  #findHoles(readerName: string, queue: string, offsets: ReadonlyMap<number, MessageNumber>): void {
    const sorted = [...offsets.keys()].sort((a, b) => a - b)
    for (const [at, queueOffset] of sorted.entries()) {
      const before = sorted[at - 1]
      if (before !== undefined && queueOffset !== before + 1) {
        this.#addFinding('hole', `${queue}: reader ${readerName} saw ${before}, then ${queueOffset}`)
      }
    }
  }

  /** Skips lost messages, because their positions are reused. */
  #checkOrder(): void {
    const latest = new Map<string, { readonly sequence: number; readonly queueOffset: number }>()
    for (const [message, acknowledgedAt] of this.#acknowledgedAt) {
      const { producer, sequence } = unpackMessage(message)
      if (!this.#options.isOrdered(producer) || this.#lost.has(message)) continue
      const { queue, queueOffset } = parsePosition(acknowledgedAt)
      const key = `${queue}\n${producer}`
      const last = latest.get(key)
      if (last !== undefined && last.sequence < sequence && last.queueOffset >= queueOffset) {
        this.#addFinding(
          'disordered',
          `${queue}: sequence ${sequence} of producer ${producer} at ${queueOffset}, ` +
            `sequence ${last.sequence} at ${last.queueOffset}`,
        )
      }
      if (last === undefined || last.sequence < sequence) latest.set(key, { sequence, queueOffset })
    }
  }

  /** Checks that all readers received the same message at each position. */
  #compareReaders(): void {
    const merged = new Map<string, Map<number, MessageNumber>>()
    for (const reader of this.#readers.values()) {
      for (const [queue, offsets] of reader.positions) {
        const known = merged.get(queue) ?? new Map<number, MessageNumber>()
        merged.set(queue, known)
        for (const [queueOffset, message] of offsets) {
          const other = known.get(queueOffset)
          if (other === undefined) known.set(queueOffset, message)
          else if (other !== message) {
            this.#addFinding(
              'changed',
              `${position(queue, queueOffset)} is ${describeMessage(other)} for one reader, ${describeMessage(message)} for another`,
            )
          }
        }
      }
    }
  }

  #addFinding(kind: FindingKind, text: string): void {
    this.#counts[kind] += 1
    if (this.#counts[kind] <= (this.#options.maxFindings ?? 100)) this.#findings.push({ kind, text })
  }
}

function position(queue: string, queueOffset: number): string {
  return `${queue}:${queueOffset}`
}

function parsePosition(text: string): { readonly queue: string; readonly queueOffset: number } {
  const colon = text.lastIndexOf(':')
  return { queue: text.slice(0, colon), queueOffset: Number(text.slice(colon + 1)) }
}

function unpackMessage(message: MessageNumber): WorkloadMessageId {
  return { producer: Math.floor(message / SEQUENCES), sequence: message % SEQUENCES }
}

function describeMessage(message: MessageNumber): string {
  const { producer, sequence } = unpackMessage(message)
  return `message ${producer}/${sequence}`
}
