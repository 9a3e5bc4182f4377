/** Proposals over a log that accepts everything, with a record of their outcomes. */
import type { Draft } from '../../../../src/broker/foundation/replication/proposal-flight.ts'
import { LocalProposals } from '../../../../src/broker/foundation/replication/proposals.ts'
import { QueueCounters } from '../../../../src/broker/foundation/replication/queue-counters.ts'
import type { RecordDraft } from '../../../../src/message/record.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { draft } from '../../../message/drafts.ts'

export function record(topic: string, queueId = 0, bytes = 10): RecordDraft {
  return draft({ topic, queueId, body: Buffer.alloc(bytes), properties: Buffer.alloc(0) })
}

interface Setup {
  readonly clock: ManualClock
  readonly proposals: LocalProposals
  readonly log: {
    entries: Draft[]
    /** The tables of the commands passed to the `proposing` hook. */
    proposing: string[]
    rejection: 'notLeader' | 'transferring' | 'busy' | undefined
    term: number
    expeditedIndex: number
  }
  readonly leadership: { isReady: boolean; isReadOnly: boolean; term: number }
  readonly outcomes: string[]
  readonly send: (topic: string, count?: number, bytes?: number) => void
  mode: 'sync' | 'async'
  formatError: Error | undefined
}

export function setup(options: Partial<ConstructorParameters<typeof LocalProposals>[0]['options']> = {}): Setup {
  const clock = new ManualClock()
  const log: Setup['log'] = { entries: [], proposing: [], rejection: undefined, term: 3, expeditedIndex: 0 }
  const leadership = { isReady: true, isReadOnly: false, term: 3 }
  const outcomes: string[] = []
  const fixture: Setup = {
    clock,
    log,
    leadership,
    outcomes,
    mode: 'sync',
    formatError: undefined,
    send: (topic, count = 1, bytes = 10) => {
      const drafts = Array.from({ length: count }, () => record(topic, 0, bytes))
      proposals.records(drafts, (error, stored) => {
        outcomes.push(
          error === undefined
            ? `stored ${stored?.map((result) => result.queueOffset).join()}`
            : String(Object(error)['code']),
        )
      })
    },
    get proposals() {
      return proposals
    },
  }
  const proposals = new LocalProposals(
    fakeDeps({
      isQueueClosed: () => false,
      owners: { admit: () => ({ release() {} }) },
      log: {
        propose(draft) {
          log.entries.push(draft)
          draft.placed = { offsets: draft.entry.queueOffsets.map((_, at) => at * 100), timestampMs: 1 }
          return { index: log.entries.length, term: log.term }
        },
        proposalRejection: () => log.rejection,
        flush: () => {},
        expedite() {
          log.expeditedIndex = log.entries.length
        },
      },
      leadership,
      counters: new QueueCounters({ nextQueueOffset: () => 0 }),
      replication: () => fixture.mode,
      mayBegin: () => true,
      gate: { isClosed: () => true, close() {} },
      proposing: (command) => log.proposing.push(command.table),
      formatError: () => fixture.formatError,
      clock,
      options: {
        maxInFlightBytes: 100_000,
        maxEntryBytes: 10_000,
        queueWaitMs: 200,
        proposalTimeoutMs: 2500,
        maxUnflushedBytes: 400_000,
        expediteBytes: 200_000,
        maxUnreplicatedBytes: 1_000,
        maxUnreplicatedMs: 1_000,
        ...options,
      },
    }),
  )
  return fixture
}
