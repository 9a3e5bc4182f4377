import { expect, test } from 'vitest'
import { Context } from '../../../src/client/consumer/message-context.ts'
import { ManualClock } from '../../support/manual-clock.ts'

test('rejects an invalid delayLevel or retryPauseMs and keeps the previous value', () => {
  const context = new Context({ clock: new ManualClock(), group: 'g', retryPauseMs: 100 }, 0, undefined)
  for (const key of ['delayLevel', 'retryPauseMs']) {
    for (const value of ['1s', Number.NaN, undefined]) {
      expect(() => Reflect.set(context, key, value), `${key} ${value}`).toThrow(key)
    }
  }
  expect(context).toMatchObject({ delayLevel: 0, retryPauseMs: 100 })
})
