import { expect, test } from 'vitest'
import { compileSelector } from '../../src/filter/jms-selector.ts'
import { addTypedProperties } from '../../src/message/jms-properties.ts'

const properties = new Map([
  ['TAGS', 'order'],
  ['JMSPriority', '7'],
])
addTypedProperties(properties, [
  { name: 'n', type: 'int', text: '10' },
  { name: 'big', type: 'long', text: '9223372036854775806' },
  { name: 'f', type: 'float', text: '1.1' },
  { name: 'yes', type: 'boolean', text: 'true' },
  { name: 'digits', type: 'string', text: '10' },
  { name: 'name', type: 'string', text: "it's 5%😀" },
  { name: 'empty', type: 'string', text: '' },
  { name: 'DELAY', type: 'int', text: '3' },
])

test.each([
  ['n = 10 AND n <> 11 AND n >= 10.0 AND -n < 0', true],
  ['n / 4 = 2 AND n / 4.0 = 2.5 AND 1 + n * 2 = 21 AND n = 0xA AND n = 012', true],
  ['n / 0 = 1 OR NOT n / 0 = 1', false],
  ['big = 9223372036854775806 AND big <> 9223372036854775807L', true],
  ['f = 1.1f AND f <> 1.1', true],
  ['yes AND yes = TRUE and not yes = false', true],
  ["digits = 10 OR digits <> 10 OR n = '10'", false],
  ["name LIKE 'it''s _!%_' ESCAPE '!' AND name NOT LIKE '%x%' AND name LIKE '%s%%'", true],
  ["empty = '' AND empty LIKE '%' AND empty IS NOT NULL AND DELAY = 3", true],
  ["n BETWEEN 10 AND 11 AND n NOT BETWEEN 1 AND 9 AND digits IN ('9', '10') AND digits NOT IN ('9')", true],
  ["missing = 1 OR NOT missing = 1 OR missing NOT IN ('a') OR missing NOT LIKE 'a'", false],
  ['missing IS NULL AND (missing = 1 OR yes)', true],
  ["JMSType = 'order' AND JMSPriority > 4 AND JMSDeliveryMode = 'PERSISTENT' AND JMSTimestamp = 5", true],
])('%s is %s', (selector, expected) => {
  expect(compileSelector(selector)({ properties, bornTimestampMs: 5 })).toBe(expected)
})

test('the properties of a RocketMQ client take the type of the other operand', () => {
  const message = { properties: new Map(Object.entries({ n: '10', yes: 'true' })), bornTimestampMs: 0 }
  expect(compileSelector("n > 9 AND n = '10' AND n + 0.5 = 10.5 AND yes")(message)).toBe(true)
})

test('a property cannot introduce one that the broker acts on', () => {
  expect(properties.has('DELAY')).toBe(false)
})

test.each([
  'a =',
  'a = 1)',
  "'a' > 1",
  '1 + 1',
  'a NOT 1',
  "a LIKE 'x!' ESCAPE '!'",
  "a = 'x",
  'a = 1.5L',
  '('.repeat(99),
  `a LIKE '${'%_'.repeat(200)}'`,
])('rejects %s', (selector) => {
  expect(() => compileSelector(selector)).toThrow('Invalid MessageSelector')
})
