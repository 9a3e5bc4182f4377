/**
 * SEND_TO_MANY_QUEUES support for the fake broker. Like a stock broker it has no built-in support, so tests install
 * this as a `fault`.
 */
import { decodeBatch } from '../../src/message/batch.ts'
import { encodeOffsetMessageId } from '../../src/message/message-id.ts'
import { decodeSendParts, encodePartResults, type PartResponse, type SendPart } from '../../src/message/send-parts.ts'
import { RaftmqCode } from '../../src/remoting/codes.ts'
import type { Call, Reply } from '../../src/remoting/route.ts'
import type { FakeCluster } from './fake-broker.ts'

const host = { ip: Uint8Array.of(127, 0, 0, 1), port: 10911 }

/** Stores each part unless `reject` returns a response for it. */
export function storeParts(
  fake: FakeCluster,
  call: Call,
  reject: (part: SendPart) => PartResponse | undefined = () => undefined,
): Reply {
  const responses = decodeSendParts(call.body).map(
    (part): PartResponse => reject(part) ?? storePart(fake, call.body, part),
  )
  return {
    code: 0,
    header: { storeHost: encodeOffsetMessageId(host, 0).slice(0, -16) },
    body: encodePartResults(responses),
  }
}

/** Enables multi-queue requests and returns a function that reports whether one was received. */
export function enableMultiQueue(fake: FakeCluster): () => boolean {
  fake.fault = (call) => (call.code === RaftmqCode.SEND_TO_MANY_QUEUES ? storeParts(fake, call) : undefined)
  return () => fake.requests.includes(RaftmqCode.SEND_TO_MANY_QUEUES)
}

function storePart(fake: FakeCluster, bytes: Buffer, part: SendPart): PartResponse {
  const { topic, queueId, bornMs } = part
  const stored = decodeBatch(bytes, part).map(({ flag, body, properties }) =>
    fake.store({
      topic,
      queueId,
      flag,
      sysFlag: 0,
      bornTimestampMs: bornMs,
      bornHost: host,
      storeHost: host,
      reconsumeTimes: 0,
      preparedTransactionOffset: 0,
      body: Buffer.from(body),
      properties: Buffer.from(properties),
    }),
  )
  return {
    code: 0,
    queueId,
    queueOffset: stored[0]?.queueOffset ?? -1,
    offsets: stored.map(({ offset }) => offset),
  }
}
