/** Every declared header round-trips, and every code has a unique name. */
import { expect, test } from 'vitest'
import {
  RequestCode,
  requestCodeName,
  ResponseCode,
  responseCodeName,
  SerializeType,
} from '../../src/remoting/codes.ts'
import { decodeCommand } from '../../src/remoting/command.ts'
import { encodeFrame } from '../../src/remoting/frame-writer.ts'
import type { FieldTable, HeaderSchema } from '../../src/remoting/header.ts'
import { languageCode, LanguageCode, languageName } from '../../src/domain/client-versions.ts'
import * as auth from '../../src/remoting/headers/auth.ts'
import * as broker from '../../src/remoting/headers/broker.ts'
import * as client from '../../src/remoting/headers/client.ts'
import * as group from '../../src/remoting/headers/group.ts'
import * as lite from '../../src/remoting/headers/lite.ts'
import * as namesrv from '../../src/remoting/headers/namesrv.ts'
import * as offset from '../../src/remoting/headers/offset.ts'
import * as pop from '../../src/remoting/headers/pop.ts'
import * as pull from '../../src/remoting/headers/pull.ts'
import * as query from '../../src/remoting/headers/query.ts'
import * as send from '../../src/remoting/headers/send.ts'
import * as topic from '../../src/remoting/headers/topic.ts'
import * as transaction from '../../src/remoting/headers/transaction.ts'

interface Defined extends HeaderSchema<unknown> {
  readonly fields: FieldTable
  readonly short: HeaderSchema<unknown>
}

const modules: readonly Readonly<Record<string, Defined>>[] = [
  auth,
  broker,
  client,
  group,
  lite,
  namesrv,
  offset,
  pop,
  pull,
  query,
  send,
  topic,
  transaction,
]
const headers = modules.flatMap((module) => Object.entries(module))
const samples = { string: 'name', text: 'grün', int: -2147483648, long: 9007199254740991, boolean: true, double: 0.25 }

test('declares more than 70 headers', () => {
  expect(headers.length).toBeGreaterThan(70)
})

test.for(headers)('%s round-trips in both encodings, with long and short names', ([, schema]) => {
  const entries = Object.entries(schema.fields)
  const full = Object.fromEntries(entries.map(([name, { kind }]) => [name, samples[kind]]))
  const minimal = Object.fromEntries(
    entries.filter(([, { required }]) => required).map(([name, { kind }]) => [name, samples[kind]]),
  )
  for (const form of [SerializeType.JSON, SerializeType.ROCKETMQ]) {
    for (const codec of [schema, schema.short]) {
      for (const header of [full, minimal]) {
        const head = { form, code: 1, language: 0, version: 0, opaque: 0, flag: 0 }
        const frame = encodeFrame(head, { header: codec.encode(header) })
        expect(codec.decode(decodeCommand(frame, 4).fields)).toEqual(header)
      }
    }
  }
})

test('codes and names map one to one', () => {
  for (const [codes, nameOf] of [
    [RequestCode, requestCodeName],
    [ResponseCode, responseCodeName],
    [LanguageCode, languageName],
  ] as const) {
    for (const [name, code] of Object.entries(codes)) expect(nameOf(code)).toBe(name)
  }
  expect([requestCodeName(99_999), responseCodeName(99_999), languageName(99)]).toEqual(['99999', '99999', 'OTHER'])
  expect([languageCode('NODE_JS'), languageCode('COBOL')]).toEqual([LanguageCode.NODE_JS, LanguageCode.OTHER])
})
