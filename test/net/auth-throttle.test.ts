import { expect, test } from 'vitest'
import { silentLog } from '../../src/lib/log.ts'
import { type AuthAttempt, AuthThrottle, type RejectedAttempt } from '../../src/net/auth-throttle.ts'
import { ManualClock } from '../support/manual-clock.ts'

const connect = (remoteHost = '10.0.0.1'): RejectedAttempt => ({ request: 'SEND_MESSAGE', connection: { remoteHost } })

function setUp() {
  const clock = new ManualClock()
  const warnings: string[] = []
  const throttle = new AuthThrottle({ clock, log: { ...silentLog, warn: (_fields, text) => void warnings.push(text) } })
  /** Returns how many of 3,000 guesses were verified. */
  const guess = (from: (i: number) => AuthAttempt, user: (i: number) => string = () => 'admin'): number => {
    let verified = 0
    for (let i = 0; i < 3_000; i++) throttle.verify(from(i), user(i), () => ++verified < 0)
    return verified
  }
  const logIn = (from: AuthAttempt, user = 'admin') => throttle.verify(from, user, () => true)
  return { clock, warnings, throttle, guess, logIn }
}

test('pipelined guesses are not verified, and do not lock out new connections', () => {
  const { guess, logIn, clock } = setUp()
  const attacker = connect()
  expect(guess(() => attacker)).toBe(20)
  expect(logIn(attacker)).toBe('throttled')
  expect(logIn(connect())).toBe('ok')
  clock.advance(1_000)
  expect(guess(() => attacker)).toBe(5)
})

test('reconnecting does not evade the limit; authenticated connections, other users and other addresses are unaffected', () => {
  const { guess, logIn, clock } = setUp()
  const honest = connect()
  logIn(honest)
  expect(guess(() => connect())).toBe(40)
  expect(logIn(connect())).toBe('throttled')
  expect([logIn(honest), logIn(connect(), 'app'), logIn(connect('10.0.0.2'))]).toEqual(['ok', 'ok', 'ok'])
  clock.advance(200)
  expect(logIn(connect())).toBe('ok')
})

test('varying the user name or the address within an IPv6 /64 does not evade the limit', () => {
  const { guess } = setUp()
  expect(guess(() => connect(), String)).toBe(200)
  expect(guess((i) => connect(`2001:db8::${i.toString(16)}:0:0:1`))).toBe(40)
})

test('successful logins do not grant additional guesses', () => {
  const { guess, logIn } = setUp()
  const insider = connect()
  expect(guess(() => (logIn(insider, 'app'), insider))).toBe(20)
  const replayer = connect('10.0.0.2')
  expect(guess(() => (logIn(replayer), replayer))).toBe(20)
})

test('counts every rejection and logs each kind once a minute', () => {
  const { throttle, warnings, clock } = setUp()
  for (let i = 0; i < 3_000; i++) throttle.record('failed', connect(), 'admin', 'wrong signature')
  throttle.record('denied', connect(), 'app', 'no policy')
  clock.advance(60_000)
  throttle.record('failed', connect(), 'admin', 'wrong signature')
  expect(throttle.counts).toEqual({ failed: 3_001, throttled: 0, denied: 1 })
  expect(warnings).toEqual(['authentication failed', 'authorization denied', 'authentication failed'])
})
