/**
 * Generates the requests of an operation from the description of its guard, so that no operation or field is omitted.
 */
import { encodeBatch } from '../../src/message/batch.ts'
import type { Description } from '../../src/lib/guards.ts'
import { sendPart } from '../fuzz/requests.ts'

/** What a request refers to. */
export interface Subject {
  readonly topic: string
  readonly group: string
  /** Makes all other names distinct, such as client ids. */
  readonly key: string
  /** The length to which those names are padded, or their bound if that is smaller. */
  readonly padTo: number
}

export interface Variant {
  /** The field and its change, such as `queues.0.topic above its bound`. */
  readonly label: string
  readonly isAboveBound: boolean
  readonly value: unknown
}

const BODY = Buffer.from('abuse')

const words: Readonly<Record<string, string>> = {
  brokerName: 'broker-a',
  defaultTopic: 'TBW102',
  consumeType: 'CONSUME_PASSIVELY',
  messageModel: 'CLUSTERING',
  consumeFromWhere: 'CONSUME_FROM_FIRST_OFFSET',
  type: 'TAG',
  expressionType: 'TAG',
  expression: '*',
  subString: '*',
  strategy: 'AVG',
  mode: 'POP',
  selector: '',
  excludedOrigin: '',
  properties: '',
  source: '() => true',
}

const numbers: Readonly<Record<string, number>> = {
  maxCount: 16,
  count: 16,
  maxBytes: 65_536,
  extendedMaxCount: 16,
  invisibleMs: 60_000,
  durationMs: 600_000,
  expirySeconds: 3_600,
  endMs: 2 ** 50,
  perm: 6,
  readQueueNums: 4,
  writeQueueNums: 4,
  defaultTopicQueueNums: 4,
  retryQueueNums: 1,
  retryMaxTimes: 16,
}

function textOf(field: string, max: number, { topic, group, key, padTo }: Subject): string {
  if (/^(topic|topicName|topics)$/.test(field)) return topic
  if (/^(groups?|groupName|fromGroup|consumerGroup|excludedGroups)$/.test(field)) return group
  if (field === 'sendId') return `${key}:0:0`
  // The shortest identifier that JMS accepts has 16 characters.
  return words[field] ?? `${key}-`.padEnd(Math.min(max, Math.max(16, padTo)), 'x')
}

/** A request that passes the guard and is likely to be executed. `field` is the name of the enclosing field. */
export function validValue(description: Description, subject: Subject, field = ''): unknown {
  const inner = (item: Description, name = field): unknown => validValue(item, subject, name)
  switch (description.kind) {
    case 'string':
      return textOf(field, description.max, subject)
    case 'bytes':
      return field === 'parts' ? sendPart(subject.topic, encodeBatch([{ flag: 0, body: BODY, properties: '' }])) : BODY
    case 'json':
      return null
    case 'boolean':
      return false
    case 'number':
      return Math.min(description.max, Math.max(description.min, numbers[field] ?? 0))
    case 'literal':
      return description.choices[0]
    case 'optional':
      return inner(description.value)
    case 'either':
      return description.choices.map((choice) => inner(choice))[0]
    case 'list':
      return [inner(description.item)]
    case 'tuple':
      return description.items.map((item) => inner(item))
    case 'record':
      return {}
    case 'struct':
      return Object.fromEntries(Object.entries(description.fields).map(([name, item]) => [name, inner(item, name)]))
    case 'unknown':
  }
  throw new Error(`the guard of ${field} has no description; build it from src/lib/guards.ts`)
}

/** Each differs from `validValue` in one field, at any depth: omitted, empty, at its bound or above it. */
export function* variantsOf(
  description: Description,
  subject: Subject,
  path: readonly string[] = [],
): Generator<Variant> {
  const field = path.findLast((name) => !/^\d+$/.test(name)) ?? ''
  const variant = (change: string, value: unknown): Variant => ({
    label: `${path.join('.')} ${change}`,
    isAboveBound: change === 'above its bound',
    value,
  })
  function* lengths(max: number, ofLength: (length: number) => unknown): Generator<Variant> {
    yield variant('empty', ofLength(0))
    yield variant('at its bound', ofLength(max))
    yield variant('above its bound', ofLength(max + 1))
  }
  function* within(item: Description, name: string, enclose: (value: unknown) => unknown): Generator<Variant> {
    for (const each of variantsOf(item, subject, [...path, name])) yield { ...each, value: enclose(each.value) }
  }
  const valid = (item: Description, name = field): unknown => validValue(item, subject, name)
  switch (description.kind) {
    case 'string':
      yield* lengths(description.max, (length) => textOf(field, length, subject).padEnd(length, 'x').slice(0, length))
      return
    case 'bytes':
      yield* lengths(description.max, (length) => Buffer.alloc(length, 'x'))
      return
    case 'json':
      yield* lengths(description.max, (length) => 'x'.repeat(Math.max(0, length - 2)))
      return
    case 'boolean':
      yield variant('true', true)
      return
    case 'number':
      yield variant('at its minimum', Math.max(description.min, Number.MIN_SAFE_INTEGER))
      yield variant('at its maximum', Math.min(description.max, Number.MAX_SAFE_INTEGER))
      return
    case 'literal':
      for (const choice of description.choices.slice(1)) yield variant(JSON.stringify(choice), choice)
      return
    case 'optional':
      yield* variantsOf(description.value, subject, path)
      return
    case 'either':
      for (const choice of description.choices) yield* variantsOf(choice, subject, path)
      return
    case 'list': {
      const item = valid(description.item)
      yield* lengths(description.max, (length) => Array.from({ length }, () => item))
      yield* within(description.item, '0', (value) => [value])
      return
    }
    case 'tuple': {
      const items = description.items.map((item) => valid(item))
      for (const [at, item] of description.items.entries()) {
        yield* within(item, `${at}`, (value) => items.with(at, value))
      }
      return
    }
    case 'record': {
      const item = valid(description.item)
      yield* lengths(description.max, (length) =>
        Object.fromEntries(Array.from({ length }, (_, at) => [`+k${at}`, item])),
      )
      yield* within(description.item, '0', (value) => ({ '+k': value }))
      return
    }
    case 'struct': {
      const fields = Object.entries(description.fields)
      const all = Object.fromEntries(fields.map(([name, item]) => [name, valid(item, name)]))
      for (const [name, item] of fields) {
        yield {
          label: `${[...path, name].join('.')} omitted`,
          isAboveBound: false,
          value: { ...all, [name]: undefined },
        }
        yield* within(item, name, (value) => ({ ...all, [name]: value }))
      }
      return
    }
    case 'unknown':
      validValue(description, subject, field)
  }
}
