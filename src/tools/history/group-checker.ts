/** The rules for one live consumer group. Delivery is at least once, so only first deliveries count. */
import { type AllowedLoss, mayBeLost, mayBeUndone, type Period } from './allowed-losses.ts'
import { Column } from './column.ts'
import type { EventOf } from './events.ts'
import type { Finding, Findings } from './findings.ts'
import { type Message, MessageFlag, type Messages, PositionFlag, positionText, type Queue } from './messages.ts'

const DELIVERED = 1
/** The position of the delivery is unknown, so it counts for every copy of the message. */
const ANYWHERE = 2

class Progress {
  /** queueOffset → the message that was last delivered from there. */
  readonly delivered = new Column(Uint32Array)
  /** The queueOffset after the highest one that was delivered. */
  deliveredTo = 0
  /** The highest committed offset that was reported, and the highest one that was not provisional. */
  committedTo = 0
  committedFloor = 0
  /** When the last offset was reported, and the period in which `committedFloor` was committed. */
  reportedMs = -Infinity
  floorPeriod = { fromMs: -Infinity, untilMs: -Infinity }
  /** The part of `committedFloor` that even a power loss with async flush must keep. */
  flushedFloor = 0
  /** producer → its last message that was delivered. */
  readonly latest = new Map<number, Message>()
}

interface LateDelivery extends Finding {
  readonly message: Message
  readonly queue: Queue
  readonly queueOffset: number
  /**
   * Whether the group received the message in queue order. If so, the queue itself holds it after a message that was
   * sent later.
   */
  readonly isInQueueOrder: boolean
}

/** Further late deliveries add nothing to the diagnosis. */
const MAX_LATE_DELIVERIES = 100_000

export class GroupChecker {
  readonly #subscription: EventOf<'subscribed'>
  readonly #messages: Messages
  readonly #findings: Findings
  /** Offsets that went back, which the loss of the entries that were committed during `period` would explain. */
  readonly #regressions: { readonly text: string; readonly period: Period }[] = []
  /** The first message that the group must receive. */
  readonly #first: Message
  /** By message. */
  readonly #deliveries = new Column(Uint8Array)
  readonly #progress = new Map<Queue, Progress>()
  /** Acknowledged messages that the group has yet to receive. */
  readonly #backlog = new Set<Message>()
  /** Judged at the end, because retention or a declared loss may explain them. */
  readonly #late: LateDelivery[] = []
  /** The queues that have not resumed since the faults ended. */
  readonly #waiting = new Map<Queue, EventOf<'healed'>>()

  constructor(subscription: EventOf<'subscribed'>, messages: Messages, findings: Findings) {
    this.#subscription = subscription
    this.#messages = messages
    this.#findings = findings
    this.#first = subscription.from === 'first' ? 1 : messages.last + 1
    for (let message = this.#first; message <= messages.last; message++) {
      if (messages.flags.has(message, MessageFlag.acknowledged)) this.acknowledged(message)
    }
  }

  acknowledged(message: Message): void {
    if (message >= this.#first && this.#deliveries.get(message) === 0) this.#backlog.add(message)
  }

  /** Returns whether this is the first delivery of the message. */
  delivered(message: Message, event: EventOf<'delivered'>): boolean {
    const messages = this.#messages
    const isFirst = this.#deliveries.get(message) === 0
    const { queue: name, queueOffset } = event
    const isPlaced = name !== undefined && queueOffset !== undefined
    this.#deliveries.mark(message, isPlaced ? DELIVERED : ANYWHERE)
    const isAcknowledged = messages.flags.has(message, MessageFlag.acknowledged)
    const place = isPlaced ? { queue: messages.queue(name), queueOffset } : isAcknowledged && messages.ackOf(message)
    this.#backlog.delete(message)
    if (place === false) return isFirst
    const progress = this.#progressOf(place.queue)
    if (isFirst) {
      this.#resume(place.queue, event.atMs)
      if (message >= this.#first) this.#checkOrder(message, event.producer, place, progress)
    }
    progress.delivered.set(place.queueOffset, message)
    progress.deliveredTo = Math.max(progress.deliveredTo, place.queueOffset + 1)
    return isFirst
  }

  committed(event: EventOf<'committed'>): void {
    const { group, queue, queueOffset, atMs, isProvisional = false, mayBeUnflushed = false, reachedMs = atMs } = event
    const progress = this.#progressOf(this.#messages.queue(queue))
    const before = progress.committedFloor
    if (queueOffset < before) {
      const text = `the offset of ${group} in ${queue} went back from ${before} to ${queueOffset}`
      if (queueOffset < progress.flushedFloor) this.#findings.add('regressed', text)
      else this.#regressions.push({ text, period: progress.floorPeriod })
    }
    progress.committedTo = Math.max(progress.committedTo, queueOffset)
    // Lower the floors after a regression, so that each regression is reported only once.
    if (isProvisional ? queueOffset < before : queueOffset !== before) {
      progress.committedFloor = queueOffset
      progress.floorPeriod = { fromMs: Math.min(progress.reportedMs, reachedMs), untilMs: atMs }
    }
    progress.reportedMs = atMs
    if ((!isProvisional && !mayBeUnflushed) || queueOffset < progress.flushedFloor) progress.flushedFloor = queueOffset
  }

  healed(event: EventOf<'healed'>): void {
    for (const message of this.backlog()) {
      const { queue } = this.#messages.ackOf(message)
      if (!this.#waiting.has(queue) && !this.#messages.seemsLost(message)) this.#waiting.set(queue, event)
    }
  }

  fault(atMs: number): void {
    for (const queue of this.#waiting.keys()) this.#resume(queue, atMs)
  }

  /** The acknowledged messages that the group has yet to receive, except those that are known to be gone. */
  *backlog(): Generator<Message> {
    for (const message of this.#backlog) {
      const { queue, queueOffset } = this.#messages.ackOf(message)
      if (queueOffset >= queue.minOffset && !this.#messages.isReplaced(message)) yield message
    }
  }

  /** Adds the findings that depend on the rest of the history. `lost` is reported by the rules for the store. */
  report(
    findings: Findings,
    context: {
      readonly excused: Findings
      readonly lost: ReadonlySet<Message>
      readonly allowedLosses: readonly AllowedLoss[]
      readonly isDrained: boolean
    },
  ): void {
    const { excused, lost, allowedLosses, isDrained } = context
    for (const { text, period } of this.#regressions) {
      const list = mayBeUndone(allowedLosses, period) ? excused : findings
      list.add('regressed', text)
    }
    const { group } = this.#subscription
    const messages = this.#messages
    const isUndone = (message: Message, queue: Queue, queueOffset: number): boolean =>
      !queue.flags.has(queueOffset, PositionFlag.final) && mayBeUndone(allowedLosses, messages.storageOf(message))
    for (const { kind, text, message, queue, queueOffset, isInQueueOrder } of this.#late) {
      // The acknowledged copy is gone, so this one is from another attempt, which may be stored at any time.
      if (kind === 'reordered' && lost.has(message)) continue
      if (isInQueueOrder && messages.mayBeReplacement(message) && mayBeLost(allowedLosses, messages.sendOf(message))) {
        continue
      }
      // A member may still handle a lost message that it has fetched, after another has continued beyond the gap.
      if (isUndone(message, queue, queueOffset)) continue
      if (queueOffset >= queue.minOffset) findings.add(kind, text)
    }
    if (!isDrained) return
    const miss = (message: Message, queue: Queue, queueOffset: number): void => {
      if (lost.has(message)) return
      const { deliveredTo, committedTo } = this.#progressOf(queue)
      const passedTo = Math.max(deliveredTo, committedTo)
      const text = `${group} never received ${messages.nameOf(message)} at ${positionText(queue, queueOffset)}`
      if (queueOffset < passedTo) findings.add('skipped', `${text}, although it advanced to ${passedTo}`)
      else if (this.#backlog.has(message)) findings.add('undelivered', text)
    }
    for (const message of this.backlog()) {
      const { queue, queueOffset } = messages.ackOf(message)
      miss(message, queue, queueOffset)
    }
    // A message that was stored without an acknowledgement must not be skipped either.
    for (const [queue, { delivered }] of this.#progress) {
      queue.messages.forEach((queueOffset, message) => {
        if (message < this.#first || queueOffset < queue.minOffset || delivered.get(queueOffset) === message) return
        if (!messages.flags.has(message, MessageFlag.sent) || this.#backlog.has(message)) return
        if (isUndone(message, queue, queueOffset)) return
        if (!this.#deliveries.has(message, ANYWHERE)) miss(message, queue, queueOffset)
      })
    }
  }

  #progressOf(queue: Queue): Progress {
    return this.#progress.getOrInsertComputed(queue, () => new Progress())
  }

  #resume(queue: Queue, atMs: number): void {
    const healed = this.#waiting.get(queue)
    this.#waiting.delete(queue)
    if (healed === undefined || atMs - healed.atMs <= healed.resumeWithinMs) return
    this.#findings.add(
      'stalled',
      `${this.#subscription.group} received nothing from ${queue.name} for ${Math.round(atMs - healed.atMs)} ms after the faults ended`,
    )
  }

  /** A key is a producer and a queue: no order is promised across queues. */
  #checkOrder(
    message: Message,
    producer: number,
    { queue, queueOffset }: { readonly queue: Queue; readonly queueOffset: number },
    { latest, deliveredTo }: Progress,
  ): void {
    const { group, order } = this.#subscription
    if (order === 'none') return
    const messages = this.#messages
    const later = latest.get(producer) ?? 0
    if (message > later) latest.set(producer, message)
    const isReordered = messages.precedes(message, later)
    const isInQueueOrder = queueOffset >= deliveredTo
    if (!isReordered && (order === 'key' || isInQueueOrder)) return
    if (this.#late.length >= MAX_LATE_DELIVERIES) return
    const before = isReordered ? messages.nameOf(later) : `queueOffset ${deliveredTo - 1}`
    const text = `${group} received ${before} before ${messages.nameOf(message)} at ${positionText(queue, queueOffset)}`
    const kind = isReordered ? 'reordered' : 'skipped'
    this.#late.push({ kind, message, queue, queueOffset, isInQueueOrder, text })
  }
}
