import { describe, expect, test } from 'vitest'
import { CommittedChecker, type ReplicaView } from '../../sim/checkers/committed.ts'

function replica(id: string, term: number, ...terms: number[]): ReplicaView {
  const entries = terms.map((of, at) => ({ term: of, value: at }))
  return { id, term, startIndex: 0, lastIndex: entries.length, entryAt: (index) => entries[index - 1] }
}

const onMajority = (): boolean => true

describe('leader completeness', () => {
  test('rejects a leader that lacks an entry committed in an earlier term', () => {
    const checker = new CommittedChecker()
    checker.committed(replica('n0', 3, 1, 3), 0, 2, onMajority)
    expect(() => checker.checkLeader(replica('n1', 4, 1))).toThrow('n1 is missing committed entry 2')
    expect(() => checker.checkLeader(replica('n1', 4, 1, 2))).toThrow(
      'n1 has (2, 1) at index 2, but (3, 1) is committed',
    )
    expect(() => checker.checkLeader(replica('n1', 4, 1, 3))).not.toThrow()
  })

  test('allows a leader elected by a delayed vote to lack only entries committed in later terms', () => {
    const checker = new CommittedChecker()
    checker.committed(replica('n0', 1, 1), 0, 1, onMajority)
    checker.committed(replica('n0', 3, 1, 3), 1, 2, onMajority)
    expect(() => checker.checkLeader(replica('n1', 2, 1))).not.toThrow()
    expect(() => checker.checkLeader(replica('n1', 2))).toThrow('n1 is missing committed entry 1')
  })

  test('attributes a commit to the earliest term that reports it, regardless of report order', () => {
    const checker = new CommittedChecker()
    checker.committed(replica('n0', 3, 1, 1), 0, 2, onMajority)
    checker.committed(replica('n2', 1, 1, 1), 0, 2, onMajority)
    expect(() => checker.checkLeader(replica('n1', 2, 1))).toThrow('n1 is missing committed entry 2')
  })
})
