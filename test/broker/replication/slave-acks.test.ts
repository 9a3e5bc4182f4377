import { describe, expect, test } from 'vitest'
import { SlaveAcks, type SlaveAnswer } from '../../../src/broker/replication/slave-acks.ts'
import type { FollowerStatus } from '../../../src/raft/core/status.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const slave = (match: number, given: Partial<FollowerStatus> = {}): FollowerStatus => ({
  match,
  next: match + 1,
  state: 'replicate',
  filled: true,
  lagEntries: 0,
  lastContactMs: 10,
  isLost: false,
  isDiskGood: true,
  ...given,
})

interface Master {
  readonly acks: SlaveAcks
  readonly clock: ManualClock
  /** Replaces the slaves' progress. */
  readonly become: (slaves: Readonly<Record<string, FollowerStatus>>) => void
  /** The results reported so far for a send at `index`. */
  readonly send: (index: number) => SlaveAnswer[]
}

function master(slaves: Readonly<Record<string, FollowerStatus>>, needed = 1): Master {
  const clock = new ManualClock()
  let progress = slaves
  const acks = new SlaveAcks({
    replica: {
      status: () => ({ members: { voters: ['n0'], outgoing: [], learners: Object.keys(progress) }, progress }),
    },
    byteLength: (first, last) => 100 * (last - first + 1),
    clock,
    options: { needed, timeoutMs: 3_000, maxGapBytes: 10_000, silentMs: 20_000 },
  })
  acks.look()
  return {
    acks,
    clock,
    become(next) {
      progress = next
      acks.look()
    },
    send(index) {
      const answers: SlaveAnswer[] = []
      acks.confirm(index, (answer) => answers.push(answer))
      return answers
    },
  }
}

describe('a send to a SYNC_MASTER', () => {
  test('completes once the slave has replicated it', () => {
    const { send, become } = master({ n1: slave(10) })
    expect(send(10)).toEqual(['replicated'])
    const [eleventh, twelfth] = [send(11), send(12)]
    expect(eleventh).toEqual([])
    become({ n1: slave(11) })
    expect(eleventh).toEqual(['replicated'])
    expect(twelfth).toEqual([])
    become({ n1: slave(15) })
    expect(twelfth).toEqual(['replicated'])
  })

  test.each([
    ['there is no slave', {}],
    ['the slave is disconnected', { n1: slave(10, { isLost: true }) }],
    ['the slave has not responded since the master started', { n1: slave(0) }],
    ['the slave has stopped responding', { n1: slave(10, { lastContactMs: 20_001 }) }],
  ])('completes immediately as unavailable when %s', (_why, slaves) => {
    expect(master(slaves).send(11)).toEqual(['unavailable'])
  })

  test('does not wait for a slave that lags too far, until it has caught up', () => {
    const { send, become } = master({ n1: slave(10) })
    expect(send(110)).toEqual(['unavailable'])
    expect(send(109)).toEqual([])
    become({ n1: slave(109) })
    expect(send(110)).toEqual([])
  })

  test('completes as unavailable if the slave disconnects during the wait', () => {
    const { send, become } = master({ n1: slave(10) })
    const answer = send(11)
    become({ n1: slave(10, { isLost: true }) })
    expect(answer).toEqual(['unavailable'])
  })

  test('times out if the slave does not acknowledge it', () => {
    const { send, clock } = master({ n1: slave(10) })
    const answer = send(11)
    clock.advance(2_999)
    expect(answer).toEqual([])
    clock.advance(60)
    expect(answer).toEqual(['timeout'])
  })

  test('waits for the number of slaves required by inSyncReplicas', () => {
    const { send, become } = master({ n1: slave(11), n2: slave(10) }, 2)
    const answer = send(11)
    expect(answer).toEqual([])
    become({ n1: slave(11), n2: slave(11) })
    expect(answer).toEqual(['replicated'])
    become({ n1: slave(11), n2: slave(11, { isLost: true }) })
    expect(send(12)).toEqual(['unavailable'])
  })

  test('completes as unavailable when the master stops', () => {
    const { send, acks } = master({ n1: slave(10) })
    const answer = send(11)
    acks.close()
    expect(answer).toEqual(['unavailable'])
  })
})
