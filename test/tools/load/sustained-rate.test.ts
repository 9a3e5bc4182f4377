import { expect, test } from 'vitest'
import { clientErrors } from '../../../src/client/core/errors.ts'
import type { SendCallback } from '../../../src/client/producer/producer.ts'
import { rateFrom, sustainedRate } from '../../../src/tools/load/sustained-rate.ts'
import { ManualClock } from '../../support/manual-clock.ts'

/** Chooses a rate for a cluster that serves `capacityAt(ms)` messages per second, one after the other. */
async function choose(capacityAt: (ms: number) => number, givenPerSecond?: number, error?: Error) {
  const clock = new ManualClock()
  const startMs = clock.monotonicMs()
  let freeMs = startMs
  let sent = 0
  const sendCallback = (_message: unknown, done: SendCallback): void => {
    const nowMs = clock.monotonicMs()
    sent += 1
    freeMs = Math.max(freeMs, nowMs) + 1_000 / capacityAt(nowMs - startMs)
    clock.after(freeMs - nowMs, () => done(error, undefined))
  }
  const sends = { clock, producers: [{ sendCallback }], message: () => ({ topic: 'T', body: 'x' }) }
  const choosing = rateFrom((offered) => sustainedRate(sends, offered), { givenPerSecond, defaultPerSecond: 500 })
  for (;;) {
    const choice = await Promise.race([choosing, Promise.resolve().then().then().then().then().then()])
    if (choice !== undefined) return { ...choice, sent, seconds: Math.round((clock.monotonicMs() - startMs) / 1_000) }
    clock.advance(100)
  }
}

test('a fast cluster gets the default rate after a second, and is not saturated', async () => {
  const choice = await choose(() => 50_000)
  expect(choice).toMatchObject({ ratePerSecond: 500, problem: null, seconds: 1 })
  expect(choice.sent).toBeLessThan(2_500)
})

test('a slow cluster gets a quarter of what it sustains', async () => {
  expect(await choose(() => 410)).toMatchObject({ ratePerSecond: 100, problem: null, seconds: 5 })
})

test('a cluster that is still warming up is not taken for a slow one', async () => {
  expect(await choose((ms) => (ms < 1_000 ? 1_000 : 50_000))).toMatchObject({ ratePerSecond: 500 })
})

test('a given rate is kept, and refused within seconds if the cluster cannot carry it', async () => {
  expect(await choose(() => 410, 300)).toMatchObject({ ratePerSecond: 300, problem: null })
  expect(await choose(() => 410, 500)).toMatchObject({
    ratePerSecond: 500,
    problem: expect.stringMatching(/^the cluster sustains 4\d\d messages\/s, and the load needs 500/),
    seconds: 5,
  })
})

test('rejected sends are not sustained', async () => {
  const { problem } = await choose(() => 50_000, undefined, clientErrors.create('CLIENT_BUSY', 'busy'))
  expect(problem).toBe('the cluster sustains 0 messages/s, and the load needs 10; see raftmq status')
})
