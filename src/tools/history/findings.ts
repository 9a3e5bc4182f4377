/** The rules of the history checker, and the violations that it finds. */
export const NO_FINDINGS = {
  /** Acknowledged, but missed by a reader that read everything, and not covered by a declared loss. */
  lost: 0,
  /** More was lost in the interval of a declared loss than its bound allows. */
  overBound: 0,
  /** Stored at two positions although it was sent once, or by an idempotent producer. */
  duplicated: 0,
  /** Stored although the send was reported as definitely failed. */
  resurrected: 0,
  /** Stored although it was never sent. */
  unsent: 0,
  /** Stored at a different position than the acknowledged one. */
  moved: 0,
  /** One position held different messages, over time or on different replicas, or a consumed message disappeared. */
  changed: 0,
  /** Stored before a message that was acknowledged before it was sent. */
  disordered: 0,
  /** A reader skipped a queueOffset, other than in the gap that a recovery leaves. */
  hole: 0,
  /** A consumer group never reached an acknowledged message. */
  undelivered: 0,
  /** A consumer group consumed or committed past a message that it had not received. */
  skipped: 0,
  /** An ordered consumer group first received a message after a later one with the same key. */
  reordered: 0,
  /** A consumer group's committed offset decreased. */
  regressed: 0,
  /** A consumer group resumed a queue too long after the faults had ended. */
  stalled: 0,
}

export type FindingKind = keyof typeof NO_FINDINGS

export interface Finding {
  readonly kind: FindingKind
  /** Identifies the message and position. */
  readonly text: string
}

/** Counts all findings, and keeps the first ones of each kind. */
export class Findings {
  readonly counts = { ...NO_FINDINGS }
  readonly list: Finding[] = []
  readonly #max: number

  constructor(max: number) {
    this.#max = max
  }

  add(kind: FindingKind, text: string): void {
    if (++this.counts[kind] <= this.#max) this.list.push({ kind, text })
  }

  addAll(other: Findings): void {
    for (const { kind, text } of other.list) this.add(kind, text)
    for (const kind of new Set(other.list.map((finding) => finding.kind))) {
      this.counts[kind] += Math.max(0, other.counts[kind] - this.#max)
    }
  }
}
