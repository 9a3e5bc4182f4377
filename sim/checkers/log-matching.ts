/**
 * Verifies log matching (Raft §5.3) by induction: wherever an entry (index, term) is written, it has the same content
 * and the same entry before it. Two logs that share an entry therefore share everything before it.
 */
import type { Index } from '../../src/raft/protocol/types.ts'
import type { Entry } from '../core/disk.ts'
import { Violation } from '../../testkit/checkers/violation.ts'

export class LogMatchingChecker {
  /** By index, then by term. */
  readonly #seen: Map<number, readonly [value: number, before: number]>[] = []

  /** `before` names the entry before it: its term, or its checksum. */
  wrote(index: Index, entry: Entry, before: number): void {
    const terms = (this.#seen[index] ??= new Map())
    const known = terms.get(entry.term)
    if (known === undefined) {
      terms.set(entry.term, [entry.value, before])
      return
    }
    if (known[0] !== entry.value || known[1] !== before) {
      throw new Violation(
        'matching',
        `entry (${index}, ${entry.term}) is ${known.join('/')} and ${entry.value}/${before}`,
      )
    }
  }
}
