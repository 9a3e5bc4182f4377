import { describe, expect, test } from 'vitest'
import { isDelayed, propertiesText } from '../../../src/client/producer/outgoing-message.ts'

const text = (input: object): string => propertiesText({ topic: 'T', body: 'x', ...input }, 'ID')

describe('delayed messages', () => {
  test.each([
    ['delayLevel', { delayLevel: 3 }, 'DELAY\u00013\u0002'],
    ['delayMs', { delayMs: 1_500 }, 'TIMER_DELAY_MS\u00011500\u0002'],
    ['deliverAt', { deliverAt: new Date(1_700_000_000_123) }, 'TIMER_DELIVER_MS\u00011700000000123\u0002'],
  ])('encodes %s as a property', (_name, input, property) => {
    expect(text(input)).toBe(`UNIQ_KEY\u0001ID\u0002${property}`)
    expect(isDelayed({ topic: 'T', body: 'x', ...input })).toBe(true)
  })

  test.each([
    [{ delayMs: -1 }, 'delayMs must be a non-negative integer, got -1'],
    [{ delayMs: 1.5 }, 'delayMs must be a non-negative integer, got 1.5'],
    [{ delayMs: Number.NaN }, 'delayMs must be a non-negative integer, got NaN'],
    [{ deliverAt: new Date(Number.NaN) }, 'deliverAt must be a valid Date'],
    [{ delayMs: 1, delayLevel: 1 }, 'mutually exclusive'],
    [{ delayMs: 1, deliverAt: new Date(5) }, 'mutually exclusive'],
  ])('rejects %j', (input, reason) => {
    expect(() => text(input)).toThrow(reason)
  })

  test('a message without delay fields is not delayed', () => {
    expect(isDelayed({ topic: 'T', body: 'x' })).toBe(false)
  })
})
