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

test('a pause counts against the requests that are read after it, until the socket is found empty', () => {
  const { clock, accept, leftMs } = leader()
  const connection = accept()
  clock.stall(10_000)
  expect(leftMs(connection)).toBeLessThan(0)
  clock.advance(40)
  expect(leftMs(connection)).toBeLessThan(0)
  clock.advance(20)
  expect([leftMs(connection), connection.stamp().hasWaited]).toEqual([3_000, false])
})

test('pauses add up until the socket is found empty, and only then', () => {
  const { clock, accept, leftMs } = leader()
  const connection = accept()
  for (let count = 0; count < 10; count++) {
    clock.stall(2_000)
    expect(leftMs(connection)).toBeGreaterThan(0)
    clock.advance(100)
  }
  clock.stall(2_000)
  clock.stall(2_000)
  expect(leftMs(connection)).toBeLessThan(0)
})

test.each([100, 1_000_000])('a pause counts until the %i bytes that a blocked connection has are read', (bytes) => {
  const { clock, accept, leftMs } = leader()
  const input = { parsedBytes: 0, waitingBytes: bytes, flowChanges: 1, isPaused: true }
  const connection = Object.assign(accept(), { input })
  clock.stall(10_000)
  clock.advance(60_000)
  expect([leftMs(connection) < 0, leftMs(accept())]).toEqual([true, 3_000])
  Object.assign(input, { parsedBytes: bytes - 1, waitingBytes: 1 })
  clock.advance(1_000)
  expect(leftMs(connection)).toBeLessThan(0)
  Object.assign(input, { parsedBytes: bytes, waitingBytes: 0, flowChanges: 2, isPaused: false })
  clock.advance(1_500)
  expect(leftMs(connection)).toBe(3_000)
})

test('a pause counts while a client refills a socket that was full, although each poll empties it', () => {
  const { clock, accept, leftMs } = leader()
  const input = { parsedBytes: 0, waitingBytes: 0, flowChanges: 0, isPaused: false }
  const connection = Object.assign(accept(), { input })
  clock.stall(10_000)
  for (let burst = 0; burst < 10; burst++) {
    input.parsedBytes += 100_000
    clock.advance(500)
    expect(leftMs(connection)).toBeLessThan(0)
  }
  clock.advance(1_000)
  expect(leftMs(connection)).toBe(3_000)
})

test('a pause stops counting against a busy client when it has made a round trip', async () => {
  const { clock, accept, leftMs } = leader()
  const answer = Promise.withResolvers<boolean>()
  const input = { parsedBytes: 0, waitingBytes: 0, flowChanges: 0, isPaused: false }
  const connection = Object.assign(accept(), { input, roundTrip: () => answer.promise })
  clock.every(10, () => {
    input.parsedBytes += 100_000
  })
  clock.stall(10_000)
  clock.advance(2_000)
  expect(leftMs(connection)).toBeLessThan(0)
  answer.resolve(true)
  await answer.promise
  expect(leftMs(connection)).toBe(3_000)
})

test('a client that always has a backlog loses only the time of a pause, and only for a while', () => {
  const { clock, accept, leftMs } = leader()
  const input = { parsedBytes: 0, waitingBytes: 100_000, flowChanges: 0, isPaused: false }
  const connection = Object.assign(accept(), { input })
  clock.every(10, () => {
    input.parsedBytes += 1_000
  })
  clock.advance(60_000)
  expect(leftMs(connection)).toBe(3_000)
  clock.stall(1_000)
  clock.advance(9_000)
  expect(leftMs(connection)).toBe(2_000)
  clock.advance(2_000)
  expect(leftMs(connection)).toBe(3_000)
})

test('a pause counts against the first requests after a TLS handshake that it has delayed', () => {
  const { clock, arrivals, leftMs } = leader()
  const tcpSocket = new PassThrough()
  arrivals.of(tcpSocket).isShakingHands = true
  clock.stall(5_000)
  clock.advance(2_000)
  const connection = arrivals.of(Object.assign(new PassThrough(), { tcpSocket }))
  connection.isShakingHands = false
  clock.advance(40)
  expect(leftMs(connection)).toBeLessThan(0)
  clock.advance(300)
  expect(leftMs(connection)).toBe(3_000)
})

test('a pause counts against a connection until the listen backlog is found empty, however slow the turns', () => {
  const clock = new ManualClock()
  const turn: (() => void)[] = []
  const arrivals = new Arrivals(Object.assign(clock, { endOfTurn: (run: () => void) => void turn.push(run) }))
  const slowTurn = (): void => {
    for (const run of turn.splice(0)) run()
    clock.advance(300)
  }
  const hasWaited = (): boolean => arrivals.of(new PassThrough()).stamp().hasWaited
  clock.stall(10_000)
  for (let waiting = 0; waiting < 100; waiting++, slowTurn()) expect(hasWaited()).toBe(true)
  for (let idle = 0; idle < 10; idle++) slowTurn()
  expect(hasWaited()).toBe(false)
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
