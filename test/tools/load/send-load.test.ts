import { expect, test } from 'vitest'
import { clientErrors } from '../../../src/client/core/errors.ts'
import type { SendCallback } from '../../../src/client/producer/producer.ts'
import { SendLoad } from '../../../src/tools/load/send-load.ts'
import { ManualClock } from '../../support/manual-clock.ts'

test('resetting the statistics discards completed sends and keeps the full latency of those in flight', () => {
  const clock = new ManualClock()
  const waiting: SendCallback[] = []
  const producer = { sendCallback: (_message: unknown, done: SendCallback): void => void waiting.push(done) }
  const load = new SendLoad({ clock, producers: [producer], inFlight: 4, message: () => ({ topic: 'T', body: 'x' }) })
  clock.advance(0)
  clock.advance(900)
  const [stored, rejected, indeterminate] = waiting.splice(0)
  stored?.(undefined, undefined)
  rejected?.(clientErrors.create('CLIENT_BUSY', 'busy'), undefined)
  indeterminate?.(clientErrors.create('CLIENT_OUTCOME_UNKNOWN', 'no response'), undefined)
  expect(load.report()).toMatchObject({ acknowledged: 1, failed: 1, indeterminate: 1, longestGapMs: 900 })

  clock.advance(1)
  load.resetStats()
  clock.advance(1)
  waiting[0]?.(undefined, undefined)
  const report = load.report()
  expect(report).toMatchObject({ seconds: 0.001, acknowledged: 1, failed: 0, indeterminate: 0, longestGapMs: 1 })
  expect([report.latencyMs.max, report.errors]).toEqual([2, {}])
})
