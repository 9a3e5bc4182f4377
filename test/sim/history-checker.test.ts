import { expect, test } from 'vitest'
import { noLoss } from '../../sim/node/declared-loss.ts'
import { ReplicaContents } from '../../sim/node/replica-contents.ts'
import { HistoryChecker } from '../../sim/node/history-checker.ts'
import { ModeTracker } from '../../sim/node/mode-tracker.ts'

const sync = { flush: 'sync', replication: 'sync' } as const
const asyncFlush = { flush: 'async', replication: 'sync' } as const
const asyncReplication = { flush: 'sync', replication: 'async' } as const

function acknowledge(history: HistoryChecker, id: string, queueOffset: number): void {
  history.acked(history.begin(id, queueOffset, 100), 'q', queueOffset, queueOffset + 0.5)
}

/** Builds a replica with at most one message. */
function replicaWith(position?: string, id = ''): ReplicaContents {
  const contents = new ReplicaContents()
  if (position !== undefined) contents.put(position, id)
  return contents
}

const declared = (maxBytes: number, isUntrusted = false) => ({ ...noLoss, maxBytes, isUntrusted })

test('rejects any loss under sync flush and sync replication, even if declared', () => {
  const history = new HistoryChecker(new ModeTracker(sync))
  acknowledge(history, 'm1', 0)
  expect(() => history.checkReplica('n0', replicaWith(), declared(1000, true))).toThrow('loss: n0 is missing m1')
})

test('requires a loss under async replication to be declared and within the declared bound', () => {
  const history = new HistoryChecker(new ModeTracker(asyncReplication))
  acknowledge(history, 'm1', 0)
  acknowledge(history, 'm2', 1)
  expect(() => history.checkReplica('n0', replicaWith(), noLoss)).toThrow('loss: n0 is missing m1')
  expect(() => history.checkReplica('n0', replicaWith(), declared(150))).toThrow(
    'loss-bound: 200 acknowledged bytes were lost',
  )
  expect(() => history.checkReplica('n0', replicaWith(), declared(200))).not.toThrow()
})

test('allows missing messages only below the minimum queueOffset', () => {
  const history = new HistoryChecker(new ModeTracker(sync))
  acknowledge(history, 'm1', 0)
  acknowledge(history, 'm2', 1)
  const contents = new ReplicaContents()
  contents.add('q', { minimum: 1, messages: [] })
  expect(() => history.checkReplica('n0', contents, noLoss)).toThrow('loss: n0 is missing m2')
  contents.put('q/1', 'm2')
  expect(() => history.checkReplica('n0', contents, noLoss)).not.toThrow()
})

test('allows a consumed message to change only after an election with untrusted logs under async flush', () => {
  const history = new HistoryChecker(new ModeTracker(asyncFlush))
  acknowledge(history, 'm1', 0)
  acknowledge(history, 'm2', 0)
  history.recordRead('q', 0, 'm1')
  history.recordRead('q', 0, 'm2')
  const contents = replicaWith('q/0', 'm2')
  expect(() => history.checkReplica('n0', contents, noLoss)).toThrow('position: q/0 changed from m1 to m2')
  expect(() => history.checkReplica('n0', contents, declared(1000, true))).not.toThrow()
  const asyncHistory = new HistoryChecker(new ModeTracker(asyncReplication))
  acknowledge(asyncHistory, 'm1', 0)
  acknowledge(asyncHistory, 'm2', 0)
  asyncHistory.recordRead('q', 0, 'm1')
  expect(() => asyncHistory.recordRead('q', 0, 'm2')).toThrow('position: q/0 changed from m1 to m2')
})

test('does not require messages first read during the audit to be in the audited replicas', () => {
  const history = new HistoryChecker(new ModeTracker(sync))
  acknowledge(history, 'm1', 0)
  history.begin('m2', 1, 100)
  history.close()
  history.recordRead('q', 1, 'm2')
  expect(() => history.checkReplica('n0', replicaWith('q/0', 'm1'), noLoss)).not.toThrow()
  expect(() => history.recordRead('q', 0, 'm2')).toThrow('position: q/0 changed from m1 to m2')
})

test('applies a mode change only to sends that start after its acknowledgement', () => {
  const modes = new ModeTracker(asyncFlush)
  const history = new HistoryChecker(modes)
  const before = history.begin('m1', 0, 100)
  modes.beginChange(sync)(true)
  history.acked(before, 'q', 0, 1)
  acknowledge(history, 'm2', 1)
  expect(() => history.checkReplica('n0', replicaWith('q/1', 'm2'), declared(1000, true))).not.toThrow()
  expect(() => history.checkReplica('n0', replicaWith('q/0', 'm1'), declared(1000, true))).toThrow('is missing m2')
})

test('treats the mode as unknown after a change whose response was lost', () => {
  const modes = new ModeTracker(sync)
  modes.beginChange(asyncFlush)(false)
  modes.beginChange(sync)(true)
  expect(modes.strictEpoch).toBeUndefined()
  expect(modes.wasAsync).toEqual({ flush: true, replication: false })
})
