/**
 * Generates remoting frames: valid requests of every code, from the header tables and the golden frames, then mutated.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { deflateSync } from 'node:zlib'
import type { Random } from '../../src/lib/prng.ts'
import { encodeBatch } from '../../src/message/batch.ts'
import { compressBody, compressionSysFlag, compressionTypes } from '../../src/message/compression.ts'
import { RaftmqCode, RequestCode } from '../../src/remoting/codes.ts'
import { decodeCommand, Flag } from '../../src/remoting/command.ts'
import type { Request } from '../../src/remoting/route.ts'
import { encodeFrame } from '../../src/remoting/frame-writer.ts'
import type { FieldTable } from '../../src/remoting/header.ts'
import { parseJson } from '../../src/net/json-dialect.ts'
import { chance, costlyJson, edgeNumbers, edgeTexts, mutateBytes, mutateValue, pick } from './mutations.ts'

/** The topic and group that generated requests name. The checked traffic uses others. */
export const FUZZ_NAME = 'fuzz'

const codesByName = Object.entries({ ...RequestCode, ...RaftmqCode })
export const allCodes: readonly number[] = codesByName.map(([, code]) => code)
/**
 * Requests with which an administrator may legitimately change leadership, members, users or settings, or delete
 * messages.
 */
const destructive =
  /^(AUTH_(CREATE|UPDATE|DELETE)|TRANSFER_|ACCEPT_UNTRUSTED_VOTES|CHANGE_MEMBERS|JOIN_MASTER|UPDATE_BROKER_CONFIG|DELETE_EXPIRED|TRIGGER_DELETE|CLEAN_)|ACL_CONFIG|WHITE_ADDRS/
export const harmlessCodes: readonly number[] = codesByName
  .filter(([name]) => !destructive.test(name))
  .map(([, code]) => code)

const queue = { topic: FUZZ_NAME, brokerName: 'broker-a', queueId: 0 }
const subscription = {
  topic: FUZZ_NAME,
  subString: 'a > 1',
  expressionType: 'SQL92',
  tagsSet: ['a'],
  codeSet: [97],
  subVersion: 1,
}
const topicConfig = {
  topicName: FUZZ_NAME,
  readQueueNums: 4,
  writeQueueNums: 4,
  perm: 6,
  attributes: { '+message.type': 'NORMAL' },
}
const groupConfig = {
  groupName: FUZZ_NAME,
  retryQueueNums: 1,
  retryMaxTimes: 2,
  groupRetryPolicy: { type: 'CUSTOMIZED' },
}

/** Unknown members are ignored, so one document is a valid body for every request that takes JSON. */
const universalBody = {
  ...groupConfig,
  clientID: FUZZ_NAME,
  clientId: FUZZ_NAME,
  topic: FUZZ_NAME,
  group: FUZZ_NAME,
  consumerGroup: FUZZ_NAME,
  messageModel: 'CLUSTERING',
  strategyName: 'AVG',
  mode: 'POP',
  popShareQueueNum: 1,
  mqSet: [queue],
  subscriptionData: subscription,
  producerDataSet: [{ groupName: FUZZ_NAME }],
  consumerDataSet: [
    {
      groupName: FUZZ_NAME,
      consumeType: 'CONSUME_PASSIVELY',
      messageModel: 'CLUSTERING',
      subscriptionDataSet: [subscription],
    },
  ],
  topicConfigList: [topicConfig],
  groupConfigList: [groupConfig],
  acks: [{ c: FUZZ_NAME, t: FUZZ_NAME, r: '0', so: 0, q: 0, rq: 0, pt: 1, it: 1_000, b: 'AQ==' }],
  topicConfigSerializeWrapper: {
    topicConfigTable: { [FUZZ_NAME]: topicConfig },
    dataVersion: { counter: 1, stateVersion: 1e9 },
  },
}

const properties: readonly string[] = [
  'TAGS',
  'KEYS',
  'UNIQ_KEY',
  'DELAY',
  'TIMER_DELIVER_MS',
  'TIMER_DELAY_SEC',
  'TRAN_MSG',
  'PGROUP',
  'REAL_TOPIC',
  'REAL_QID',
  'RECONSUME_TIME',
  'a',
]

const plausible: readonly (readonly [name: RegExp, values: readonly (string | number)[]])[] = [
  [/^defaultTopic$/, ['TBW102']],
  [/^(brokerName|bname)$/, ['broker-a']],
  [/^cluster/, ['DefaultCluster']],
  [/Addr$/, ['127.0.0.1:1']],
  [/^(expressionType|expType)$/, ['TAG', 'SQL92']],
  [/^(subscription|exp)$/, ['*', 'a > 1']],
  [/^extraInfo$/, ['0 1 1000 0 0 broker-a 0 0', '0 1 1000 999 0 broker-a 0 0']],
  [/^topicFilterType$/, ['SINGLE_TAG']],
  [/^attributes$/, ['', '+message.type=NORMAL']],
  [/^perm$/, [6]],
  [/^sysFlag$/, [0, 0, 1, 4, 6, 8]],
  [/^commitOrRollback$/, [0, 8, 12]],
  [/Nums?$/, [4]],
  [/invisibleTime/, [1_000]],
]

interface Field {
  readonly name: string
  readonly spec: FieldTable[string]
}

export class RequestFuzzer {
  readonly #fields: readonly Field[]
  readonly #golden: readonly Buffer[]

  private constructor(fields: readonly Field[], golden: readonly Buffer[]) {
    this.#fields = fields
    this.#golden = golden
  }

  /** Loads all header tables, so that a new one is fuzzed automatically. */
  static async load(): Promise<RequestFuzzer> {
    const headers = new URL('../../src/remoting/headers/', import.meta.url)
    const fields = new Map<string, Field>()
    for (const file of readdirSync(headers)
      .filter((name) => name.endsWith('.ts'))
      .sort()) {
      const module: Readonly<Record<string, { readonly fields?: FieldTable }>> = await import(
        new URL(file, headers).href
      )
      const tables = Object.entries(module).filter(([name]) => !name.includes('Response'))
      for (const [name, spec] of tables.flatMap(([, header]) => Object.entries(header.fields ?? {}))) {
        for (const key of [name, spec.short ?? name]) {
          if (fields.get(key)?.spec.required !== true) fields.set(key, { name, spec })
        }
      }
    }
    const golden = new URL('../../test/remoting/golden/', import.meta.url)
    const files = readdirSync(golden)
      .filter((name) => name.endsWith('.bin'))
      .sort()
    const wired = [...fields].map(([key, { name, spec }]) => ({ name, spec: { ...spec, short: key } }))
    return new RequestFuzzer(
      wired,
      files.map((name) => readFileSync(new URL(name, golden))),
    )
  }

  /** A well-formed request with one of `codes`, whose values may be hostile. */
  request(random: Random, codes: readonly number[]): Request {
    if (chance(random, 0.15)) {
      const { code, fields, body } = decodeCommand(pick(random, this.#golden), 4)
      const header = Object.fromEntries(
        fields.entries().map(([name, value]) => [name, chance(random, 0.1) ? edge(random) : value]),
      )
      if (codes.includes(code)) return { code, header, body: mutateBody(random, body) }
    }
    const code = pick(random, codes)
    const header = this.#header(random)
    const body = bodyFor(random, code)
    if (code !== RequestCode.SEND_BATCH_MESSAGE || chance(random, 0.5)) return { code, header, body }
    const type = pick(random, compressionTypes)
    const compressed = compressBody(body, type)
    return {
      code,
      header: { ...header, m: 'true', raftmqPack: 'true', f: String(compressionSysFlag(type)) },
      body: chance(random, 0.3) ? mutateBytes(random, compressed) : compressed,
    }
  }

  /** A frame with mutations at any level, its lengths included. */
  hostileFrame(random: Random): Buffer {
    if (chance(random, 0.05)) return mutateBytes(random, pick(random, this.#golden))
    if (chance(random, 0.02)) {
      const head = {
        code: pick(random, allCodes),
        flag: 0,
        opaque: 1,
        language: 'JAVA',
        extFields: this.#header(random),
      }
      const costly = chance(random, 0.2) ? costlyJson(pick(random, ['nested', 'objects', 'keys']), 200_000) : undefined
      return frameWithHeader(costly ?? JSON.stringify(mutateValue(random, head, 0.3)))
    }
    const request = this.request(random, allCodes)
    const claimed = chance(random, 0.5)
      ? { AccessKey: pick(random, ['admin', ...edgeTexts]), Signature: edge(random) }
      : {}
    const frame = frameOf(random, { ...request, header: { ...request.header, ...claimed } })
    return chance(random, 0.03) ? mutateBytes(random, frame) : frame
  }

  /** Unknown fields are ignored, so the union of all tables is a valid header for every request. */
  #header(random: Random): Record<string, string> {
    const rate = pick(random, [0, 0.05, 0.05, 0.25])
    const header: Record<string, string> = {}
    for (const { name, spec } of this.#fields) {
      if (chance(random, spec.required ? rate / 5 : 0.4)) continue
      const number = spec.kind !== 'string' && spec.kind !== 'text' && chance(random, 0.9)
      const hostile = (): string => (number ? String(pick(random, edgeNumbers)) : edge(random))
      header[spec.short ?? name] = chance(random, rate) ? hostile() : String(plausibleValue(random, name, spec.kind))
    }
    return header
  }
}

export function frameOf(random: Random, { code, header = {}, body }: Request): Buffer {
  const flag = chance(random, 0.1) ? pick(random, [Flag.ONEWAY, Flag.ONEWAY, Flag.RESPONSE]) : 0
  const form = chance(random, 0.5) ? 0 : 1
  const head = {
    form,
    code,
    flag,
    opaque: random.integer(0, 1e6),
    language: random.integer(0, 12),
    version: pick(random, [0, 409, 513]),
  } as const
  return encodeFrame(head, { header, body })
}

/** A frame with `json` as its header, valid or not. */
export function frameWithHeader(json: string): Buffer {
  const frame = Buffer.concat([Buffer.alloc(8), Buffer.from(json)])
  frame.writeUInt32BE(frame.length - 4)
  frame.writeUInt32BE(frame.length - 8, 4)
  return frame
}

const edge = (random: Random): string =>
  String(pick<string | number>(random, chance(random, 0.6) ? edgeTexts : edgeNumbers))

function plausibleValue(random: Random, name: string, kind: string): string | number | boolean {
  if (name === 'properties') return propertiesText(random)
  const values = plausible.find(([pattern]) => pattern.test(name))?.[1]
  if (values !== undefined) return pick(random, values)
  if (kind === 'boolean') return chance(random, 0.3)
  return kind === 'string' || kind === 'text' ? FUZZ_NAME : random.integer(0, 3)
}

function propertiesText(random: Random): string {
  const value = (): string => (chance(random, 0.3) ? edge(random) : pick(random, ['1', 'true', FUZZ_NAME]))
  return properties
    .filter(() => chance(random, 0.2))
    .map((name) => `${name}\u0001${value()}\u0002`)
    .join('')
}

function bodyFor(random: Random, code: number): Buffer {
  if (code === RequestCode.SEND_BATCH_MESSAGE || code === RaftmqCode.SEND_TO_MANY_QUEUES) {
    const member = () => ({
      flag: 0,
      body: Buffer.from(FUZZ_NAME),
      properties: propertiesText(random).slice(0, 10_000),
    })
    const batch = encodeBatch(Array.from({ length: random.integer(1, 4) }, member))
    const body = code === RequestCode.SEND_BATCH_MESSAGE ? batch : sendPart(FUZZ_NAME, batch)
    return chance(random, 0.5) ? mutateBytes(random, body) : body
  }
  const json = Buffer.from(JSON.stringify(mutateValue(random, universalBody, pick(random, [0, 0.03, 0.1]))))
  if (code === RequestCode.REGISTER_BROKER && chance(random, 0.3)) return deflateSync(mutateBytes(random, json))
  return chance(random, 0.05) ? mutateBytes(random, json) : json
}

/** `[4 size][4 queueId][8 born][2 topic length][topic][batch]`: see `send-parts.ts`. */
export function sendPart(topic: string, batch: Buffer, queueId = 0): Buffer {
  const part = Buffer.concat([Buffer.alloc(18), Buffer.from(topic), batch])
  part.writeInt32BE(part.length)
  part.writeInt32BE(queueId, 4)
  part.writeUInt16BE(topic.length, 16)
  return part
}

function mutateBody(random: Random, body: Buffer): Buffer {
  try {
    return Buffer.from(JSON.stringify(mutateValue(random, parseJson(body.toString()))))
  } catch {
    return mutateBytes(random, body)
  }
}
