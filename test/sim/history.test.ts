import { expect, test } from 'vitest'
import { bodyOf } from '../../testkit/workloads/bodies.ts'
import { type DeclaredLoss, noLoss } from '../../sim/node/declared-loss.ts'
import { History } from '../../sim/node/history.ts'
import { ModeTracker } from '../../sim/node/mode-tracker.ts'
import { WALL_START_MS } from '../../sim/runtime/process-clock.ts'

const sync = { flush: 'sync', replication: 'sync' } as const
const asyncFlush = { flush: 'async', replication: 'sync' } as const
const asyncReplication = { flush: 'sync', replication: 'async' } as const
const queue = { topic: 'T', queueId: 0 }
const m1 = 'm1x100'
const m2 = 'm2x100'

function historyOf(modes: ModeTracker) {
  const history = new History({ modes, scheduler: { nowMs: 0 }, topic: 'T', group: 'G', bodyBytes: 100 })
  return {
    history,
    acknowledge: (id: string, queueOffset: number) => history.acknowledged(history.begin(id), queue, queueOffset),
    deliver: (id: string, queueOffset: number) => history.delivered({ ...queue, queueOffset, body: bodyOf(id) }),
    read: (ids: readonly string[], minimum = 0) => {
      const messages = ids.map((id, at) => ({ queueOffset: minimum + at, body: bodyOf(id) }))
      history.read('n0', queue, { minimum, messages })
    },
  }
}

function declared(maxBytes: number, isUntrusted = false, fromMs = 0): DeclaredLoss {
  const interval = { acknowledgedFromMs: WALL_START_MS + fromMs, acknowledgedUntilMs: WALL_START_MS + fromMs + 100 }
  return {
    ...noLoss,
    isUntrusted,
    mayLackCommitted: isUntrusted,
    losses: [{ term: 2, maxBytes, isUnclean: isUntrusted, found: null, ...interval }],
  }
}

test('rejects any loss under sync flush and sync replication, even if declared', () => {
  const { history, acknowledge } = historyOf(new ModeTracker(sync))
  acknowledge(m1, 0)
  expect(() => history.checkReplicas(declared(1000, true))).toThrow(`loss: ${m1}`)
})

test('requires a loss under async replication to be declared and within the declared bound', () => {
  const { history, acknowledge } = historyOf(new ModeTracker(asyncReplication))
  acknowledge(m1, 0)
  acknowledge(m2, 1)
  expect(() => history.checkReplicas(noLoss)).toThrow(`loss: ${m1}`)
  expect(() => history.checkReplicas(declared(150))).toThrow('loss-bound: 2 messages were lost')
  expect(() => history.checkReplicas(declared(200, false, 2))).toThrow('outside every declared loss')
  expect(history.checkReplicas(declared(200))).toEqual([m1, m2])
  expect(history.isDrained).toBe(true)
})

test('counts a message as lost if only a delayed attempt of its send was stored', () => {
  const { history, acknowledge, read } = historyOf(new ModeTracker(asyncReplication))
  acknowledge(m1, 0)
  acknowledge(m2, 0)
  read([m2, m1])
  expect(() => history.checkReplicas(noLoss)).toThrow(`loss: ${m1}`)
  expect(history.checkReplicas(declared(100))).toEqual([m1])
})

test('allows the consumers to receive the delayed attempt of a lost message late, and no other message', () => {
  const lossy = historyOf(new ModeTracker(asyncReplication))
  lossy.acknowledge(m1, 0)
  lossy.acknowledge(m2, 0)
  lossy.deliver(m2, 0)
  lossy.deliver(m1, 1)
  lossy.read([m2, m1])
  expect(lossy.history.checkReplicas(declared(100))).toEqual([m1])

  const intact = historyOf(new ModeTracker(asyncReplication))
  intact.acknowledge(m1, 0)
  intact.acknowledge(m2, 1)
  intact.deliver(m2, 1)
  intact.deliver(m1, 0)
  intact.read([m1, m2])
  expect(() => intact.history.checkReplicas(declared(100))).toThrow(`order: G received ${m2} before ${m1}`)
})

test('allows another attempt of a lost message at its old position, behind a later message, only after a declared loss', () => {
  const { history, acknowledge, deliver, read } = historyOf(new ModeTracker(asyncReplication))
  acknowledge(m1, 1)
  acknowledge(m2, 0)
  deliver(m2, 0)
  deliver(m1, 1)
  read([m2, m1])
  expect(() => history.checkReplicas(noLoss)).toThrow('order: ')
  expect(history.checkReplicas(declared(100))).toEqual([])
})

test('allows missing messages only below the minimum queueOffset', () => {
  const { history, acknowledge, read } = historyOf(new ModeTracker(sync))
  acknowledge(m1, 0)
  acknowledge(m2, 1)
  read([], 1)
  expect(() => history.checkReplicas(noLoss)).toThrow(`loss: ${m2}`)
  read([m2], 1)
  expect(history.checkReplicas(noLoss)).toEqual([])
})

test('allows a consumed message to disappear after an election with untrusted logs, but never to change', () => {
  const { history, acknowledge, deliver, read } = historyOf(new ModeTracker(asyncFlush))
  acknowledge(m1, 0)
  deliver(m1, 0)
  read([])
  expect(() => history.checkReplicas(noLoss)).toThrow(m1)
  expect(history.checkReplicas(declared(1000, true))).toEqual([m1])
  acknowledge(m2, 0)
  expect(() => deliver(m2, 0)).toThrow(`position: T/0:0 held ${m1}, then ${m2}`)
})

test('does not require messages first consumed during the audit to be in the audited replicas', () => {
  const { history, acknowledge, deliver, read } = historyOf(new ModeTracker(sync))
  acknowledge(m1, 0)
  history.begin(m2)
  history.beginAudit()
  deliver(m2, 1)
  read([m1])
  expect(history.checkReplicas(noLoss)).toEqual([])
  expect(() => deliver(m2, 0)).toThrow('position: ')
})

test('rejects a message that was never sent, and one that the group skipped', () => {
  const { history, acknowledge, deliver, read } = historyOf(new ModeTracker(sync))
  expect(() => deliver(m1, 0)).toThrow('content: ')
  acknowledge(m1, 0)
  acknowledge(m2, 1)
  deliver(m2, 1)
  read([m1, m2])
  history.checkReplicas(noLoss)
  expect(history.isDrained).toBe(false)
  expect(() => history.checkDeliveries()).toThrow(`skipped: G never received ${m1}`)
})

test.each([
  [m2, undefined],
  [m1, `loss: ${m2}`],
])('applies a mode change only to sends that start after its acknowledgement (%s survives)', (survivor, error) => {
  const modes = new ModeTracker(asyncFlush)
  const { history, acknowledge, read } = historyOf(modes)
  const before = history.begin(m1)
  modes.beginChange(sync)(true)
  history.acknowledged(before, queue, 0)
  acknowledge(m2, 0)
  read([survivor])
  const check = (): unknown => history.checkReplicas(declared(1000, true))
  if (error === undefined) expect(check()).toEqual([m1])
  else expect(check).toThrow(error)
})

test('treats the mode as unknown after a change whose response was lost', () => {
  const modes = new ModeTracker(sync)
  modes.beginChange(asyncFlush)(false)
  modes.beginChange(sync)(true)
  expect(modes.strictEpoch).toBeUndefined()
  expect(modes.wasAsync).toEqual({ flush: true, replication: false })
})

test('allows no loss in a failover after async replication has ended', () => {
  const modes = new ModeTracker(asyncReplication, { nowMs: -10 })
  modes.beginChange(asyncFlush)(true)
  const { history, acknowledge, read } = historyOf(modes)
  acknowledge(m1, 0)
  read([])
  expect(() => history.checkReplicas(declared(1000))).toThrow(`loss: ${m1}`)
})
