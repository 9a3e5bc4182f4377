/** Micro-benchmark of headers and frames. */
import { SerializeType } from '../../src/remoting/codes.ts'
import { decodeCommand } from '../../src/remoting/command.ts'
import type { Fields, HeaderRecord } from '../../src/remoting/fields.ts'
import { encodeFrame, FrameWriter } from '../../src/remoting/frame-writer.ts'
import { FrameSplitter } from '../../src/net/frame.ts'
import { PullMessageRequestHeader } from '../../src/remoting/headers/pull.ts'
import { SendMessageRequestHeader } from '../../src/remoting/headers/send.ts'
import { cycle, measure, ROUNDS, WARM_UPS } from './measure.ts'
import type { MicroResult } from './micro-result.ts'

const { short } = SendMessageRequestHeader
export const fieldsOf = (frame: Buffer): Fields => decodeCommand(frame.subarray(4)).fields
const idOf = cycle((i) => `AC110001000118B4AAC212345678${1000 + i}`)
export const sendOf = (i: number): SendMessageRequestHeader => ({
  producerGroup: 'benchmark_producer',
  topic: 'BenchmarkTest',
  defaultTopic: 'TBW102',
  defaultTopicQueueNums: 4,
  queueId: i % 4,
  sysFlag: 0,
  bornTimestamp: 1_700_000_000_000 + i,
  flag: 0,
  properties: `UNIQ_KEY\u0001${idOf(i)}\u0002WAIT\u0001false\u0002`,
  reconsumeTimes: 0,
  unitMode: false,
  maxReconsumeTimes: 0,
  batch: false,
  brokerName: 'broker-a',
})
const pull: PullMessageRequestHeader = {
  consumerGroup: 'benchmark_consumer',
  topic: 'BenchmarkTest',
  queueId: 3,
  queueOffset: 123_456_789,
  maxMsgNums: 32,
  sysFlag: 2,
  commitOffset: 0,
  suspendTimeoutMillis: 15_000,
  subscription: '*',
  subVersion: 1_700_000_000_000,
  expressionType: 'TAG',
}
const body = Buffer.alloc(128, 'x')
export const head = { code: 310, language: 0, version: 479, opaque: 77, flag: 0 }

/**
 * Exposes the writer to every V8 string representation (cons, sliced, one-byte, two-byte), as in a real broker. Code
 * that has seen only constants would be unrealistically fast.
 */
function warmUpStringKinds(form: SerializeType): void {
  const writer = new FrameWriter()
  for (let i = 0; i < ROUNDS / 100; i++) {
    const decoded = Buffer.from(`${i % 2 === 0 ? 'a' : '€'} text decoded from the wire`).toString()
    const header = { decoded, sliced: decoded.slice(1, 20), joined: `${decoded.slice(0, 14)}${i}`, short: `${i}` }
    writer.write({ ...head, form }, header, undefined, undefined)
    writer.take()
  }
}

/** Measures reading, writing and splitting in both header formats. */
export function benchRemoting({ samples }: { readonly samples: number }): readonly MicroResult[] {
  return Object.entries(SerializeType).flatMap(([form, value]) => {
    const result = (name: string, run: (i: number) => unknown): MicroResult => ({
      name: `remoting ${form}: ${name}`,
      nanoseconds: measure(samples, run),
    })
    const framesOf = (header: (i: number) => HeaderRecord, content?: Buffer): ((i: number) => Buffer) =>
      cycle((i) => encodeFrame({ ...head, form: value, opaque: 1000 + i }, { header: header(i), body: content }))
    const sends = cycle(sendOf)
    const sent = framesOf((i) => short.encode(sends(i)), body)
    const alternating = framesOf((i) => short.encode({ ...sends(i), queueId: 9 + (i % 2) }), body)
    const pulled = framesOf((i) =>
      PullMessageRequestHeader.encode({ ...pull, queueId: i % 4, queueOffset: pull.queueOffset + i }),
    )
    warmUpStringKinds(value)
    const writer = new FrameWriter()
    const response = (i: number, code: number): number => {
      const header = {
        msgId: idOf(i),
        queueId: i % 16,
        queueOffset: 123_456 + i,
        transactionId: idOf(i + 1),
        MSG_REGION: 'DefaultRegion',
        TRACE_ON: true,
      }
      writer.write({ form: value, code, language: 0, version: 479, opaque: i, flag: 1 }, header, undefined, undefined)
      if ((i & 255) === 0) writer.take()
      return i
    }
    return [
      result('read a send, command only', (i) => fieldsOf(sent(i))),
      result('read a send, command and V2 header', (i) => short.decode(fieldsOf(sent(i)))),
      result('read sends of alternating length', (i) => short.decode(fieldsOf(alternating(i)))),
      result('read a pull, command and header', (i) => PullMessageRequestHeader.decode(fieldsOf(pulled(i)))),
      result('write a send', (i) => {
        const sendHead = { form: value, code: 310, language: 0, version: 479, opaque: i, flag: 0 }
        writer.write(sendHead, short.encode(sends(i)), undefined, body)
        if ((i & 255) === 0) writer.take()
        return i
      }),
      result('write a send response', (i) => response(i, 0)),
      result('write responses with alternating codes', (i) => response(i, i % 2)),
      { name: `remoting ${form}: split, per frame`, nanoseconds: splitFrames(samples, sent(0)) },
    ]
  })
}

/** Splits 64 KiB chunks, the size that a socket delivers. */
function splitFrames(samples: number, frame: Buffer): readonly number[] {
  const perChunk = Math.floor(65_536 / frame.length)
  const chunk = Buffer.concat(Array.from({ length: perChunk }, () => frame))
  const splitter = new FrameSplitter({ maxBytes: 1 << 24, onFrame: () => true })
  const chunks = Math.ceil(ROUNDS / perChunk)
  return Array.from({ length: samples + WARM_UPS }, () => {
    const started = process.cpuUsage()
    for (let i = 0; i < chunks; i++) splitter.push(chunk)
    const { user, system } = process.cpuUsage(started)
    return ((user + system) * 1000) / (chunks * perChunk)
  }).slice(WARM_UPS)
}
