import { expect, test } from 'vitest'
import { Readiness } from '../../../../src/broker/foundation/group/readiness.ts'
import { peerErrors } from '../../../../src/broker/foundation/peers/peer-errors.ts'
import type { ServiceHandler } from '../../../../src/broker/foundation/peers/service-handlers.ts'
import type { FollowerStatus, ReplicaStatus } from '../../../../src/raft/core/status.ts'
import { leaderStatus } from '../../../support/replica-status.ts'

const members = { voters: ['n0', 'n1', 'n2'], outgoing: [], learners: [] }

const unregistered: ServiceHandler = () => Promise.reject(new Error('no handler registered'))

function progressOf(overrides: Partial<FollowerStatus>): FollowerStatus {
  const follower = { match: 9, next: 10, state: 'replicate', isSynced: true, lagEntries: 0 } as const
  return { ...follower, lastContactMs: 10, isDisconnected: false, isHealthy: true, ...overrides }
}

/** The not-ready reason of follower n1 while n0 is the leader. */
async function reasonOf(
  own: Partial<ReplicaStatus>,
  byLeader: Partial<FollowerStatus> | Error = {},
): Promise<string | undefined> {
  let registered = unregistered
  const progress = byLeader instanceof Error ? {} : { n1: progressOf(byLeader) }
  const leader = new Readiness({
    replica: { status: () => leaderStatus({ id: 'n0', members, progress }) },
    leadership: { isServing: true },
    peers: {
      handle: (_method, handler) => void (registered = handler),
      sendRequest: () => Promise.reject(new Error('the leader must not send a request')),
    },
  })
  expect(await leader.notReadyReason()).toBeUndefined()
  const follower = new Readiness({
    replica: { status: () => leaderStatus({ id: 'n1', members, role: 'follower', leader: 'n0', ...own }) },
    leadership: { isServing: false },
    peers: {
      handle: () => undefined,
      sendRequest: async (_peer, { meta }) => {
        if (byLeader instanceof Error) throw byLeader
        return { meta: (await registered('n1', meta, Buffer.alloc(0))).meta, payload: Buffer.alloc(0) }
      },
    },
  })
  return follower.notReadyReason()
}

test('a node is ready only once it has caught up with its group', async () => {
  expect(await reasonOf({})).toBeUndefined()
  expect(await reasonOf({ leader: null })).toBe('no leader')
  expect(await reasonOf({ leader: 'n1' })).toBe('this node was elected but is not serving yet')
  expect(await reasonOf({ isSynced: false })).toBe('initial sync in progress')
  expect(await reasonOf({ trusted: false })).toBe('initial sync in progress')
  expect(await reasonOf({ commitIndex: 5_000, appliedIndex: 9 })).toBe('this node is still applying committed entries')
  expect(await reasonOf({}, { lagEntries: 999 })).toBeUndefined()
  expect(await reasonOf({}, { lagEntries: 1_000 })).toBe('this node is catching up with the leader')
})

test('a follower is not ready if its leader is unreachable', async () => {
  expect(await reasonOf({}, peerErrors.create('PEER_TIMEOUT', 'late'))).toBe('the leader is not responding')
})
