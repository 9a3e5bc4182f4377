import { afterEach, expect, test, vi } from 'vitest'
import { integerArgument, listArgument } from '../../../src/cli/support/arguments.ts'
import { timeArgument } from '../../../src/cli/support/times.ts'
import { formatDuration, parseDurationMs } from '../../../src/lib/durations.ts'
import { parseBytes } from '../../../src/lib/format-bytes.ts'

afterEach(() => {
  vi.unstubAllEnvs()
})

test.each([
  ['2026-03-01', '2026-02-28T16:00:00.000Z'],
  ['2026-03-01T00:00', '2026-02-28T16:00:00.000Z'],
  ['2026-03-01 08:00:00.5', '2026-03-01T00:00:00.500Z'],
  [' “２０２６-03-01 08：00” ', '2026-03-01T00:00:00.000Z'],
  ['2026-02-28T24:00', '2026-02-28T16:00:00.000Z'],
  ['2026-03-01T080000,25+0530', '2026-03-01T02:30:00.250Z'],
  ['2026-03-01t08:00z', '2026-03-01T08:00:00.000Z'],
  ['2026-03-01T08:00:00-05:00', '2026-03-01T13:00:00.000Z'],
])('in UTC+8, the time %j is %s', (text, instant) => {
  for (const zone of ['Asia/Shanghai', 'CST-8']) {
    vi.stubEnv('TZ', zone)
    expect(timeArgument(text).toISOString()).toBe(instant)
  }
})

test.each([
  '2026-02-30T10:00:00Z',
  '2026-02-29',
  '2026-03-01T25:00',
  '2026-03-01T10:00+8',
  '2026-03-01T10:00+80:00',
  '2026-03-01 10:00 PM',
  '2026-03-01T10:00 CST',
  '03/01/2026',
  '2026',
  '10:00',
  '1772323200000',
  '',
  // Skipped and repeated by daylight saving time.
  '2026-03-29T02:30',
  '2026-10-25T02:30',
])('in Berlin, the time %j is refused', (text) => {
  vi.stubEnv('TZ', 'Europe/Berlin')
  expect(() => timeArgument(text)).toThrow('ISO 8601')
})

test('a duration needs a unit with one meaning, and may be pasted from the output', () => {
  const texts = ['7D', '7 days', '1w', '1.5h', formatDuration(9_000_000), '500ms']
  expect(texts.map(parseDurationMs)).toEqual([604_800_000, 604_800_000, 604_800_000, 5_400_000, 9_000_000, 500])
  expect(['7', '1M', '1y', '-1d', '1d 2', '1,5h', '', 'd'].flatMap((text) => parseDurationMs(text) ?? [])).toEqual([])
})

test('a size has a decimal or a binary unit, in any case', () => {
  expect(['7', '2kB', '2 mb', '1.5KiB', '2m'].map(parseBytes)).toEqual([7, 2_000, 2_000_000, 1_536, 2_097_152])
  expect(['', 'MB', '-1', '1,000', '1XB'].flatMap((text) => parseBytes(text) ?? [])).toEqual([])
})

test('numbers and lists may have full-width characters, but no item is empty', () => {
  expect([integerArgument(1)('８ '), listArgument('a， b;c')]).toEqual([8, ['a', 'b', 'c']])
  expect(() => listArgument('a,,b')).toThrow('comma-separated list')
})
