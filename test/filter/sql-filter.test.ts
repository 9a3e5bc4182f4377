import * as fc from 'fast-check'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { tokenize } from '../../src/filter/lexer.ts'
import { EXPRESSION_DEPTH_MAX, EXPRESSION_LENGTH_MAX, parseFilter } from '../../src/filter/parser.ts'
import { isMatch, SqlFilter } from '../../src/filter/sql-filter.ts'
import { errorCode, errorMessage } from '../../src/lib/errors.ts'
import { encodeProperties } from '../../src/message/properties.ts'
import { naive, type Tree, treeOf, toSql } from './naive.ts'

function matches(text: string, properties: Readonly<Record<string, string>> = {}): boolean {
  const bytes = encodeProperties(Object.entries(properties))
  return SqlFilter.compile(text).matches(bytes, 0, bytes.length)
}

function errorOf(text: string): string {
  try {
    SqlFilter.compile(text)
  } catch (error) {
    expect(errorCode(error)).toBe('FILTER_SYNTAX')
    return errorMessage(error)
  }
  return 'none'
}

test('tokenizes repetitive input in linear time', () => {
  // A quadratic tokenizer would take about a minute for each.
  for (const sign of ['-', '0']) expect(tokenize(sign.repeat(300_000))).toHaveLength(300_001)
})

test('evaluates the operand of nested BETWEENs once', () => {
  let text = 'a BETWEEN 1 AND 2'
  let lookups = 0
  for (let depth = 0; depth < 20; depth++) text = `-(${text}) BETWEEN 1 AND 2`
  isMatch(parseFilter(text), () => String(++lookups))
  expect(lookups).toBe(1)
})

test('parses a long number once for each message, however often it is compared', () => {
  const filter = SqlFilter.compile(`${'a = 2 OR '.repeat(1_000)}a = 1`)
  const bytes = encodeProperties([['a', '1'.padStart(1_000, '0')]])
  const parses = vi.spyOn(String.prototype, 'startsWith')
  onTestFinished(() => parses.mockRestore())
  const verdict = filter.matches(bytes, 0, bytes.length)
  expect([parses.mock.calls.length, verdict]).toEqual([1, true])
})

test('finds each of many property names', () => {
  const names = Array.from({ length: 50 }, (_, at) => `n${at}`)
  const text = names.map((name) => `${name} = '${name}'`).join(' AND ')
  expect(matches(text, Object.fromEntries(names.map((name) => [name, name])))).toBe(true)
  expect(matches(text, { n0: 'n0' })).toBe(false)
})

test('limits the number and the length of searches', () => {
  expect(errorOf(`${"a CONTAINS 'b' OR ".repeat(64)}a CONTAINS 'b'`)).toContain('at most 64 times')
  expect(errorOf(`a CONTAINS '${'b'.repeat(251)}'`)).toContain('at most 250 characters')
})

describe('SqlFilter', () => {
  test.each([
    ['a = 1', { a: '1' }, true],
    ['a <> 1', { a: '2' }, true],
    ['a >= 5 AND a < 10', { a: '9' }, true],
    ['a BETWEEN 5 AND 10', { a: '10' }, true],
    ['a NOT BETWEEN 5 AND 10', { a: '11' }, true],
    ["a IN ('x', 'it''s')", { a: "it's" }, true],
    ["a NOT IN ('x')", { a: 'y' }, true],
    ['a IS NULL', {}, true],
    ['a IS NOT NULL', { a: 'x' }, true],
    ['a = TRUE', { a: 'tRuE' }, true],
    ["a CONTAINS 'b' AND a STARTSWITH 'a' AND a ENDSWITH 'c'", { a: 'abc' }, true],
    ["a NOT CONTAINS 'z' AND a NOT STARTSWITH 'b' AND a NOT ENDSWITH 'b'", { a: 'abc' }, true],
    ['(a = 1 OR b = 2) AND c = 3', { b: '2', c: '3' }, true],
    ["TAGS = 'A' and KEYS is not null or \"", {}, 'unexpected'],
    ['a between -5 and +5', { a: '-5' }, true],
    ['a = 1 -- a comment\n AND /* another * one */ b = 2', { a: '1', b: '2' }, true],
    ['a > .5e1', { a: '5.25' }, true],
    ['grüße = 1', {}, 'unexpected'],
    ['a = 1', { a: '1', b: 'ö' }, true],
    ["name = 'grüße'", { name: 'grüße' }, true],
  ])('%s on %j: %s', (text, properties, expected) => {
    if (typeof expected === 'string') expect(errorOf(text)).toContain(expected)
    else expect(matches(text, properties)).toBe(expected)
  })

  test.each([
    ['a comparison with an absent property is unknown, as is its negation', 'a > 1 OR NOT (a > 1)', {}, false],
    ['<> with an absent left operand does not match', 'a <> 1', {}, false],
    ['<> with an absent right operand matches', "'x' <> a", {}, true],
    ['two absent properties are equal', 'a = b', {}, true],
    ['false AND unknown is false', 'NOT (a = 1 AND b = 2)', { b: '3' }, true],
    ['unknown OR true is true', 'a = 1 OR b = 2', { b: '2' }, true],
    ['a fraction does not parse as Integer', 'a > 5', { a: '5.5' }, false],
    ['a fraction compares with a Double', 'a > 5.0', { a: '5.5' }, true],
    ['a value over 32 bits does not parse as Integer', 'a > 5', { a: '3000000000' }, false],
    ['a value over 32 bits compares with a Long', 'a > 2147483648', { a: '3000000000' }, true],
    ['an L suffix does not force Long', 'a > 5L', { a: '3000000000' }, false],
    ['Longs compare exactly', 'a = 9007199254740993', { a: '9007199254740992' }, false],
    ['a non-numeric value fails the whole filter', 'a > 5 OR NOT (a > 5)', { a: 'x' }, false],
    ['short-circuiting skips a failing operand', 'b = 1 OR a > 5', { a: 'x', b: '1' }, true],
    ['a failure before the short circuit fails the filter', 'a > 5 OR b = 1', { a: 'x', b: '1' }, false],
    ['two strings are ordered as numbers', 'a > b', { a: '10', b: ' 9 ' }, true],
    ['-0.0 is less than 0', 'a < b', { a: '-0.0', b: '0' }, true],
    ['a negated property is unknown', '-a = 1', { a: '-1' }, false],
    ['NOT binds tighter than =', 'NOT a = 1', { a: '2' }, false],
    ['a bare absent property is unknown', 'a OR NOT a', {}, false],
    ['a boolean compared with a string does not match', 'TRUE = a', { a: 'true' }, false],
    ['CONTAINS with an empty string is always false', "a CONTAINS '' OR a NOT CONTAINS ''", { a: 'x' }, false],
    ['names are case-sensitive', 'A = 1', { a: '1' }, false],
    ['an integer constant matches a numeric string', 'a = 2', { a: '2' }, true],
  ])('matches RocketMQ: %s', (_what, text, properties, expected) => {
    expect(matches(text, properties)).toBe(expected)
  })

  test('reads properties in place and skips malformed pairs', () => {
    const filter = SqlFilter.compile("a = '1' AND b IS NULL")
    for (const text of [
      'a\u00011\u0002',
      'a\u00011',
      '\u0002\u0002b\u0002a\u00011\u0002b\u0001',
      'a\u00012\u0002a\u00011',
    ]) {
      const bytes = Buffer.from(`##${text}##`)
      expect(filter.matches(bytes, 2, bytes.length - 2)).toBe(true)
    }
  })
})

describe('syntax errors', () => {
  test.each([
    ['', 1, 'found the end of the expression'],
    ['a', 0, 'none'],
    ['a =', 4, 'found the end of the expression'],
    ['a = = 1', 5, 'found "="'],
    ['a > 1 AND', 10, 'found the end of the expression'],
    ["a > 'x'", 5, 'only numbers'],
    ['a > TRUE', 5, 'only numbers'],
    ['a = NULL', 5, 'IS NULL'],
    ['5', 1, 'expected a boolean expression'],
    ["a AND 'x'", 7, 'expected a boolean expression'],
    ['a BETWEEN 10 AND 0', 11, 'lower bound first'],
    ['a IN (1)', 7, 'expected a string'],
    ["1 IN ('a')", 1, 'a property'],
    ["a IN ('a'", 10, ', or )'],
    ['(a = 1', 7, 'expected )'],
    ["a = 'x", 5, 'unterminated string'],
    ['a = 9223372036854775808', 5, '64 bits'],
    ['a = 0.0', 5, '4.9E-324'],
    ['a = 1e999', 5, '1.8E308'],
    ['a & b', 3, 'unexpected "&"'],
    ['TRUE = 1', 8, 'a boolean cannot be compared'],
  ])('reports %s at column %i', (text, column, what) => {
    const fault = errorOf(text)
    expect(fault).toContain(what)
    if (column > 0) expect(fault).toContain(`At line 1, column ${column}:`)
  })

  test.each(['a = 1)', 'a = 1 b = 2'])('%s ignores the tokens after the expression, as in RocketMQ', (text) => {
    expect([matches(text, { a: '1' }), matches(text, { a: '2' })]).toEqual([true, false])
  })

  test('reports the line number', () => {
    expect(errorOf('a = 1\n  AND\n  ?')).toContain('At line 3, column 3: unexpected "?"')
  })

  test('rejects expressions that exceed the length or depth limit', () => {
    expect(errorOf(`a = '${'x'.repeat(EXPRESSION_LENGTH_MAX)}'`)).toContain('longer than')
    const deep = EXPRESSION_DEPTH_MAX + 1
    expect(errorOf(`${'('.repeat(deep)}a = 1${')'.repeat(deep)}`)).toContain('deep')
    expect(errorOf(`${'NOT '.repeat(deep)}a`)).toContain('deep')
    expect(errorOf(`a = ${'- '.repeat(deep)}1`)).toContain('deep')
    expect(errorOf(`a${' = a'.repeat(deep + 1)}`)).toContain('deep')
    expect(errorOf(`a${" ENDSWITH 'a'".repeat(deep + 1)}`)).toContain('deep')
    expect(errorOf(Array.from({ length: 1_000 }, () => 'a = 1').join(' OR '))).toBe('none')
  })
})

describe('property tests', () => {
  test('agrees with the reference evaluator', async () => {
    await fc.assert(
      fc.property(treeOf(), propertiesOf(), (tree: Tree, properties) => {
        expect(matches(toSql(tree), properties)).toBe(naive(tree, properties) === true)
      }),
      { numRuns: 2_000 },
    )
  })

  test('never crashes on arbitrary input', async () => {
    const piece = fc.constantFrom(
      'a',
      '1',
      '(',
      ')',
      'NOT ',
      ' AND ',
      ' OR ',
      '=',
      '<',
      "'",
      ' IN ',
      ' IS ',
      'NULL',
      '-',
      '/*',
      '.',
    )
    await fc.assert(fc.property(fc.array(piece, { maxLength: 30 }), (pieces) => errorOf(pieces.join('')).length > 0))
    await fc.assert(fc.property(fc.string(), (text) => errorOf(text).length > 0))
  })
})

test('cached property values do not leak between messages', () => {
  const texts = ['ab', 'a', 'abc', 'ab', 'é', 'xb', 'ab', 'x'.repeat(33), 'ab', 'x'.repeat(32), 'x'.repeat(33)]
  for (const expected of texts) {
    const filter = SqlFilter.compile(`p = '${expected}'`)
    const found = texts.filter((text) => {
      const bytes = encodeProperties([['p', text]])
      return filter.matches(bytes, 0, bytes.length)
    })
    expect(found).toEqual(texts.filter((text) => text === expected))
  }
})

function propertiesOf(): fc.Arbitrary<Record<string, string>> {
  const value = fc.constantFrom(
    '0',
    '1',
    '-1',
    '5',
    '5.5',
    '-0.0',
    '3000000000',
    'true',
    'x',
    'xy',
    ' 7 ',
    '1e3',
    'NaN',
  )
  return fc.dictionary(fc.constantFrom('a', 'b', 'c'), value)
}
