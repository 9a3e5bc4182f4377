import { describe, expect, onTestFinished, test } from 'vitest'
import { brokerError } from '../../../src/broker/foundation/common/errors.ts'
import { RequestDispatcher } from '../../../src/gateway/remoting/request-dispatcher.ts'
import { withClientFallbacks } from '../../../src/gateway/remoting/client-fallbacks.ts'
import { LiteNotifier } from '../../../src/gateway/remoting/lite-notifier.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { encodeSendParts, sendPartLength } from '../../../src/message/send-parts.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { InputWait, InputWaits } from '../../../src/net/input-wait.ts'
import { RaftmqCode, RequestCode } from '../../../src/remoting/codes.ts'
import { Fields } from '../../../src/remoting/fields.ts'
import { EmptyHeader } from '../../../src/remoting/header.ts'
import { type Call, type Reply, route } from '../../../src/remoting/route.ts'
import { RemotingServer } from '../../../src/remoting/server.ts'
import { FORWARD_TIMEOUT_MS, forwardingNode, type ForwardingOptions } from '../../support/forwarding.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { FakeOrigin } from './bindings/harness.ts'
import { LanguageCode, Version } from '../../../src/domain/client-versions.ts'

function callOf({
  code,
  language = LanguageCode.JAVA,
  version = Version.V5_3_3,
  connection = new FakeOrigin(),
  header = {},
  body = Buffer.alloc(0),
  oneway = false,
  respond = () => undefined,
}: {
  readonly code: number
  readonly language?: number
  readonly version?: number
  readonly connection?: FakeOrigin
  readonly header?: Readonly<Record<string, string>>
  readonly body?: Buffer
  readonly oneway?: boolean
  readonly respond?: (reply: Reply) => void
}): Call {
  const fields = Fields.ofRecord(header)
  return { code, version, language, fields, body, oneway, connection, hold() {}, respond }
}

/** The dispatcher of a starting node that knows no leader. */
const createDispatcher = (options: ForwardingOptions): RequestDispatcher => forwardingNode(options).dispatcher

/** The response that a client receives if no leader is found within the forwarding timeout. */
function responseWithoutLeader({
  code = RequestCode.SEND_MESSAGE,
  language = LanguageCode.JAVA,
  isDiskFull = false,
}: {
  readonly code?: number
  readonly language?: number
  readonly isDiskFull?: boolean
} = {}): Reply | undefined {
  const clock = new ManualClock()
  const dispatcher = createDispatcher({ clock, isDiskFull })
  const replies: Reply[] = []
  const call = callOf({ code, language, respond: (reply) => replies.push(reply) })
  dispatcher.router.dispatch(call)
  clock.advance(FORWARD_TIMEOUT_MS - 100)
  expect(replies).toEqual([])
  clock.advance(200)
  return replies[0]
}

test('a follower behind a stable address forwards a pull whose subscription it does not know', () => {
  const { forwarder, retrier, forwarded, elect } = forwardingNode()
  const leadership = { isReady: false, isAlone: false, isReadOnly: false }
  const deps = { leadership, forwarder, retrier, clock: new ManualClock(), log: silentLog }
  const dispatcher = new RequestDispatcher({ hasStableAddress: true, ...deps })
  dispatcher.open([])
  elect('n1', 1)
  const error = brokerError('BROKER_SUBSCRIPTION_NOT_EXIST', 'unknown group')
  expect(dispatcher.recover(error, callOf({ code: RequestCode.PULL_MESSAGE }))).toBe(true)
  expect(forwarded).toMatchObject([{ peer: 'n1' }])
  leadership.isReady = true
  expect(dispatcher.recover(error, callOf({ code: RequestCode.PULL_MESSAGE }))).toBe(false)
})

describe('a request without a leader', () => {
  test('is rejected as not stored after the timeout', () => {
    const reply = responseWithoutLeader()
    expect(reply).toMatchObject({
      code: 14,
      remark: 'service not available now, this attempt was not stored: no leader is known',
    })
  })

  test('reports a full disk', () => {
    expect(responseWithoutLeader({ isDiskFull: true })?.remark).toContain('no leader is known; disk full on n0')
  })

  test('for a consumer offset is rejected', () => {
    expect(responseWithoutLeader({ code: RequestCode.QUERY_CONSUMER_OFFSET })?.code).toBe(14)
  })

  test.each([
    ['the consumer list', RequestCode.GET_CONSUMER_LIST_BY_GROUP],
    ['a message retry', RequestCode.CONSUMER_SEND_MSG_BACK],
  ])('for %s is rejected, with a delay for Go clients, which misinterpret the error', (_what, code) => {
    expect(responseWithoutLeader({ code, language: LanguageCode.JAVA })?.code).toBe(14)
    expect(responseWithoutLeader({ code, language: LanguageCode.GO })).toBeUndefined()
  })

  test('for an assignment returns no list, because some clients would switch to client-side assignment on an error', () => {
    const reply = responseWithoutLeader({ code: RequestCode.QUERY_ASSIGNMENT })
    expect([reply?.code, String(reply?.body)]).toEqual([0, '{}'])
  })
})

const { CONSUMER_SEND_MSG_BACK, QUERY_ASSIGNMENT } = RequestCode

test.each([
  ['a retry of an expired message', 'immediately', CONSUMER_SEND_MSG_BACK, 'look message by offset failed, 1', 1],
  [
    'a retry with an unknown outcome',
    'after a delay',
    CONSUMER_SEND_MSG_BACK,
    'UNKNOWN, may or may not be stored: x',
    0,
  ],
  ['an assignment request with malformed JSON', 'immediately', QUERY_ASSIGNMENT, 'the body is no JSON', 1],
])('%s from a Go client is rejected %s', (_what, _when, code, remark, immediateResponses) => {
  const clock = new ManualClock()
  const replies: Reply[] = []
  const call = callOf({ code, language: LanguageCode.GO, respond: (reply) => replies.push(reply) })
  withClientFallbacks(call, clock, new LiteNotifier()).respond({ code: 1, remark })
  expect(replies).toHaveLength(immediateResponses)
  clock.advance(4_000)
  expect(replies).toEqual([{ code: 1, remark }])
})

/** What the client receives at once if the broker responds with `reply`. */
function received(request: Parameters<typeof callOf>[0], reply: Reply): Reply | undefined {
  const replies: Reply[] = []
  const call = callOf({ ...request, respond: (one) => replies.push(one) })
  withClientFallbacks(call, new ManualClock(), new LiteNotifier()).respond(reply)
  return replies[0]
}

describe('client fallbacks', () => {
  const { QUERY_CONSUMER_OFFSET, GET_MAX_OFFSET, SEARCH_OFFSET_BY_TIMESTAMP } = RequestCode
  const clients = [LanguageCode.JAVA, LanguageCode.CPP, LanguageCode.GO].flatMap((language) =>
    [0, Version.V4_9_4, Version.V5_0_0].map((version) => ({ language, version })),
  )

  test('never carry a value and never hide NO_PERMISSION', () => {
    const denied = { code: 16, remark: 'denied' }
    for (const request of clients.flatMap((one) => Object.values(RequestCode).map((code) => ({ code, ...one })))) {
      expect(received(request, denied)).toBe(denied)
      for (const code of [1, 2, 14]) {
        const { header, body = '{}' } = received(request, { code }) ?? {}
        expect([header, String(body)]).toEqual([undefined, '{}'])
      }
    }
  })

  test('respond to an offset query without an offset only for Java before 5.0', () => {
    const masked = clients.filter((one) => received({ code: QUERY_CONSUMER_OFFSET, ...one }, { code: 14 })?.code === 0)
    expect(masked).toEqual([0, Version.V4_9_4].map((version) => ({ language: LanguageCode.JAVA, version })))
  })

  test.each([GET_MAX_OFFSET, SEARCH_OFFSET_BY_TIMESTAMP])(
    'keep an old client from skipping with request %i after a failed offset query',
    (code) => {
      const client = { language: LanguageCode.CPP, version: 0, connection: new FakeOrigin() }
      const ask = (request: number, queueId: string, outcome: number) =>
        received({ code: request, header: { topic: 'T', queueId }, ...client }, { code: outcome })?.code
      expect(ask(QUERY_CONSUMER_OFFSET, '1', 14)).toBe(14)
      expect([ask(code, '0', 0), ask(code, '1', 0), ask(code, '1', 0)]).toEqual([0, 14, 0])
      expect([ask(QUERY_CONSUMER_OFFSET, '1', 14), ask(QUERY_CONSUMER_OFFSET, '1', 22)]).toEqual([14, 22])
      expect(ask(code, '1', 0)).toBe(0)
    },
  )

  test('remember the failed offset query of each group on a connection', () => {
    const client = { language: LanguageCode.GO, version: 0, connection: new FakeOrigin() }
    const ask = (code: number, outcome: number, group?: object) =>
      received({ code, header: { topic: 'T', queueId: '1', ...group }, ...client }, { code: outcome })?.code
    for (const consumerGroup of ['a', 'b']) ask(QUERY_CONSUMER_OFFSET, 14, { consumerGroup })
    ask(QUERY_CONSUMER_OFFSET, 0, { consumerGroup: 'c' })
    expect([0, 1, 2].map(() => ask(GET_MAX_OFFSET, 0))).toEqual([14, 14, 0])
  })
})

/** A follower of n1 that is still recovering. Without `responseFrom`, peers never respond. */
function follower(responseFrom?: (peer: string) => Reply | undefined) {
  const clock = new ManualClock()
  const respond: ForwardingOptions['respond'] = ({ peer }) => {
    const reply = responseFrom?.(peer)
    return reply && (reply.code === 14 ? [brokerError('BROKER_NOT_LEADER', '')] : [undefined, reply])
  }
  const { dispatcher, elect, forwarded } = forwardingNode({ clock, limits: { count: 2, bytes: 1_000 }, respond })
  elect('n1', 2)
  const forward = (call: Call): void => dispatcher.router.dispatch(call)
  return { clock, forward, elect, requests: forwarded, targets: () => forwarded.map(({ peer }) => peer) }
}

test('a rejected retry of a send does not hide that the first attempt may have stored it', () => {
  const { clock, forward, elect, requests } = follower((peer) => (peer === 'n2' ? { code: 2 } : undefined))
  const replies: Reply[] = []
  forward(callOf({ code: RequestCode.SEND_MESSAGE_V2, respond: (reply) => replies.push(reply) }))
  clock.turn()
  elect('n2', 3)
  clock.advance(300)
  expect(requests[1]?.request).toEqual(requests[0]?.request)
  expect(replies).toMatchObject([{ code: 1, remark: expect.stringMatching(/^UNKNOWN/) }])
})

test.each([
  [
    'a send from a disconnected client is not forwarded, because it was retried elsewhere',
    RequestCode.SEND_MESSAGE_V2,
    1,
  ],
  ['END_TRANSACTION is forwarded even if its client disconnected', RequestCode.END_TRANSACTION, 2],
])('%s', (_what, code, forwardedCount) => {
  const { clock, forward, requests } = follower()
  const connected = new FakeOrigin()
  const disconnected = new FakeOrigin()
  for (const connection of [connected, disconnected]) forward(callOf({ code, connection }))
  disconnected.close()
  clock.turn()
  expect(requests).toHaveLength(forwardedCount)
})

test.each([
  [RequestCode.SEND_MESSAGE_V2, { forwarded: true, queueId: 3 }],
  [RequestCode.GET_MAX_OFFSET, { queueId: 3 }],
])('the response to request %i is marked as forwarded only for sends: %o', (code, header) => {
  const { clock, forward } = follower(() => ({ code: 0, header: { queueId: 3 } }))
  const headers: unknown[] = []
  forward(callOf({ code, respond: (reply) => headers.push(reply.header) }))
  clock.turn()
  expect(headers).toEqual([header])
})

test('a request rejected by a stale leader is retried after a backoff, or immediately at a new leader', () => {
  const { clock, forward, elect, targets } = follower((peer) => ({ code: peer === 'n2' ? 0 : 14 }))
  const replies: Reply[] = []
  forward(callOf({ code: RequestCode.GET_MAX_OFFSET, respond: (reply) => replies.push(reply) }))
  clock.advance(49)
  expect(targets()).toEqual(['n1'])
  clock.advance(1)
  expect(targets()).toEqual(['n1', 'n1'])
  elect('n2', 3)
  expect([targets(), replies.map(({ code }) => code)]).toEqual([['n1', 'n1', 'n2'], [0]])
  clock.advance(200)
  expect(targets()).toHaveLength(3)
})

test('a request larger than the in-flight byte limit is forwarded alone', () => {
  const { clock, forward, requests } = follower()
  const replies: Reply[] = []
  const respond = (reply: Reply): unknown => replies.push(reply)
  for (const length of [2_000, 1]) {
    forward(callOf({ code: RequestCode.SEND_MESSAGE_V2, body: Buffer.alloc(length), respond }))
  }
  clock.turn()
  expect(requests).toMatchObject([{ request: { body: Buffer.alloc(2_000) } }])
  expect(replies).toMatchObject([{ code: 2 }])
})

test('a one-way request that waits for recovery counts towards flow control', () => {
  const dispatcher = createDispatcher({ clock: new ManualClock() })
  const replies: Reply[] = []
  const call = callOf({ code: RequestCode.HEART_BEAT, respond: (reply) => replies.push(reply) })
  let holds = 0
  dispatcher.router.dispatch({ ...call, oneway: true, hold: () => void holds++ })
  expect([holds, replies]).toEqual([1, []])
  dispatcher.close()
  expect(replies).toHaveLength(1)
})

test('an overloaded node also uses the fallback for the offset query of a Java 4 client', async () => {
  const deps = { clock: systemClock, log: silentLog }
  const dispatcher = createDispatcher(deps)
  const server = new RemotingServer({
    ...deps,
    host: '127.0.0.1',
    port: 0,
    router: dispatcher.router,
    requestBytesInFlightMax: 1,
  })
  await server.listen()
  onTestFinished(() => server.close())
  const client = new RemotingClient(deps)
  onTestFinished(() => client.close())
  const java4 = { language: LanguageCode.JAVA, version: Version.V4_9_4 }
  const request = (code: number) => client.invoke(`127.0.0.1:${server.port}`, { code, ...java4 }, 5_000)
  // Waits for recovery and uses up the in-flight budget until then.
  const waiting = request(RequestCode.HEART_BEAT)
  expect((await request(RequestCode.GET_MAX_OFFSET)).code).toBe(2)
  const offsetResponse = await request(RequestCode.QUERY_CONSUMER_OFFSET)
  expect([offsetResponse.code, offsetResponse.fields.get('offset')]).toEqual([0, undefined])
  dispatcher.close()
  expect((await waiting).code).toBe(14)
})

describe('a node that resumes after a process pause', () => {
  const { SEND_MESSAGE_V2, POP_MESSAGE, DELETE_TOPIC_IN_BROKER, UPDATE_CONSUMER_OFFSET, END_TRANSACTION } = RequestCode
  const { SEND_TO_MANY_QUEUES } = RaftmqCode

  /**
   * A leader after a pause. `read` dispatches a request and returns its response codes. `handled` lists the executed
   * request codes.
   */
  function resumed({ pauseMs = 10_000 } = {}) {
    const clock = new ManualClock()
    const leadership = { isReady: true, isAlone: false, isReadOnly: false }
    const dispatcher = createDispatcher({ clock, leadership })
    const handled: number[] = []
    const handle = (_header: unknown, { code }: Call): Reply => {
      handled.push(code)
      return { code: 0 }
    }
    const codes = [SEND_MESSAGE_V2, POP_MESSAGE, DELETE_TOPIC_IN_BROKER, UPDATE_CONSUMER_OFFSET, END_TRANSACTION]
    dispatcher.open([...codes, SEND_TO_MANY_QUEUES].map((code) => route({ code, request: EmptyHeader, handle })))
    clock.stall(pauseMs)
    const read = (code: number, callOptions: Partial<Parameters<typeof callOf>[0]> = {}): readonly number[] => {
      const connection = callOptions.connection ?? new FakeOrigin()
      connection.lastReadMs = clock.monotonicMs()
      const replies: number[] = []
      dispatcher.router.dispatch(
        callOf({ ...callOptions, code, connection, respond: (reply) => replies.push(reply.code) }),
      )
      return replies
    }
    const bornAgo = (ms: number): string => String(clock.nowMs() - ms)
    return { clock, leadership, handled, read, bornAgo }
  }

  test('rejects a topic change that was held across a second pause', () => {
    const { clock, read, handled } = resumed({ pauseMs: 1_000 })
    const replies = read(DELETE_TOPIC_IN_BROKER)
    clock.stall(60_000)
    clock.advance(250)
    expect([replies, handled]).toEqual([[14], []])
  })

  test('rejects sends older than the client timeout, which would be duplicates of their retries', () => {
    const { clock, read, bornAgo, handled } = resumed()
    const replies = [
      read(SEND_MESSAGE_V2, { header: { g: bornAgo(9_000) } }),
      read(SEND_TO_MANY_QUEUES, { body: partOf(clock.nowMs() - 9_000) }),
      read(POP_MESSAGE, { header: { bornTime: bornAgo(9_000), pollTime: '1000' } }),
    ]
    clock.advance(250)
    expect([replies, handled]).toEqual([[[14], [14], [14]], []])
  })

  test('executes a send from a client whose clock is behind, if the pause was too short for a timeout', () => {
    const { clock, read, bornAgo } = resumed({ pauseMs: 900 })
    const replies = read(SEND_MESSAGE_V2, { header: { g: bornAgo(5_900) } })
    clock.advance(250)
    expect(replies).toEqual([0])
  })

  test.each([60_000, -60_000])('judges the sends after a long pause by a clock that is %i ms behind', (behindMs) => {
    const { clock, read, bornAgo } = resumed({ pauseMs: 0 })
    const connection = Object.assign(new FakeOrigin(), { inputWait: new InputWait(new InputWaits(clock)) })
    const send = (ageMs: number) => read(SEND_MESSAGE_V2, { connection, header: { g: bornAgo(behindMs + ageMs) } })
    const first = send(0)
    clock.stall(10_000)
    const replies = [first, send(9_000), send(1_000)]
    clock.advance(250)
    expect(replies).toEqual([[0], [14], [0]])
  })

  test('executes requests that have not timed out, and one-way requests', () => {
    const { clock, read, bornAgo } = resumed()
    const replies = [
      read(SEND_MESSAGE_V2, { header: { g: bornAgo(2_000) } }),
      read(SEND_TO_MANY_QUEUES, { body: partOf(clock.nowMs() - 2_000) }),
      read(POP_MESSAGE, { header: { bornTime: bornAgo(9_000), pollTime: '15000' } }),
      read(SEND_MESSAGE_V2, { header: { g: bornAgo(9_000) }, oneway: true }),
    ]
    clock.advance(250)
    expect(replies).toEqual([[0], [0], [0], [0]])
  })

  test('drops requests from disconnected clients, except those that never go stale', () => {
    const { clock, read, handled } = resumed()
    const connection = new FakeOrigin()
    for (const code of [DELETE_TOPIC_IN_BROKER, SEND_MESSAGE_V2, END_TRANSACTION]) read(code, { connection })
    clock.turn()
    connection.close()
    clock.advance(250)
    expect(handled).toEqual([END_TRANSACTION])
  })

  test('rejects a topic change after a pause longer than the client timeout', () => {
    const long = resumed()
    const short = resumed({ pauseMs: 2_000 })
    const replies = [long, short].map(({ read }) => read(DELETE_TOPIC_IN_BROKER))
    for (const { clock } of [long, short]) clock.advance(250)
    expect(replies).toEqual([[14], [0]])
  })

  test('drops an offset commit if leadership was lost during the pause', () => {
    const { clock, leadership, read, handled } = resumed()
    read(UPDATE_CONSUMER_OFFSET, { oneway: true })
    const replies = read(UPDATE_CONSUMER_OFFSET)
    leadership.isReady = false
    clock.advance(250)
    // A commit that was forwarded instead would wait for the next leader.
    expect(replies).toEqual([14])
    leadership.isReady = true
    read(UPDATE_CONSUMER_OFFSET, { oneway: true })
    expect(handled).toEqual([UPDATE_CONSUMER_OFFSET])
  })

  test('responds immediately once the sockets are drained, or after a short pause', () => {
    const { clock, read, bornAgo } = resumed()
    clock.advance(300)
    expect(read(SEND_MESSAGE_V2, { header: { g: bornAgo(9_000) } })).toEqual([0])
    expect(resumed({ pauseMs: 400 }).read(SEND_MESSAGE_V2)).toEqual([0])
  })
})

/** A SEND_TO_MANY_QUEUES body with one message. */
function partOf(bornMs: number): Buffer {
  const part = {
    queue: { queueId: 0 },
    request: { topic: 'T', bornMs, isBatch: false, flag: 0, body: Buffer.from('x'), properties: '' },
  }
  return encodeSendParts([part], sendPartLength(part))
}

function liteGateway() {
  const lite = new LiteNotifier()
  const exchange = (request: Parameters<typeof callOf>[0], reply: Reply): void =>
    withClientFallbacks(callOf(request), new ManualClock(), lite).respond(reply)
  return {
    subscribe: (change: object = {}, code = 0, connection = new FakeOrigin()): FakeOrigin => {
      const subscriptionSet = [{ action: 'PARTIAL_ADD', topic: 't', group: 'g', clientId: 'c', ...change }]
      const body = Buffer.from(JSON.stringify({ subscriptionSet }))
      exchange({ code: RequestCode.LITE_SUBSCRIPTION_CTL, connection, body }, { code })
      return connection
    },
    pop: (connection = new FakeOrigin()): FakeOrigin => {
      const request = { code: RequestCode.POP_LITE_MESSAGE, header: { consumerGroup: 'g', clientId: 'c' } }
      exchange({ ...request, connection }, { code: 0, header: { raftmqUnsubscribed: 'x' } })
      return connection
    },
  }
}

describe('the notification of a lost lite subscription', () => {
  const header = { liteTopic: 'x', consumerGroup: 'g', clientId: 'c' }
  const notified = [{ code: RequestCode.NOTIFY_UNSUBSCRIBE_LITE, header }]

  test('reaches the connection that subscribed, and no bystander or refused request', () => {
    const { subscribe, pop } = liteGateway()
    const own = subscribe()
    const others = [
      subscribe({ group: 'g2' }),
      subscribe({ clientId: 'c2' }),
      subscribe({}, 16),
      subscribe({ topic: [] }),
    ]
    expect(pop().received).toEqual(notified)
    expect(own.received).toEqual(notified)
    expect(others.flatMap(({ received: requests }) => requests)).toEqual([])
  })

  test('is sent once if one connection does both', () => {
    const { subscribe, pop } = liteGateway()
    expect(pop(subscribe()).received).toEqual(notified)
  })

  test('waits for the next subscription request of a client that others have displaced from memory', () => {
    const { subscribe, pop } = liteGateway()
    const own = subscribe()
    for (let at = 0; at < 20_000; at++) subscribe({ clientId: `other-${at}` })
    pop()
    expect(own.received).toEqual([])
    subscribe({ action: 'COMPLETE_ADD' }, 0, own)
    pop()
    expect(own.received).toEqual(notified)
  })
})
