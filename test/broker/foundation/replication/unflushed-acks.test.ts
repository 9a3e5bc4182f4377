/** Acknowledgements under async flush, which are sent when a quorum has written an entry and before it commits. */
import { expect, test } from 'vitest'
import { modeCommands } from '../../../../src/broker/foundation/metadata/group-mode.ts'
import { record, setup } from './proposals-fixture.ts'

/** Sends `count` messages of 9 kB, and lets a quorum write each before the next. */
function sendHeld({ clock, send, proposals, log }: ReturnType<typeof setup>, count: number): void {
  for (let sent = 0; sent < count; sent++) {
    send('T', 1, 9_000)
    clock.turn()
    proposals.held(log.entries.length)
  }
}

test('sends are acknowledged up to the flush window, although it exceeds the limit on bytes in flight', () => {
  const fixture = setup({ maxInFlightBytes: 20_000, maxUnflushedBytes: 95_000, expediteBytes: 50_000 })
  const { proposals, outcomes, log } = fixture
  sendHeld(fixture, 5)
  expect([outcomes.length, log.expeditedIndex]).toEqual([5, 0])
  sendHeld(fixture, 6)
  expect(outcomes).toEqual(Array.from({ length: 10 }, (_, at) => `stored ${at}`))
  expect([log.expeditedIndex, proposals.unflushedIndex]).toEqual([11, 10])
  for (let index = 1; index <= 11; index++) proposals.applied({ index, term: 3 }, undefined)
  expect([outcomes.length, proposals.inFlightBytes, proposals.unflushedIndex]).toEqual([11, 0, 0])
})

test('commands and half messages have their entry flushed, and wait for its commit', async () => {
  const { clock, proposals, send, outcomes, log } = setup()
  send('T')
  proposals.records([record('Half')], () => outcomes.push('half'), 'applied')
  clock.turn()
  expect(log.expeditedIndex).toBe(1)
  void proposals.command(modeCommands.set({ flush: 'async' })).then(() => outcomes.push('command'))
  clock.turn()
  proposals.held(2)
  await Promise.resolve()
  expect([outcomes, log.expeditedIndex]).toEqual([['stored 0'], 2])
  for (const index of [1, 2]) proposals.applied({ index, term: 3 }, undefined)
  await Promise.resolve()
  expect(outcomes).toEqual(['stored 0', 'half', 'command'])
})

test('with async replication too, what a quorum has written no longer counts as unreplicated', () => {
  const fixture = setup()
  const { clock, proposals, send, outcomes } = fixture
  fixture.mode = 'async'
  for (const index of [1, 2, 3]) {
    send('T', 1, 600)
    clock.turn()
    proposals.stable(index)
    expect(outcomes).toHaveLength(index)
    proposals.held(index)
    expect(proposals.unreplicatedBytes).toBe(0)
    clock.advance(700)
  }
})

test('a deposed leader acknowledges nothing', () => {
  const { clock, proposals, send, outcomes, leadership } = setup()
  send('T')
  clock.turn()
  leadership.isReady = false
  proposals.held(1)
  expect(outcomes).toEqual([])
})
