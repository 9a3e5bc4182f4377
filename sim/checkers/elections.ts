/**
 * Verifies at most one leader per term (Raft §5.2) and at most one vote per term and disk, across restarts. A node may
 * vote again after its disk is wiped, but each term must still have at most one leader.
 */
import type { NodeId, Term } from '../../src/raft/protocol/types.ts'
import { Violation } from '../../testkit/checkers/violation.ts'

export class ElectionChecker {
  readonly #leaders = new Map<Term, NodeId>()
  readonly #votes = new Map<string, NodeId>()

  get terms(): number {
    return this.#leaders.size
  }

  recordLeader(id: NodeId, term: Term): void {
    const other = this.#leaders.get(term)
    if (other !== undefined && other !== id) {
      throw new Violation('election', `${other} and ${id} are both leader in term ${term}`)
    }
    this.#leaders.set(term, id)
  }

  /** Records a vote sent by `from`. `disk` is the serial number of its disk. */
  recordVote(from: NodeId, disk: number, term: Term, candidate: NodeId): void {
    const key = `${from}/${disk}/${term}`
    const other = this.#votes.get(key)
    if (other !== undefined && other !== candidate) {
      throw new Violation('vote', `${from} voted for both ${other} and ${candidate} in term ${term}`)
    }
    this.#votes.set(key, candidate)
  }
}
