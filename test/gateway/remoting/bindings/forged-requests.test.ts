/**
 * Fuzzes every request with invalid values in each field and with malformed bodies. A rejected request must not change
 * state, and no request may cause an unexpected error.
 */
import { describe, expect, test } from 'vitest'
import type { Log } from '../../../../src/lib/log.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { requestCodeName } from '../../../../src/remoting/codes.ts'
import type { FieldTable } from '../../../../src/remoting/header.ts'
import { SendMessageRequestHeader } from '../../../../src/remoting/headers/send.ts'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { digestRows } from '../../../../src/broker/foundation/metadata/table-rows.ts'
import { createHarness, type Harness, sendHeader } from './harness.ts'
import { withTopic } from './topic-harness.ts'

const routes = createHarness().routes

/** Valid values by field name. Other fields use `validByKind`. */
const validByName: Readonly<Record<string, string>> = {
  topic: 'T',
  consumerGroup: 'CG',
  group: 'CG',
  groupName: 'CG',
  srcGroup: 'CG',
  destGroup: 'CG',
  compareGroup: 'CG',
  originTopic: 'T',
  producerGroup: 'PG',
  defaultTopic: 'TBW102',
  queueId: '0',
  offset: '0',
  commitOffset: '0',
  queueOffset: '0',
  maxMsgNums: '8',
  sysFlag: '0',
  expType: 'TAG',
  exp: '*',
  subscription: '*',
  expressionType: 'TAG',
  extraInfo: '0 1700000000000 60000 0 0 broker-a 0 0',
  invisibleTime: '60000',
  pollTime: '0',
  suspendTimeoutMillis: '0',
  batch: 'false',
  properties: 'TAGS\u0001A\u0002',
  commitOrRollback: '8',
  sendId: 'p:0:0',
}
const validByKind = { string: 'T', text: 'x', int: '1', long: '1', boolean: 'true', double: '1' } as const

const numbers = ['-1', '0', '2147483647', '-2147483648', '9223372036854775807', '-9223372036854775808', 'NaN', '1e3']
const texts = [
  '',
  ' ',
  '*',
  '@',
  '%RETRY%',
  '%RETRY%CG',
  '%DLQ%CG',
  '__proto__',
  'a\u0001b\u0002',
  '\u0000',
  'x'.repeat(40_000),
]
const forged = {
  string: texts,
  text: texts,
  int: [...numbers, '2147483648', ''],
  long: [...numbers, '9223372036854775808', ''],
  boolean: ['', '1', 'yes'],
  double: ['NaN', 'Infinity', '-1', ''],
} as const

const bodies = [
  '',
  '{',
  '[]',
  'null',
  '0',
  '"text"',
  '{}',
  '{"__proto__":{"a":1}}',
  '['.repeat(100_000),
  `{"acks":${'['.repeat(10_000)}`,
  Buffer.from([0xff, 0xfe, 0, 0, 0x80, 0x81]),
  Buffer.alloc(64),
]

interface Fixture extends Harness {
  /** Unexpected errors that were logged. */
  readonly errors: string[]
}

async function createFixture(): Promise<Fixture> {
  const errors: string[] = []
  const log: Log = {
    ...silentLog,
    error: (fields, message) => errors.push(`${message}: ${JSON.stringify(fields)}`),
  }
  const harness = withTopic(2, { log })
  harness.groups.apply('create', [subscriptionGroup('CG')], { timestampMs: 1 })
  for (const text of ['one', 'two']) await harness.sendRequest(10, sendHeader('T'), text)
  return { ...harness, errors }
}

/** A digest of the replicated state, which a rejected request must not change. Only the audit log records it. */
function stateOf({ log }: Harness): string {
  const tables = [...log.tables.values()].filter(({ name }) => name !== 'audit')
  const rows = tables.map((table) => `${table.name} ${digestRows([...table.rows()])}`)
  return [...rows, `${log.all().length} records`].join('\n')
}

function fieldsOf(route: (typeof routes)[number]): readonly { name: string; kind: keyof typeof forged }[] {
  // The V2 send requests use one-letter field names.
  const table: FieldTable = 'fields' in route.request ? tableOf(route.request.fields) : SendMessageRequestHeader.fields
  const isShort = !('fields' in route.request)
  return Object.entries(table).map(([name, { kind, short }]) => ({ name: isShort ? (short ?? name) : name, kind }))
}

function tableOf(fields: unknown): FieldTable {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- `defineHeader` sets `fields` to a FieldTable
  return fields as FieldTable
}

const validByShortName = new Map(
  Object.entries<FieldTable[string]>(SendMessageRequestHeader.fields).map(([name, { short }]) => [
    short ?? name,
    validByName[name],
  ]),
)

function validFields(route: (typeof routes)[number]): Record<string, string> {
  const isShort = !('fields' in route.request)
  return Object.fromEntries(
    fieldsOf(route).map(({ name, kind }) => [
      name,
      (isShort ? validByShortName.get(name) : validByName[name]) ?? validByKind[kind],
    ]),
  )
}

/** Describes the fault that the request caused, if any. */
async function faultOf(fixture: Fixture, code: number, fields: Record<string, string>, body: Buffer | string = '') {
  const before = stateOf(fixture)
  const replies = fixture.send(code, fields, body)
  await fixture.turn(12)
  const [reply] = replies
  const unexpected = fixture.errors.splice(0)
  if (unexpected.length > 0) return unexpected.join('\n').slice(0, 400)
  if (fixture.log.encodingError !== undefined) {
    return `the record cannot be encoded: ${fixture.log.encodingError.message}`
  }
  const isRejected = reply !== undefined && reply.code !== 0 && (reply.header === undefined || reply.code === 1)
  if (isRejected && stateOf(fixture) !== before) {
    return `state changed although the request was rejected (${reply.code})`
  }
  return undefined
}

describe.each(routes.map((route) => [requestCodeName(route.code), route] as const))('%s', (_name, route) => {
  test('handles invalid values in every field', async () => {
    const fixture = await createFixture()
    const faults: string[] = []
    for (const { name, kind } of fieldsOf(route)) {
      for (const value of forged[kind]) {
        const fault = await faultOf(fixture, route.code, { ...validFields(route), [name]: value }, 'body')
        if (fault !== undefined) faults.push(`${name}=${value.slice(0, 40)}: ${fault}`)
      }
    }
    expect(faults).toEqual([])
  })

  test('handles malformed bodies and missing fields', async () => {
    const fixture = await createFixture()
    const faults: string[] = []
    for (const body of bodies) {
      const fault = await faultOf(fixture, route.code, validFields(route), body)
      if (fault !== undefined) faults.push(`${body.toString().slice(0, 40)}: ${fault}`)
    }
    const fault = await faultOf(fixture, route.code, {})
    expect([...faults, ...(fault === undefined ? [] : [fault])]).toEqual([])
  })
})
