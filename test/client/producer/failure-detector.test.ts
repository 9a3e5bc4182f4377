import { expect, test } from 'vitest'
import { FailureDetector } from '../../../src/client/producer/failure-detector.ts'
import { ManualClock } from '../../support/manual-clock.ts'

interface Setup {
  readonly clock: ManualClock
  readonly detector: FailureDetector
  readonly leaders: Set<string>
  readonly seen: (readonly [event: string, atMs: number])[]
}

function setup(): Setup {
  const clock = new ManualClock()
  const leaders = new Set(['a'])
  const seen: (readonly [string, number])[] = []
  const detector: FailureDetector = new FailureDetector({
    clock,
    silentMs: 1_000,
    refreshRoutes: () => seen.push(['route', Math.round(clock.monotonicMs())]),
    isLeader: (address) => leaders.has(address),
    disconnect: (address) => {
      seen.push([`disconnect ${address}`, Math.round(clock.monotonicMs())])
      detector.requestEnded(address, false)
    },
  })
  return { clock, detector, leaders, seen }
}

test('does not suspect a leader without pending requests', () => {
  const { clock, detector, seen } = setup()
  detector.requestStarted('a')
  clock.advance(10)
  detector.requestEnded('a', true)
  clock.advance(60_000)
  expect(seen).toEqual([])
})

test('measures silence from the first pending request or the last success', () => {
  const { clock, detector, seen } = setup()
  clock.advance(100)
  detector.requestStarted('a')
  clock.advance(100)
  detector.requestStarted('a')
  detector.requestStarted('a')
  clock.advance(700)
  detector.requestEnded('a', true)
  clock.advance(500)
  // A failed request does not count as progress.
  detector.requestEnded('a', false)
  clock.advance(501)
  expect(seen).toEqual([['route', 1_900]])
})

test('rechecks a silent leader at growing intervals', () => {
  const { clock, detector, seen } = setup()
  detector.requestStarted('a')
  clock.advance(3_000)
  expect(new Set(seen.map(([event]) => event))).toEqual(new Set(['route']))
  const times = seen.map(([, atMs]) => atMs)
  expect(times[0]).toBe(1_000)
  expect(times.length).toBeLessThan(11)
  expect(times.at(-1)).toBeGreaterThan(2_600)
})

test('reads responses received during a process pause before disconnecting', () => {
  const { clock, detector, leaders, seen } = setup()
  detector.requestStarted('a')
  leaders.clear()
  clock.stall(5_000)
  detector.requestEnded('a', true)
  clock.turn()
  expect(seen).toEqual([])
})

test('disconnects a silent node only once it is no longer the leader', () => {
  const { clock, detector, leaders, seen } = setup()
  detector.requestStarted('a')
  leaders.clear()
  clock.advance(999)
  detector.check()
  expect(seen).toEqual([])
  leaders.add('a')
  clock.advance(51)
  leaders.clear()
  detector.check()
  expect(seen.map(([event]) => event)).toContain('disconnect a')
  const checks = seen.length
  clock.advance(60_000)
  expect(seen).toHaveLength(checks)
})

test('allows a slow leader proportionally more time for a leadership transfer', () => {
  const { clock, detector, leaders, seen } = setup()
  for (const tookMs of [400, 10, 0]) {
    detector.requestStarted('a')
    detector.requestStarted('a')
    clock.advance(tookMs)
    detector.requestEnded('a', true)
    detector.requestEnded('a', true)
  }
  detector.requestStarted('a')
  leaders.clear()
  const hasDisconnected = (): boolean => seen.some(([event]) => event === 'disconnect a')
  clock.advance(1_590)
  detector.check()
  expect(hasDisconnected()).toBe(false)
  clock.advance(250)
  expect(hasDisconnected()).toBe(true)
})
