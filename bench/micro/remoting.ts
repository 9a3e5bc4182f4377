/** What headers and frames cost, in processor time, so that a busy machine disturbs little. */
import { present } from '../../src/lib/assert.ts'
import { SerializeType } from '../../src/remoting/codes.ts'
import { decodeCommand } from '../../src/remoting/command.ts'
import type { Fields, HeaderRecord } from '../../src/remoting/fields.ts'
import { encodeFrame, FrameWriter } from '../../src/remoting/frame-writer.ts'
import { FrameSplitter } from '../../src/net/frame.ts'
import { PullMessageRequestHeader } from '../../src/remoting/headers/pull.ts'
import { SendMessageRequestHeader } from '../../src/remoting/headers/send.ts'
import type { MicroFigure } from './micro-figure.ts'

const ROUNDS = 200_000
const WARM_UPS = 2

/** Nanoseconds of processor time for one `run`. */
function measure(samples: number, run: (i: number) => unknown): readonly number[] {
  const values: number[] = []
  let sink = 0
  for (let sample = -WARM_UPS; sample < samples; sample++) {
    const started = process.cpuUsage()
    for (let i = 0; i < ROUNDS; i++) if (run(i) === undefined) sink++
    const { user, system } = process.cpuUsage(started)
    if (sample >= 0) values.push(((user + system) * 1000) / ROUNDS)
  }
  // Whoever reads the results makes the work needed, so that the compiler cannot leave it out.
  if (sink === Infinity) throw new Error('never')
  return values
}

/** One after the other of some that are made beforehand: the very same header again costs less than any that a broker meets. */
function inTurn<T>(make: (i: number) => T): (i: number) => T {
  const made = Array.from({ length: 64 }, (_, i) => make(i))
  return (i) => present(made[i % made.length], 'one of those made')
}

const { short } = SendMessageRequestHeader
const fieldsOf = (frame: Buffer): Fields => decodeCommand(frame.subarray(4)).fields
const idOf = inTurn((i) => `AC110001000118B4AAC212345678${1000 + i}`)
const sendOf = (i: number): SendMessageRequestHeader => ({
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
const head = { code: 310, language: 0, version: 479, opaque: 77, flag: 0 }

/**
 * A broker's writer has met strings of every kind that V8 has: joined, sliced and decoded ones, of one byte a character and of two.
 * Code that has met constants alone is faster than it ever is there.
 */
function meetAllKindsOfText(form: SerializeType): void {
  const writer = new FrameWriter()
  for (let i = 0; i < ROUNDS / 100; i++) {
    const decoded = Buffer.from(`${i % 2 === 0 ? 'a' : '€'} text that came by the wire`).toString()
    const header = { decoded, sliced: decoded.slice(1, 20), joined: `${decoded.slice(0, 14)}${i}`, short: `${i}` }
    writer.write({ ...head, form }, header, undefined, undefined)
    writer.take()
  }
}

/** Both forms of a header: reading, writing, splitting. */
export function benchRemoting({ samples }: { readonly samples: number }): readonly MicroFigure[] {
  return Object.entries(SerializeType).flatMap(([form, value]) => {
    const figure = (name: string, run: (i: number) => unknown): MicroFigure => ({
      name: `remoting ${form}: ${name}`,
      nanoseconds: measure(samples, run),
    })
    const framesOf = (header: (i: number) => HeaderRecord, content?: Buffer): ((i: number) => Buffer) =>
      inTurn((i) => encodeFrame({ ...head, form: value, opaque: 1000 + i }, { header: header(i), body: content }))
    const sends = inTurn(sendOf)
    const sent = framesOf((i) => short.encode(sends(i)), body)
    const unlike = framesOf((i) => short.encode({ ...sends(i), queueId: 9 + (i % 2) }), body)
    const pulled = framesOf((i) =>
      PullMessageRequestHeader.encode({ ...pull, queueId: i % 4, queueOffset: pull.queueOffset + i }),
    )
    meetAllKindsOfText(value)
    const writer = new FrameWriter()
    const answer = (i: number, code: number): number => {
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
      figure('read a send, command only', (i) => fieldsOf(sent(i))),
      figure('read a send, command and V2 header', (i) => short.decode(fieldsOf(sent(i)))),
      figure('read a send of another length than the last', (i) => short.decode(fieldsOf(unlike(i)))),
      figure('read a pull, command and header', (i) => PullMessageRequestHeader.decode(fieldsOf(pulled(i)))),
      figure('write a send', (i) => {
        const sendHead = { form: value, code: 310, language: 0, version: 479, opaque: i, flag: 0 }
        writer.write(sendHead, short.encode(sends(i)), undefined, body)
        if ((i & 255) === 0) writer.take()
        return i
      }),
      figure('write the answer to a send', (i) => answer(i, 0)),
      figure('write an answer of another kind than the last', (i) => answer(i, i % 2)),
      { name: `remoting ${form}: split, per frame`, nanoseconds: splitFrames(samples, sent(0)) },
    ]
  })
}

/** Chunks of up to 64 KiB, as a socket gives them. */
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
