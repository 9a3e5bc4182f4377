import { fc, test } from '@fast-check/vitest'
import { describe, expect, vi } from 'vitest'
import {
  PropertyName,
  decodeProperties,
  EditedProperties,
  encodeProperties,
  findProperty,
  indexedRanges,
  locateIndexed,
  parseProperties,
  removeProperty,
} from '../../src/message/properties.ts'
import { anyProperties } from './drafts.ts'
import { thrown } from '../support/error-code.ts'

/** A direct port of RocketMQ MessageDecoder.string2messageProperties. */
function naive(text: string): Map<string, string> {
  const map = new Map<string, string>()
  let index = 0
  while (index < text.length) {
    let newIndex = text.indexOf('\u0002', index)
    if (newIndex < 0) newIndex = text.length
    if (newIndex - index >= 3) {
      const separator = text.indexOf('\u0001', index)
      if (separator > index && separator < newIndex - 1) {
        map.set(text.slice(index, separator), text.slice(separator + 1, newIndex))
      }
    }
    index = newIndex + 1
  }
  return map
}

/** Strings with separators, malformed pairs and well-known names. */
const malformedText = fc
  .array(fc.constantFrom('\u0001', '\u0002', 'TAGS', 'KEYS', 'UNIQ_KEY', 'a', 'b c', 'é', 'TAGSx', 'XTAGS'), {
    maxLength: 30,
  })
  .map((parts) => parts.join(''))

describe('properties', () => {
  test.prop([anyProperties])('round-trips', (properties) => {
    expect(decodeProperties(encodeProperties(properties))).toEqual(properties)
  })

  test.prop([malformedText])('parses arbitrary text like RocketMQ', (text) => {
    expect(parseProperties(text)).toEqual(naive(text))
  })

  test.prop([malformedText, fc.constantFrom('TAGS', 'KEYS', 'UNIQ_KEY', 'a', 'é')])(
    'findProperty agrees with full decoding',
    (text, name) => {
      expect(findProperty(Buffer.from(text), name)).toBe(naive(text).get(name))
    },
  )

  test.prop([malformedText])('locateIndexed agrees with full decoding', (text) => {
    const bytes = Buffer.concat([Buffer.from('..'), Buffer.from(text), Buffer.from('\u0002TAGS\u0001no\u0002')])
    const ranges = { ...indexedRanges(), tags: 9, tagsEnd: 9, keys: 9, keysEnd: 9, uniqueKey: 9, uniqueKeyEnd: 9 }
    locateIndexed(bytes, 2, 2 + Buffer.byteLength(text), ranges)
    const value = (start: number, end: number): string | undefined =>
      start < 0 ? undefined : bytes.toString('utf8', start, end)
    const expected = naive(text)
    expect(value(ranges.tags, ranges.tagsEnd)).toBe(expected.get('TAGS'))
    expect(value(ranges.keys, ranges.keysEnd)).toBe(expected.get('KEYS'))
    expect(value(ranges.uniqueKey, ranges.uniqueKeyEnd)).toBe(expected.get('UNIQ_KEY'))
  })

  test.prop([malformedText, fc.constantFrom('TAGS', 'KEYS', 'a')])(
    'an edit changes only the named property',
    (text, name) => {
      const edited = EditedProperties.of(Buffer.from(text))
      expect(edited.has(name)).toBe(naive(text).has(name))
      expect(decodeProperties(edited.with(name, 'né').toBuffer())).toEqual(naive(text).set(name, 'né'))
      expect(findProperty(edited.withIfAbsent(name, 'né').toBuffer(), name)).toBe(naive(text).get(name) ?? 'né')
      expect(edited.without(name).toBuffer()).toEqual(removeProperty(Buffer.from(text), name))
    },
  )

  test.prop([malformedText, fc.constantFrom('TAGS', 'KEYS', 'a')])(
    'removeProperty keeps the other properties',
    (text, name) => {
      const expected = naive(text)
      expected.delete(name)
      expect(decodeProperties(removeProperty(Buffer.from(text), name))).toEqual(expected)
    },
  )

  test.prop([malformedText, malformedText, fc.constantFrom('TAGS', 'KEYS', 'a')])(
    'finds and removes a property in a long text',
    (before, after, name) => {
      const text = `${before}${'z\u0001z\u0002'.repeat(140)}z${after}`
      const expected = naive(text)
      expect(findProperty(Buffer.from(text), name)).toBe(expected.get(name))
      expected.delete(name)
      expect(decodeProperties(removeProperty(Buffer.from(text), name))).toEqual(expected)
    },
  )

  test('removeProperty returns the same buffer if the name is absent', () => {
    const bytes = encodeProperties([['a', 'b']])
    expect(removeProperty(bytes, 'c')).toBe(bytes)
  })

  test('matches the RocketMQ encoding', () => {
    expect(
      encodeProperties([
        ['TAGS', 'A'],
        ['KEYS', 'k1 k2'],
      ]).toString(),
    ).toBe('TAGS\u0001A\u0002KEYS\u0001k1 k2\u0002')
  })

  test('rejects separators and empty names or values', () => {
    for (const [name, value] of [
      ['', 'x'],
      ['a', ''],
      ['a\u0001', 'x'],
      ['a\u0002', 'x'],
      ['a', 'x\u0002'],
    ] as const) {
      expect(thrown(() => encodeProperties([[name, value]]))).toBe('MESSAGE_BAD_PROPERTIES')
    }
  })

  test('enforces the 32,767-byte limit', () => {
    const fitting = encodeProperties([['a', 'x'.repeat(32_764)]])
    expect(fitting.length).toBe(32_767)
    expect(thrown(() => encodeProperties([['a', 'x'.repeat(32_765)]]))).toBe('MESSAGE_BAD_PROPERTIES')
    expect(thrown(() => EditedProperties.of(fitting).with('b', 'y'))).toBe('MESSAGE_BAD_PROPERTIES')
  })

  test('an optional property is measured in bytes, and left out if it does not fit', () => {
    const full = EditedProperties.of(encodeProperties([['a', 'é'.repeat(16_379)]]))
    expect(full.withIfFits('b', 'yy').has('b')).toBe(true)
    expect(full.withIfFits('b', 'yé').has('b')).toBe(false)
  })

  test('an edit preserves invalid UTF-8', () => {
    const bytes = Buffer.of(0x61, 1, 0xff, 2)
    expect(EditedProperties.of(bytes).with('b', 'c').without('b').toBuffer()).toEqual(bytes)
  })

  test('appends after a missing final separator', () => {
    expect(decodeProperties(EditedProperties.of(Buffer.from('a\u0001b')).with('c', 'd').toBuffer())).toEqual(
      new Map([
        ['a', 'b'],
        ['c', 'd'],
      ]),
    )
  })

  test('names match MessageConst', () => {
    expect(PropertyName.FIRST_POP_TIME).toBe('1ST_POP_TIME')
    expect(PropertyName.TRANSACTION_ID).toBe('__transactionId__')
  })
})

test('parsing searches each character of a long run of separators at most twice', () => {
  const text = `${'\u0002'.repeat(2_000)}${'\u0101'.repeat(1_000)}`
  // oxlint-disable-next-line typescript/unbound-method -- it is called with a receiver
  const { indexOf } = String.prototype
  let searched = 0
  const spy = vi.spyOn(String.prototype, 'indexOf').mockImplementation(function (this: string, part, from = 0) {
    const at = indexOf.call(this, part, from)
    searched += (at < 0 ? this.length : at + 1) - from
    return at
  })
  parseProperties(text)
  spy.mockRestore()
  expect(searched).toBeLessThanOrEqual(2 * text.length)
})
