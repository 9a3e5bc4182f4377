import { expect, test } from 'vitest'
import { MINIMUM_LEVEL } from '../../../../src/domain/feature-levels.ts'
import { GroupClock } from '../../../../src/broker/foundation/peers/group-clock.ts'
import { type Hello, helloOf } from '../../../../src/broker/foundation/peers/peer-handshake.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { RecordedLog } from '../../../support/recorded-log.ts'

const PEERS = ['n1', 'n2']
const identity = {
  group: 'g',
  clusterId: 'c',
  incarnation: 'i',
  peerAddress: undefined,
  brokerName: 'g',
  brokerClusterName: 'c',
  featureLevel: MINIMUM_LEVEL,
  supportedLevel: MINIMUM_LEVEL,
  maxUnflushedBytes: 1,
}

/** A node whose two peers have connected, and have the same time as it has. */
function node() {
  const local = new ManualClock()
  const log = new RecordedLog()
  const group = new GroupClock({ local, log, ownId: 'n0', isLeader: () => false })
  const listeners: ((hello: Hello) => void)[] = []
  const requests: ((localMs: number) => void)[] = []
  group.attach(
    fakeDeps({
      handle() {},
      onOpened() {},
      onHello: (listener) => void listeners.push(listener),
      request(_peer, _request, done) {
        requests.push((localMs) => done(undefined, { meta: { localMs, confirmedMs: null }, payload: Buffer.alloc(0) }))
      },
      isConnected: () => true,
      isReachable: () => true,
    }),
  )
  const hello = (behindMs: number): void => {
    const nowMs = local.nowMs() - behindMs
    for (const id of PEERS) {
      for (const listener of listeners) listener(helloOf({ ...identity, id, nowMs }, 'n0', 'raft'))
    }
  }
  const answer = (behindMs: number): void => {
    for (const respond of requests.splice(0)) respond(local.nowMs() - behindMs)
  }
  group.votersChanged(['n0', ...PEERS])
  hello(0)
  answer(0)
  return { local, log, hello, answer, errorMs: () => local.nowMs() - group.clock.nowMs() }
}

test('handshakes that waited through a pause of the process change neither the time nor the log', () => {
  const { local, log, hello, errorMs } = node()
  local.stall(35_000)
  for (const behindMs of [30_000, 20_000, 10_000]) {
    hello(behindMs)
    expect([errorMs(), log.texts]).toEqual([0, []])
  }
})

test('follows peers that return with an earlier time, once they have confirmed it', () => {
  const { log, hello, answer, errorMs } = node()
  hello(30_000)
  answer(30_000)
  expect([errorMs(), log.texts]).toEqual([30_000, [expect.stringContaining('differs from that of most voters')]])
})
