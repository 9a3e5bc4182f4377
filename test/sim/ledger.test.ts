import { expect, test } from 'vitest'
import { nothingLost } from '../../sim/node/declared-loss.ts'
import { Holding } from '../../sim/node/holding.ts'
import { Ledger } from '../../sim/node/ledger.ts'
import { ModeWatch } from '../../sim/node/mode-watch.ts'

const sync = { flush: 'sync', replication: 'sync' } as const
const asyncFlush = { flush: 'async', replication: 'sync' } as const
const asyncReplication = { flush: 'sync', replication: 'async' } as const

function acknowledge(ledger: Ledger, id: string, queueOffset: number): void {
  ledger.acked(ledger.began(id, queueOffset, 100), 'q', queueOffset, queueOffset + 0.5)
}

/** Builds a replica with at most one message. */
function holding(place?: string, id = ''): Holding {
  const held = new Holding()
  if (place !== undefined) held.put(place, id)
  return held
}

const declared = (maxBytes: number, isInDoubt = false) => ({ ...nothingLost, maxBytes, isInDoubt })

test('rejects any loss under sync flush and sync replication, even if declared', () => {
  const ledger = new Ledger(new ModeWatch(sync))
  acknowledge(ledger, 'm1', 0)
  expect(() => ledger.holds('n0', holding(), declared(1000, true))).toThrow('loss: n0 is missing m1')
})

test('requires a loss under async replication to be declared and within the declared bound', () => {
  const ledger = new Ledger(new ModeWatch(asyncReplication))
  acknowledge(ledger, 'm1', 0)
  acknowledge(ledger, 'm2', 1)
  expect(() => ledger.holds('n0', holding(), nothingLost)).toThrow('loss: n0 is missing m1')
  expect(() => ledger.holds('n0', holding(), declared(150))).toThrow('loss-bound: 200 acknowledged bytes were lost')
  expect(() => ledger.holds('n0', holding(), declared(200))).not.toThrow()
})

test('allows missing messages only below the minimum queueOffset', () => {
  const ledger = new Ledger(new ModeWatch(sync))
  acknowledge(ledger, 'm1', 0)
  acknowledge(ledger, 'm2', 1)
  const held = new Holding()
  held.add('q', { minimum: 1, messages: [] })
  expect(() => ledger.holds('n0', held, nothingLost)).toThrow('loss: n0 is missing m2')
  held.put('q/1', 'm2')
  expect(() => ledger.holds('n0', held, nothingLost)).not.toThrow()
})

test('allows a consumed message to change only after an election with untrusted logs under async flush', () => {
  const ledger = new Ledger(new ModeWatch(asyncFlush))
  acknowledge(ledger, 'm1', 0)
  acknowledge(ledger, 'm2', 0)
  ledger.saw('q', 0, 'm1')
  ledger.saw('q', 0, 'm2')
  const held = holding('q/0', 'm2')
  expect(() => ledger.holds('n0', held, nothingLost)).toThrow('position: q/0 changed from m1 to m2')
  expect(() => ledger.holds('n0', held, declared(1000, true))).not.toThrow()
  const inReplication = new Ledger(new ModeWatch(asyncReplication))
  acknowledge(inReplication, 'm1', 0)
  acknowledge(inReplication, 'm2', 0)
  inReplication.saw('q', 0, 'm1')
  expect(() => inReplication.saw('q', 0, 'm2')).toThrow('position: q/0 changed from m1 to m2')
})

test('does not require messages first read during the audit to be in the audited replicas', () => {
  const ledger = new Ledger(new ModeWatch(sync))
  acknowledge(ledger, 'm1', 0)
  ledger.began('m2', 1, 100)
  ledger.close()
  ledger.saw('q', 1, 'm2')
  expect(() => ledger.holds('n0', holding('q/0', 'm1'), nothingLost)).not.toThrow()
  expect(() => ledger.saw('q', 0, 'm2')).toThrow('position: q/0 changed from m1 to m2')
})

test('applies a mode change only to sends that start after its acknowledgement', () => {
  const modes = new ModeWatch(asyncFlush)
  const ledger = new Ledger(modes)
  const before = ledger.began('m1', 0, 100)
  modes.began(sync)(true)
  ledger.acked(before, 'q', 0, 1)
  acknowledge(ledger, 'm2', 1)
  expect(() => ledger.holds('n0', holding('q/1', 'm2'), declared(1000, true))).not.toThrow()
  expect(() => ledger.holds('n0', holding('q/0', 'm1'), declared(1000, true))).toThrow('is missing m2')
})

test('treats the mode as unknown after a change whose response was lost', () => {
  const modes = new ModeWatch(sync)
  modes.began(asyncFlush)(false)
  modes.began(sync)(true)
  expect(modes.strictEpoch).toBeUndefined()
  expect(modes.wasAsync).toEqual({ flush: true, replication: false })
})
