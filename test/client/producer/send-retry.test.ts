import { fc, test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import {
  BackOff,
  busyPauseMs,
  decideSend,
  sendStatus,
  verdictOfResponse,
  verdictOfFailure,
} from '../../../src/client/producer/send-retry.ts'

const policy = { retries: 2, retryUnknownOutcome: true, minAttemptMs: 1 }
const fresh = { counted: 1, hadUnknownOutcome: false, remainingMs: 1_000 }

describe('response classification', () => {
  test.each([
    [0, 'SEND_OK'],
    [10, 'FLUSH_DISK_TIMEOUT'],
    [11, 'SLAVE_NOT_AVAILABLE'],
    [12, 'FLUSH_SLAVE_TIMEOUT'],
  ])('%d maps to %s', (code, status) => {
    expect(sendStatus(code)).toBe(status)
  })

  test.each([14, 16, 17, 29, 204, 205, 501, 1500])('%d is retried after a route refresh', (code) => {
    expect(decideSend(verdictOfResponse(code), fresh, policy)).toEqual({ action: 'retry', refreshRoute: true })
  })

  test.each([2, 215])('%d (busy) is retried on the same broker', (code) => {
    expect(decideSend(verdictOfResponse(code), fresh, policy)).toEqual({ action: 'retry', refreshRoute: false })
  })

  test.each([3, 4, 13, 26, 604])('%d is not retried', (code) => {
    expect(decideSend(verdictOfResponse(code), fresh, policy).action).toBe('fail')
  })

  test('SYSTEM_ERROR has an unknown outcome', () => {
    expect(verdictOfResponse(1).outcome).toBe('unknown')
  })
})

test('busy backoff doubles up to 2 s, with 50 percent jitter', () => {
  expect([1, 2, 3, 4].map((times) => busyPauseMs(times, 0))).toEqual([200, 400, 800, 1_000])
  expect([1, 2, 3, 4, 20].map((times) => Math.round(busyPauseMs(times, 0.9999)))).toEqual([
    400, 800, 1_600, 2_000, 2_000,
  ])
})

test('does not retry a busy broker close to the deadline', () => {
  expect(decideSend(verdictOfResponse(2), { ...fresh, remainingMs: 699 }, policy)).toEqual({
    action: 'fail',
    error: 'CLIENT_BUSY',
  })
  const backOff = new BackOff()
  backOff.update({ action: 'retry', refreshRoute: false }, { nowMs: 1_000, deadlineMs: 1_720 }, 0.9)
  expect(backOff.untilMs).toBe(1_020)
})

describe('an unknown outcome', () => {
  test('is retried by default, and fails if retryUnknownOutcome is false', () => {
    for (const failure of ['connectionLost', 'timedOut'] as const) {
      expect(decideSend(verdictOfFailure(failure), fresh, policy).action).toBe('retry')
      expect(decideSend(verdictOfFailure(failure), fresh, { ...policy, retryUnknownOutcome: false })).toEqual({
        action: 'fail',
        error: 'CLIENT_OUTCOME_UNKNOWN',
      })
    }
  })

  test('remains unknown after a later attempt that was not stored', () => {
    const state = { ...fresh, hadUnknownOutcome: true, remainingMs: 0 }
    expect(decideSend(verdictOfFailure('noLeader'), state, policy)).toEqual({
      action: 'fail',
      error: 'CLIENT_OUTCOME_UNKNOWN',
    })
    expect(decideSend(verdictOfResponse(13), state, policy)).toEqual({
      action: 'fail',
      error: 'CLIENT_OUTCOME_UNKNOWN',
    })
  })
})

const notStored = fc.integer({ min: 0, max: 1600 }).filter((code) => sendStatus(code) === undefined)

test.prop([notStored, fc.nat(5), fc.boolean(), fc.nat(2_000), fc.boolean()])(
  'never reports an unknown outcome as not stored, and never exceeds the retry budget',
  (code, counted, hadUnknownOutcome, remainingMs, retryUnknownOutcome) => {
    const verdict = verdictOfResponse(code)
    const decision = decideSend(
      verdict,
      { counted, hadUnknownOutcome, remainingMs },
      { ...policy, retryUnknownOutcome },
    )
    if (decision.action === 'fail' && (verdict.outcome === 'unknown' || hadUnknownOutcome)) {
      expect(decision.error).toBe('CLIENT_OUTCOME_UNKNOWN')
    }
    if (decision.action === 'retry') {
      expect(counted).toBeLessThanOrEqual(policy.retries)
      expect(remainingMs).toBeGreaterThanOrEqual(policy.minAttemptMs)
      if (verdict.outcome === 'unknown') expect(retryUnknownOutcome).toBe(true)
    }
  },
)
