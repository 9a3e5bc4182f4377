import { expect, test } from 'vitest'
import { parseJavaEvent } from '../../chaos/java-events.ts'

const parse = (line: string) => parseJavaEvent(line, 'T')

test("parses the Java load's lines into history events", () => {
  const named = { atMs: 12.345, producer: 101, sequence: 7 }
  expect(parse('12345 sent 101 7')).toEqual({ type: 'sent', ...named })
  expect(parse('12345 failed 101 7 NO_ROUTE')).toEqual({ type: 'failed', code: 'NO_ROUTE', ...named })
  expect(parse('12345 indeterminate 101 7 RemotingTimeoutException')).toEqual({
    type: 'indeterminate',
    code: 'RemotingTimeoutException',
    ...named,
  })
  const placed = { queue: 'T@broker-a@3', queueOffset: 42, ...named }
  expect(parse('12345 received 101 7 broker-a 3 42')).toEqual({
    type: 'delivered',
    group: 'chaos_live',
    ...placed,
  })
  expect(parse('12345 acknowledged 101 7 broker-a 3 42 1')).toEqual({
    type: 'acknowledged',
    mayBeDuplicate: false,
    ...placed,
  })
})

test('marks a message with several attempts as a possible duplicate', () => {
  expect(parse('12345 acknowledged 101 7 broker-a 3 42 2')).toMatchObject({ mayBeDuplicate: true })
})

test('ignores library output', () => {
  expect(parse('RocketMQLog:WARN No appenders could be found')).toBeUndefined()
  expect(parse('')).toBeUndefined()
  expect(parse('12345 ready')).toEqual({ type: 'ready', atMs: 12.345 })
})
