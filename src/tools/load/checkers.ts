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
import type { MessageName } from './workload.ts'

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
  readonly lost: readonly MessageName[]
  readonly sent: number
  readonly acknowledged: number
  readonly failed: number
  readonly undecided: number
  readonly received: number
  /** Repeated deliveries of a position to the same reader, which at-least-once delivery allows. */
  readonly redelivered: number
  /** Messages stored twice because a send was retried after a lost response, which is allowed. */
  readonly doubled: number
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
  readonly beginsLate?: boolean
  readonly maxFindings?: number
}

/** Producer and sequence packed into one number, so that long histories fit in memory. */
type MessageNumber = number
const SEQUENCES = 2 ** 40

type Fate = 'acknowledged' | 'failed' | 'undecided' | 'acknowledgedAfterRetry'

interface Reader {
  /** queue → queueOffset → message. */
  readonly places: Map<string, Map<number, MessageNumber>>
  /** queue → lowest queueOffset received. */
  readonly firsts: Map<string, number>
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
  const book = new Book(options)
  for await (const event of events) book.take(event)
  return book.report()
}

class Book {
  readonly #options: CheckOptions
  readonly #fates = new Map<MessageNumber, Fate>()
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

  take(event: HistoryEvent): void {
    if (event.type === 'note') return
    if (event.type === 'sent') {
      this.#sent += 1
      return
    }
    const message = event.producer * SEQUENCES + event.sequence
    if (event.type === 'received') return this.#takeReceived(event, message)
    if (event.type === 'acknowledged') {
      this.#fates.set(message, event.mayBeTwice ? 'acknowledgedAfterRetry' : 'acknowledged')
      this.#acknowledgedAt.set(message, place(event.queue, event.queueOffset))
      return
    }
    this.#fates.set(message, event.type)
  }

  #takeReceived(event: Extract<HistoryEvent, { type: 'received' }>, message: MessageNumber): void {
    this.#received += 1
    const reader = this.#readers.get(event.reader) ?? { places: new Map(), firsts: new Map(), redelivered: 0 }
    this.#readers.set(event.reader, reader)
    const queue = reader.places.get(event.queue) ?? new Map<number, MessageNumber>()
    reader.places.set(event.queue, queue)
    reader.firsts.set(event.queue, Math.min(event.queueOffset, reader.firsts.get(event.queue) ?? Infinity))
    const before = queue.get(event.queueOffset)
    if (before === undefined) queue.set(event.queueOffset, message)
    else if (before === message) reader.redelivered += 1
    else {
      const at = place(event.queue, event.queueOffset)
      this.#find('changed', `${at} held ${name(before)}, then ${name(message)}, for reader ${event.reader}`)
    }
  }

  report(): Report {
    const doubled = new Set<MessageNumber>()
    for (const [readerName, reader] of this.#readers) this.#judgeReader(readerName, reader, doubled)
    this.#compareReaders()
    this.#checkOrder()
    const fates = [...this.#fates.values()]
    const countOf = (...wanted: Fate[]): number => fates.filter((fate) => wanted.includes(fate)).length
    return {
      findings: this.#findings,
      counts: this.#counts,
      lost: [...this.#lost].map(nameOf),
      sent: this.#sent,
      acknowledged: countOf('acknowledged', 'acknowledgedAfterRetry'),
      failed: countOf('failed'),
      undecided: countOf('undecided'),
      received: this.#received,
      redelivered: [...this.#readers.values()].reduce((sum, reader) => sum + reader.redelivered, 0),
      doubled: doubled.size,
    }
  }

  #judgeReader(readerName: string, reader: Reader, doubled: Set<MessageNumber>): void {
    const seen = new Map<MessageNumber, string>()
    for (const [queue, offsets] of reader.places) {
      for (const [queueOffset, message] of offsets) {
        const here = place(queue, queueOffset)
        const elsewhere = seen.get(message)
        if (elsewhere === undefined) seen.set(message, here)
        else this.#judgeTwice(message, elsewhere, here, doubled)
        if (this.#fates.get(message) === 'failed') {
          this.#find('resurrected', `${name(message)} was reported as not stored and is at ${here}`)
        }
      }
      if (this.#options.isComplete) this.#findHoles(readerName, queue, offsets)
    }
    for (const [message, acknowledgedAt] of this.#acknowledgedAt) {
      const at = seen.get(message)
      if (at === undefined) {
        if (this.#options.isComplete && !this.#isDropped(reader, acknowledgedAt)) {
          this.#lost.add(message)
          this.#find('lost', `${name(message)}, acknowledged at ${acknowledgedAt}, for reader ${readerName}`)
        }
      } else if (at !== acknowledgedAt && this.#fates.get(message) === 'acknowledged') {
        this.#find('moved', `${name(message)} was acknowledged at ${acknowledgedAt} and is at ${at}`)
      }
    }
  }

  #isDropped(reader: Reader, acknowledgedAt: string): boolean {
    if (this.#options.beginsLate !== true) return false
    const { queue, queueOffset } = placeOf(acknowledgedAt)
    return queueOffset < (reader.firsts.get(queue) ?? 0)
  }

  #judgeTwice(message: MessageNumber, first: string, second: string, doubled: Set<MessageNumber>): void {
    const fate = this.#fates.get(message)
    if (fate === 'acknowledgedAfterRetry' || fate === 'undecided') doubled.add(message)
    else this.#find('duplicated', `${name(message)} is at ${first} and at ${second}`)
  }

  #findHoles(readerName: string, queue: string, offsets: ReadonlyMap<number, MessageNumber>): void {
    const sorted = [...offsets.keys()].sort((a, b) => a - b)
    for (const [at, queueOffset] of sorted.entries()) {
      const before = sorted[at - 1]
      if (before !== undefined && queueOffset !== before + 1) {
        this.#find('hole', `${queue}: reader ${readerName} saw ${before}, then ${queueOffset}`)
      }
    }
  }

  /** Skips lost messages, because their positions are reused. */
  #checkOrder(): void {
    const lasts = new Map<string, { readonly sequence: number; readonly queueOffset: number }>()
    for (const [message, acknowledgedAt] of this.#acknowledgedAt) {
      const { producer, sequence } = nameOf(message)
      if (!this.#options.isOrdered(producer) || this.#lost.has(message)) continue
      const { queue, queueOffset } = placeOf(acknowledgedAt)
      const key = `${queue}\n${producer}`
      const last = lasts.get(key)
      if (last !== undefined && last.sequence < sequence && last.queueOffset >= queueOffset) {
        this.#find(
          'disordered',
          `${queue}: sequence ${sequence} of producer ${producer} at ${queueOffset}, ` +
            `sequence ${last.sequence} at ${last.queueOffset}`,
        )
      }
      if (last === undefined || last.sequence < sequence) lasts.set(key, { sequence, queueOffset })
    }
  }

  /** Checks that all readers received the same message at each position. */
  #compareReaders(): void {
    const everybody = new Map<string, Map<number, MessageNumber>>()
    for (const reader of this.#readers.values()) {
      for (const [queue, offsets] of reader.places) {
        const known = everybody.get(queue) ?? new Map<number, MessageNumber>()
        everybody.set(queue, known)
        for (const [queueOffset, message] of offsets) {
          const other = known.get(queueOffset)
          if (other === undefined) known.set(queueOffset, message)
          else if (other !== message) {
            this.#find(
              'changed',
              `${place(queue, queueOffset)} is ${name(other)} for one reader, ${name(message)} for another`,
            )
          }
        }
      }
    }
  }

  #find(kind: FindingKind, text: string): void {
    this.#counts[kind] += 1
    if (this.#counts[kind] <= (this.#options.maxFindings ?? 100)) this.#findings.push({ kind, text })
  }
}

function place(queue: string, queueOffset: number): string {
  return `${queue}:${queueOffset}`
}

function placeOf(text: string): { readonly queue: string; readonly queueOffset: number } {
  const colon = text.lastIndexOf(':')
  return { queue: text.slice(0, colon), queueOffset: Number(text.slice(colon + 1)) }
}

function nameOf(message: MessageNumber): MessageName {
  return { producer: Math.floor(message / SEQUENCES), sequence: message % SEQUENCES }
}

function name(message: MessageNumber): string {
  const { producer, sequence } = nameOf(message)
  return `message ${producer}/${sequence}`
}
