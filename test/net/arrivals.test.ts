import { PassThrough } from 'node:stream'
import { expect, test } from 'vitest'
import { nextTurn, systemClock } from '../../src/lib/clock.ts'
import { Arrivals, type ConnectionArrivals } from '../../src/net/arrivals.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { opened } from '../support/open.ts'

/** The arrivals of the leader of term 1. */
function leader() {
  const clock = new ManualClock()
  const arrivals = new Arrivals(clock, 2_500)
  arrivals.leaderKnown(1, true)
  const accept = (): ConnectionArrivals => arrivals.of(new PassThrough())
  const leftMs = (connection: ConnectionArrivals): number => connection.stamp().deadlineMs - clock.monotonicMs()
  return { clock, arrivals, accept, leftMs }
}

test('a request has its whole timeout while the process runs', () => {
  const { clock, accept, leftMs } = leader()
  const connection = accept()
  for (let step = 0; step < 20; step++) {
    clock.advance(70)
    expect([leftMs(connection), connection.stamp().hasWaited]).toEqual([3_000, false])
  }
})

test('a pause counts against the requests that are read after it, until the sockets are drained', () => {
  const { clock, accept, leftMs } = leader()
  const connection = accept()
  clock.stall(10_000)
  expect(leftMs(connection)).toBeLessThan(0)
  clock.advance(100)
  expect(leftMs(connection)).toBeLessThan(0)
  clock.advance(400)
  expect(leftMs(connection)).toBe(3_000)
})

test('a pause counts for as long as its input is deferred, but not against a client that always has a backlog', () => {
  const { clock, accept, leftMs } = leader()
  clock.stall(10_000)
  const connection = Object.assign(accept(), { inputWait: { deferredSinceMs: clock.monotonicMs() + 50 } })
  clock.advance(5_000)
  expect([leftMs(connection) < 0, leftMs(accept())]).toEqual([true, 3_000])
  clock.advance(6_000)
  expect(leftMs(connection)).toBe(3_000)
})

test('only the loss of its own leadership changes the term of a node', () => {
  const { arrivals } = leader()
  const terms = (
    [
      [1, true],
      [0, false],
      [2, false],
      [3, false],
      [4, true],
      [5, true],
    ] as const
  ).map(([term, isOwn]) => {
    arrivals.leaderKnown(term, isOwn)
    return arrivals.term
  })
  expect(terms).toEqual([0, 0, 2, 2, 2, 5])
})

test('a connection stays in its term until it has made a round trip', async () => {
  const { clock, arrivals, accept } = leader()
  const answer = Promise.withResolvers<boolean>()
  const connection = Object.assign(accept(), { roundTrip: () => answer.promise })
  arrivals.leaderKnown(2, false)
  clock.advance(60_000)
  expect(connection.stamp().term).toBe(0)
  answer.resolve(true)
  await answer.promise
  expect(connection.stamp().term).toBe(2)
})

test('a connection without round trips catches up a second after its first request', () => {
  const { clock, arrivals, accept } = leader()
  const connection = accept()
  arrivals.leaderKnown(2, false)
  clock.advance(60_000)
  expect(connection.stamp().term).toBe(0)
  clock.advance(1_000)
  expect(connection.stamp().term).toBe(2)
})

// With the real event loop, whose turns differ from those of `ManualClock`.
test('the connections in the listen backlog date from before the election', async () => {
  const arrivals = opened(new Arrivals(systemClock, 2_500))
  const acceptInNextTurn = async (): Promise<number> => {
    await nextTurn(systemClock)
    return arrivals.of(new PassThrough()).stamp().term
  }
  arrivals.leaderKnown(1, true)
  await nextTurn(systemClock)
  arrivals.leaderKnown(2, false)
  arrivals.of(new PassThrough())
  for (let waiting = 0; waiting < 400; waiting++) expect(await acceptInNextTurn()).toBe(0)
  for (let turn = 0; turn < 4; turn++) await nextTurn(systemClock)
  expect(await acceptInNextTurn()).toBe(2)
})
