import { expect, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { type Log, silentLog } from '../../../src/lib/log.ts'
import { raftConfig } from '../../../src/raft/protocol/config.ts'
import type { EntryBytes } from '../../../src/raft/protocol/ports.ts'
import { EntrySender } from '../../../src/raft/driver/entry-sender.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { ofType, CoreHarness } from '../core-harness.ts'

test('warns once per follower when opening a snapshot keeps failing', async () => {
  const node = new CoreHarness({ log: [1, 1, 1] })
  node.elect()
  node.core.logCompacted({ index: 3, term: 1 })
  const leader = present(node.core.leaderState, 'a leader')
  for (const heartbeat of ofType(node.wait(100), 'heartbeat')) {
    node.replyToHeartbeat(heartbeat.to, heartbeat, { unrepairableIndex: 1 })
  }
  const warnings: string[] = []
  let opened = 0
  const sender = new EntrySender({
    core: node.core,
    config: raftConfig(),
    clock: new ManualClock(),
    log: { ...silentLog, warn: (_fields, text) => warnings.push(text) },
    store: {
      byteLength: () => 0,
      read: () => undefined,
      openSnapshot() {
        opened++
        return Promise.reject(new Error('no space left on device'))
      },
      state: () => ({ start: { index: 3, term: 1 }, runs: [], memberships: [] }),
    },
    send() {},
    runStep: (work) => work(),
  })
  for (let nowMs = 0; nowMs < 60_000; nowMs += 100) {
    sender.sendPending(leader)
    for (let turn = 0; turn < 10; turn++) await Promise.resolve()
    sender.tick(nowMs)
  }
  expect(opened).toBeGreaterThan(50)
  // One warning per follower.
  expect(warnings).toEqual(['failed to read a snapshot for a follower', 'failed to read a snapshot for a follower'])
})

test('retries a failing read for a follower and warns once', async () => {
  const node = new CoreHarness({ log: [1] })
  node.elect()
  node.ack('b', 1)
  const leader = present(node.core.leaderState, 'a leader')
  const warnings: string[] = []
  const log: Log = { ...silentLog, warn: (_fields, text) => warnings.push(text) }
  let reads = 0
  let readResult: Promise<EntryBytes | undefined> = Promise.reject(new Error('entry 2 is corrupt'))
  const sender = new EntrySender({
    core: node.core,
    config: raftConfig(),
    clock: new ManualClock(),
    log,
    store: {
      byteLength: () => 0,
      read() {
        reads++
        return readResult
      },
      openSnapshot: () => Promise.reject(new Error('unexpected call')),
      state: () => ({ start: { index: 0, term: 0 }, runs: [], memberships: [] }),
    },
    send() {},
    runStep: (work) => work(),
  })
  const retryFor = async (ticks: number): Promise<void> => {
    for (let tick = 0; tick < ticks; tick++) {
      sender.sendPending(leader)
      for (let turn = 0; turn < 10; turn++) await Promise.resolve()
      sender.tick(tick)
    }
  }
  await retryFor(100)
  expect([reads, warnings.length]).toEqual([100, 1])
  // A successful read clears the error, so the next failure is logged again.
  const failedRead = readResult
  readResult = Promise.resolve(undefined)
  await retryFor(1)
  readResult = failedRead
  await retryFor(100)
  expect(warnings).toHaveLength(2)
})
