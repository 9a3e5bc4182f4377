/** Remoting requests that once took a group down. They are sent as a stock client would, and to a follower as well. */
import { randomBytes } from 'node:crypto'
import { HOST } from '../../src/local-cluster/cluster-plan.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { encodeBatch } from '../../src/message/batch.ts'
import { compressBody, compressionSysFlag, type CompressionType } from '../../src/message/compression.ts'
import { GrpcClient } from '../../testkit/grpc-client.ts'
import { retrying } from '../fuzz/honest-clients.ts'
import type { Credentials } from '../../src/net/signing-key.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import type { Request } from '../../src/remoting/route.ts'
import { requestSigner } from '../../src/remoting/signature.ts'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import { bridge, nobody, shop } from './users.ts'

export interface Series {
  readonly name: string
  readonly user: Credentials
  /** Sent first, in order. Each must succeed. */
  readonly setup?: () => readonly Request[]
  readonly count: number
  /** Each request is retried until it succeeds, because a busy node refuses sends. */
  readonly mustSucceed?: true
  readonly request: (at: number) => Request
}

const TIMEOUT_MS = 60_000
const CONCURRENCY = 8

const times = <T>(count: number, item: (at: number) => T): T[] => Array.from({ length: count }, (_, at) => item(at))
const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value))

const createTopic = (topic: string, attributes = ''): Request => ({
  code: RequestCode.UPDATE_AND_CREATE_TOPIC,
  header: {
    topic,
    attributes,
    defaultTopic: 'TBW102',
    readQueueNums: 1,
    writeQueueNums: 1,
    perm: 6,
    topicFilterType: 'SINGLE_TAG',
  },
})

function send(topic: string, body: Buffer, fields: Readonly<Record<string, string | number | boolean>> = {}): Request {
  const fixed = { producerGroup: 'shop', defaultTopic: 'TBW102', defaultTopicQueueNums: 1, queueId: 0, flag: 0 }
  return { code: RequestCode.SEND_MESSAGE, header: { topic, sysFlag: 0, bornTimestamp: 0, ...fixed, ...fields }, body }
}

function sendBatch(topic: string, count: number, properties: (at: number) => string, type?: CompressionType): Request {
  const batch = encodeBatch(times(count, (at) => ({ flag: 0, body: Buffer.of(1), properties: properties(at) })))
  if (type === undefined) return send(topic, batch, { batch: true })
  return send(topic, compressBody(batch, type), { batch: true, sysFlag: compressionSysFlag(type) })
}

/** Builds a request once, when it is first sent. */
function same(build: () => Request): () => Request {
  let request: Request | undefined
  return () => (request ??= build())
}

const SEPARATORS = `DELAY\u00010\u0002${'\u0002'.repeat(16_000)}${'\u0101'.repeat(8_000)}`
const MANY_PROPERTIES = times(2_500, (at) => `${at.toString(36)}\u0001a\u0002`).join('')
const BATCH_QUEUE = '+queue.type=BatchCQ'
const EXPANDING_TOPIC = 'shop-expanding'
const EXPANDING_MESSAGES = 6

const orderedReceipts = (count: number): Request => {
  const receipt = {
    c: 'shop',
    t: 'shop',
    r: '0',
    so: 0,
    q: 0,
    rq: 999,
    it: 1,
    b: Buffer.alloc(512, 0xff).toString('base64'),
  }
  return {
    code: RequestCode.BATCH_ACK_MESSAGE,
    body: json({ brokerName: 'broker-a', acks: times(count, (pt) => ({ pt, ...receipt })) }),
  }
}

const FILTERS = {
  'nested BETWEENs': `${'-('.repeat(60)}a BETWEEN 1 AND 2${') BETWEEN 1 AND 2'.repeat(60)}`,
  'comparisons of a long number': times(1_500, () => 'a=2.0').join(' OR '),
  'many names': times(1_500, (at) => `n${at}=1`).join(' OR '),
  searches: times(64, () => "a CONTAINS '0002'").join(' OR '),
}

/** Content whose cost is far above its size. */
const expanding: readonly Series[] = [
  {
    name: 'content: separators',
    user: shop,
    count: 24,
    request: () => send('shop', Buffer.of(1), { properties: SEPARATORS }),
  },
  {
    name: 'content: separators in a compressed batch',
    user: shop,
    setup: () => [createTopic('shop-batches', BATCH_QUEUE)],
    count: 24,
    request: (at) => sendBatch('shop-batches', at % 2 === 0 ? 20 : 128, () => SEPARATORS, 'zstd'),
  },
  {
    name: 'content: separators for MQTT',
    user: bridge,
    count: 24,
    request: () => send('MQTT', Buffer.of(1), { properties: SEPARATORS }),
  },
  {
    name: 'content: a batch of deep MQTT topics',
    user: bridge,
    count: 6,
    request: (at) =>
      sendBatch('MQTT', at % 2 === 0 ? 1_000 : 65_535, (n) => `TAGS\u0001${n}/b/c/d/e/f/g/h/i/j/k/l/m\u0002`),
  },
  {
    name: 'content: an MQTT header of many fields',
    user: bridge,
    count: 3,
    request: same(() => {
      const header = json(Object.fromEntries(times(350_000, (at) => [`k${at.toString(36)}`, ''])))
      return send('MQTT', header, { properties: `MQTT_HEADER_BYTES\u0001${header.length}\u0002` })
    }),
  },
  {
    name: 'content: a batch for a deduplication window',
    user: shop,
    setup: () => [createTopic('shop-window', '+deduplication.window.ms=1000')],
    count: 6,
    request: (at) => sendBatch('shop-window', at % 2 === 0 ? 11_000 : 65_535, (n) => `UNIQ_KEY\u0001${at}-${n}\u0002`),
  },
  ...[244, 32].map((receipts) => ({
    name: `content: ${receipts} ordered receipts that were never popped`,
    user: shop,
    count: 48,
    request: same(() => orderedReceipts(receipts)),
  })),
  {
    name: 'content: queries for a colliding key',
    user: shop,
    // The response to a larger batch has more message ids than this client accepts.
    setup: () => [
      createTopic('shop-keys'),
      ...times(3, () => sendBatch('shop-keys', 21_845, () => 'KEYS\u0001Aa\u0002')),
    ],
    count: 8,
    request: () => ({
      code: RequestCode.QUERY_MESSAGE,
      header: { topic: 'shop-keys', key: 'BB', maxNum: 32, beginTimestamp: 0, endTimestamp: Number.MAX_SAFE_INTEGER },
    }),
  },
  ...Object.entries(FILTERS).map(([name, subscription]) => ({
    name: `content: a filter with ${name}`,
    user: shop,
    setup: () => [
      createTopic('shop-filtered'),
      sendBatch('shop-filtered', 100, () => `a\u0001${'1'.padStart(15_000, '0')}\u0002${MANY_PROPERTIES}`),
    ],
    count: 16,
    request: () => ({
      code: RequestCode.PULL_MESSAGE,
      header: {
        consumerGroup: 'shop',
        topic: 'shop-filtered',
        queueId: 0,
        queueOffset: 0,
        maxMsgNums: 32,
        sysFlag: 4,
        commitOffset: 0,
        suspendTimeoutMillis: 0,
        subscription,
        subVersion: 0,
        expressionType: 'SQL92',
      },
    }),
  })),
]

/** Bodies of 84 KB that expand to 16 MiB, the most that a consumer is given. `receiveExpanding` reads them. */
export const expandingBodies: Series = {
  name: 'content: expanding bodies for a gRPC consumer',
  user: shop,
  setup: () => [createTopic(EXPANDING_TOPIC)],
  count: EXPANDING_MESSAGES,
  mustSucceed: true,
  request: same(() => {
    const body = compressBody(Buffer.alloc(16 << 20, randomBytes(80_000)), 'zstd')
    return send(EXPANDING_TOPIC, body, { sysFlag: compressionSysFlag('zstd') })
  }),
}

/** Rejects unless a consumer at the gRPC `address` gets all of `expandingBodies`. */
export async function receiveExpanding(address: string): Promise<void> {
  const client = new GrpcClient(address, { user: { username: shop.accessKey, password: shop.secretKey } })
  let received = 0
  try {
    await retrying(async () => {
      const { code, messages } = await client.receive(EXPANDING_TOPIC, EXPANDING_TOPIC)
      received += messages.length
      if (received < EXPANDING_MESSAGES) throw new Error(`${code} after ${received} messages`)
    })
  } finally {
    client.close()
  }
}

export const series: readonly Series[] = [
  ...expanding,
  {
    name: 'locks with a 1 MB client id',
    user: shop,
    count: 100,
    request: (at) => ({
      code: RequestCode.LOCK_BATCH_MQ,
      body: json({
        consumerGroup: `shop-locks-${at}`,
        clientId: 'x'.repeat(1_000_000),
        mqSet: times(32, (queueId) => ({ topic: 'shop', brokerName: 'broker-a', queueId })),
      }),
    }),
  },
  {
    name: 'replies to distinct topics',
    user: nobody,
    count: 27_000,
    request: (at) => ({
      code: RequestCode.SEND_REPLY_MESSAGE,
      header: {
        producerGroup: 'replies',
        topic: `${at}%DefaultCluster_REPLY_TOPIC`.padStart(255, 'x'),
        defaultTopic: 'TBW102',
        defaultTopicQueueNums: 4,
        queueId: 0,
        sysFlag: 0,
        bornTimestamp: 0,
        flag: 0,
      },
      body: Buffer.from('x'),
    }),
  },
  {
    name: 'heartbeats with 500 new consumer groups',
    user: shop,
    count: 90,
    request: (at) => ({
      code: RequestCode.HEART_BEAT,
      body: json({
        clientID: 'many-consumers',
        consumerDataSet: times(500, (group) => ({
          groupName: `shop-${at}-${group}-`.padEnd(120, 'x'),
          consumeType: 'CONSUME_PASSIVELY',
          messageModel: 'CLUSTERING',
          subscriptionDataSet: [],
        })),
      }),
    }),
  },
  ...[50_000, 4_000].map((groups) => ({
    name: `heartbeats with ${groups} producer groups`,
    user: nobody,
    count: 200_000 / groups,
    request: (at: number) => ({
      code: RequestCode.HEART_BEAT,
      body: json({
        clientID: `producer-${at}`,
        producerDataSet: times(groups, (group) => ({ groupName: `p-${at}-${group}` })),
      }),
    }),
  })),
]

/** Sends the series, and calls `whileConnected` before it closes its connections, which releases registrations. */
export async function sendSeries(
  target: ProcessCluster,
  { user, setup, count, mustSucceed, request }: Series,
  whileConnected: () => Promise<unknown>,
): Promise<string> {
  const client = new RemotingClient({ clock: systemClock, log: silentLog })
  const sign = requestSigner(user)
  let sent = 0
  let successes = 0
  const addressOf = (slot: number): string => `${HOST}:${target.nodes[slot % target.nodes.length]?.plan.ports.client}`
  const invoke = async (slot: number, next: Request): Promise<void> => {
    const { code, remark } = await client.invoke(addressOf(slot), sign(next), TIMEOUT_MS)
    if (code !== ResponseCode.SUCCESS) throw new Error(`request ${next.code} failed with code ${code}: ${remark}`)
  }
  const sendAll = async (slot: number): Promise<void> => {
    while (sent < count) {
      const next = request(sent++)
      const attempt = (): Promise<unknown> => invoke(slot, next).then(() => successes++)
      await (mustSucceed ? retrying(attempt) : attempt().catch(() => undefined))
    }
  }
  try {
    for (const step of setup?.() ?? []) await retrying(() => invoke(0, step))
    await Promise.all(times(CONCURRENCY, sendAll))
    await whileConnected()
  } finally {
    client.close()
  }
  return `${count} requests, ${successes} successful`
}
