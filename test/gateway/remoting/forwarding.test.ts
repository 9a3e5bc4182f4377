import { describe, expect, onTestFinished, test } from 'vitest'
import { encodeForwardedReply, forwardableCall } from '../../../src/gateway/remoting/forwarding.ts'
import { RequestDispatcher, type RequestDispatcherDeps } from '../../../src/gateway/remoting/request-dispatcher.ts'
import { LeaderLocator } from '../../../src/broker/cluster/leader-locator.ts'
import { withoutMisreading } from '../../../src/gateway/remoting/client-fallbacks.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { encodeSendParts, sendPartLength } from '../../../src/message/send-parts.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { RaftmqCode, RequestCode } from '../../../src/remoting/codes.ts'
import { Fields } from '../../../src/remoting/fields.ts'
import { EmptyHeader } from '../../../src/remoting/header.ts'
import { type Call, type Reply, route } from '../../../src/remoting/route.ts'
import { RemotingServer } from '../../../src/remoting/server.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { FakeOrigin } from './bindings/harness.ts'
import { LanguageCode } from '../../../src/lib/client-versions.ts'
import { type ForwarderDeps, Forwarder } from '../../../src/broker/forwarding/forwarder.ts'

const WITHIN_MS = 2_500

function callOf({
  code,
  language = LanguageCode.JAVA,
  connection = new FakeOrigin(),
  said = {},
  body = Buffer.alloc(0),
  oneway = false,
  respond = () => undefined,
}: {
  readonly code: number
  readonly language?: number
  readonly connection?: FakeOrigin
  readonly said?: Readonly<Record<string, string>>
  readonly body?: Buffer
  readonly oneway?: boolean
  readonly respond?: (reply: Reply) => void
}): Call {
  const version = 479
  const fields = Fields.ofRecord(said)
  return { code, version, language, fields, body, oneway, connection, hold() {}, respond }
}

/** Of a node that starts, and knows no leader. */
function newDoor({
  clock,
  leadership = { isReady: false, isAlone: false, isReadOnly: false },
  isDiskFull = () => false,
}: Pick<RequestDispatcherDeps, 'clock'> & Partial<RequestDispatcherDeps & ForwarderDeps>): RequestDispatcher {
  const forwarder = new Forwarder({
    ownId: 'n0',
    locator: new LeaderLocator({ ownId: 'n0', clock, maxWaiting: 2 }),
    peers: {
      request() {
        throw new Error('there is no leader')
      },
    },
    isDiskFull,
    clock,
    options: { withinMs: WITHIN_MS, maxInFlight: 1, maxInFlightBytes: 1_000 },
  })
  return new RequestDispatcher({ leadership, forwarder, peers: { handle() {} }, clock, log: silentLog })
}

/** What a client is answered when nobody leads for as long as a request may look for a leader. */
function answerWithoutLeader({
  code = RequestCode.SEND_MESSAGE,
  language = LanguageCode.JAVA,
  isDiskFull = false,
}: {
  readonly code?: number
  readonly language?: number
  readonly isDiskFull?: boolean
} = {}): Reply | undefined {
  const clock = new ManualClock()
  const door = newDoor({ clock, isDiskFull: () => isDiskFull })
  const replies: Reply[] = []
  const call = callOf({ code, language, respond: (reply) => replies.push(reply) })
  door.router.dispatch(call)
  clock.advance(WITHIN_MS - 100)
  expect(replies).toEqual([])
  clock.advance(200)
  return replies[0]
}

describe('a request while nobody leads', () => {
  test('is refused once its time is over, as certainly not done', () => {
    const reply = answerWithoutLeader()
    expect(reply).toMatchObject({ code: 14, remark: 'service not available now, not stored: no leader is known' })
  })

  test('is told when the disk is full', () => {
    expect(answerWithoutLeader({ isDiskFull: true })?.remark).toContain('no leader is known; disk full on n0')
  })

  test('for a group’s place is no refusal: old clients would begin at the end of the queue', () => {
    const reply = answerWithoutLeader({ code: RequestCode.QUERY_CONSUMER_OFFSET })
    expect(reply).toMatchObject({ code: 0, header: { offset: -2 } })
  })

  test.each([
    ['who is in a group', RequestCode.GET_CONSUMER_LIST_BY_GROUP],
    ['another try of a message', RequestCode.CONSUMER_SEND_MSG_BACK],
  ])('for %s is refused, but not in time for clients in Go, which do not read that', (_what, code) => {
    expect(answerWithoutLeader({ code, language: LanguageCode.JAVA })?.code).toBe(14)
    expect(answerWithoutLeader({ code, language: LanguageCode.GO })).toBeUndefined()
  })

  test('for a consumer’s queues is no refusal: some would share them out by themselves from then on', () => {
    const reply = answerWithoutLeader({ code: RequestCode.QUERY_ASSIGNMENT })
    expect([reply?.code, String(reply?.body)]).toEqual([0, '{}'])
  })
})

const { CONSUMER_SEND_MSG_BACK, QUERY_ASSIGNMENT } = RequestCode

test.each([
  ['another try of a message that is gone', 'at once', CONSUMER_SEND_MSG_BACK, 'look message by offset failed, 1', 1],
  [
    'another try that may or may not be given',
    'late',
    CONSUMER_SEND_MSG_BACK,
    'UNKNOWN, may or may not be stored: x',
    0,
  ],
  ['assignment request with malformed JSON', 'at once', QUERY_ASSIGNMENT, 'the body is no JSON', 1],
])('%s is refused to a client in Go %s', (_what, _when, code, remark, answersAtOnce) => {
  const clock = new ManualClock()
  const replies: Reply[] = []
  const call = callOf({ code, language: LanguageCode.GO, respond: (reply) => replies.push(reply) })
  withoutMisreading(call, clock).respond({ code: 1, remark })
  expect(replies).toHaveLength(answersAtOnce)
  clock.advance(4_000)
  expect(replies).toEqual([{ code: 1, remark }])
})

/** Of a follower whose leader is n1; `requests` has the bodies that were sent, `asked` to whom. Without `answer` none comes. */
function follower(answer?: (peer: string) => Reply) {
  const clock = new ManualClock()
  const locator = new LeaderLocator({ ownId: 'n0', clock, maxWaiting: 2 })
  const requests: number[] = []
  const asked: string[] = []
  const forwarder = new Forwarder({
    ownId: 'n0',
    locator,
    peers: {
      request(peer, { payload = [] }, done) {
        asked.push(peer)
        requests.push(payload[0]?.byteLength ?? 0)
        if (answer !== undefined)
          done(undefined, { meta: encodeForwardedReply(answer(peer)).meta, payload: Buffer.alloc(0) })
      },
    },
    isDiskFull: () => false,
    clock,
    options: { withinMs: WITHIN_MS, maxInFlight: 2, maxInFlightBytes: 1_000 },
  })
  locator.learn('n1', { role: 'leader', leader: 'n1', term: 2 })
  const forwarding = { forward: (call: Call) => forwarder.forward(forwardableCall(call, false, () => undefined)) }
  return { clock, forwarding, locator, requests, asked }
}

test.each([
  ['a send whose client went away is not sent on: it was sent to another node since', RequestCode.SEND_MESSAGE_V2, 1],
  ['the end of a transaction is sent on though its client went away', RequestCode.END_TRANSACTION, 2],
])('%s', (_what, code, sentOn) => {
  const { clock, forwarding, requests } = follower()
  const [here, gone] = [new FakeOrigin(), new FakeOrigin()]
  for (const connection of [here, gone]) forwarding.forward(callOf({ code, connection }))
  gone.close()
  clock.turn()
  expect(requests).toHaveLength(sentOn)
})

test.each([
  [RequestCode.SEND_MESSAGE_V2, { forwarded: true, queueId: 3 }],
  [RequestCode.GET_MAX_OFFSET, { queueId: 3 }],
])('the answer to request %i says that it was forwarded where that stores: %o', (code, header) => {
  const { clock, forwarding } = follower(() => ({ code: 0, header: { queueId: 3 } }))
  const headers: unknown[] = []
  forwarding.forward(callOf({ code, respond: (reply) => headers.push(reply.header) }))
  clock.turn()
  expect(headers).toEqual([header])
})

test('a request that its leader refuses goes to the next one as soon as that is known, or to the same a little later', () => {
  const { clock, forwarding, locator, asked } = follower((peer) => ({ code: peer === 'n2' ? 0 : 14 }))
  const replies: Reply[] = []
  forwarding.forward(callOf({ code: RequestCode.GET_MAX_OFFSET, respond: (reply) => replies.push(reply) }))
  clock.advance(49)
  expect(asked).toEqual(['n1'])
  clock.advance(1)
  expect(asked).toEqual(['n1', 'n1'])
  locator.learn('n2', { role: 'leader', leader: 'n2', term: 3 })
  expect([asked, replies.map(({ code }) => code)]).toEqual([['n1', 'n1', 'n2'], [0]])
  clock.advance(200)
  expect(asked).toHaveLength(3)
})

test('a request that is larger than all that may be sent on at once goes alone', () => {
  const { clock, forwarding, requests } = follower()
  const replies: Reply[] = []
  const respond = (reply: Reply): unknown => replies.push(reply)
  for (const length of [2_000, 1]) {
    forwarding.forward(callOf({ code: RequestCode.SEND_MESSAGE_V2, body: Buffer.alloc(length), respond }))
  }
  clock.turn()
  expect(requests).toEqual([2_000])
  expect(replies).toMatchObject([{ code: 2 }])
})

test('what waits for a node that starts counts for its client, also where that waits for no answer', () => {
  const door = newDoor({ clock: new ManualClock() })
  const replies: Reply[] = []
  const call = callOf({ code: RequestCode.HEART_BEAT, respond: (reply) => replies.push(reply) })
  let holds = 0
  door.router.dispatch({ ...call, oneway: true, hold: () => void holds++ })
  expect([holds, replies]).toEqual([1, []])
  door.close()
  expect(replies).toHaveLength(1)
})

test('a node that has no room for a request for a group’s place does not refuse it either', async () => {
  const world = { clock: systemClock, log: silentLog }
  const door = newDoor(world)
  const server = new RemotingServer({
    ...world,
    host: '127.0.0.1',
    port: 0,
    router: door.router,
    requestBytesInFlightMax: 1,
  })
  await server.listen()
  onTestFinished(() => server.close())
  const client = new RemotingClient(world)
  onTestFinished(() => client.close())
  const ask = (code: number) => client.invoke(`127.0.0.1:${server.port}`, { code }, 5_000)
  // It is answered once the node has started, and takes all the room until then.
  const waiting = ask(RequestCode.HEART_BEAT)
  expect((await ask(RequestCode.GET_MAX_OFFSET)).code).toBe(2)
  const place = await ask(RequestCode.QUERY_CONSUMER_OFFSET)
  expect([place.code, place.fields.get('offset')]).toEqual([0, '-2'])
  door.close()
  expect((await waiting).code).toBe(14)
})

describe('a node that goes on after it stood still', () => {
  const { SEND_MESSAGE_V2, POP_MESSAGE, DELETE_TOPIC_IN_BROKER, UPDATE_CONSUMER_OFFSET, END_TRANSACTION } = RequestCode
  const { SEND_TO_MANY_QUEUES } = RaftmqCode

  /** A leader; `read` gives what becomes of a request that it reads then, and `handled` all codes that were done. */
  function resumed({ stoodMs = 10_000 } = {}) {
    const clock = new ManualClock()
    const leadership = { isReady: true, isAlone: false, isReadOnly: false }
    const door = newDoor({ clock, leadership })
    const handled: number[] = []
    const handle = (_header: unknown, { code }: Call): Reply => {
      handled.push(code)
      return { code: 0 }
    }
    const codes = [SEND_MESSAGE_V2, POP_MESSAGE, DELETE_TOPIC_IN_BROKER, UPDATE_CONSUMER_OFFSET, END_TRANSACTION]
    door.open([...codes, SEND_TO_MANY_QUEUES].map((code) => route({ code, request: EmptyHeader, handle })))
    clock.stall(stoodMs)
    const read = (code: number, how: Partial<Parameters<typeof callOf>[0]> = {}): readonly number[] => {
      const connection = how.connection ?? new FakeOrigin()
      connection.heardMs = clock.monotonicMs()
      const replies: number[] = []
      door.router.dispatch(callOf({ ...how, code, connection, respond: (reply) => replies.push(reply.code) }))
      return replies
    }
    const bornAgo = (ms: number): string => String(clock.nowMs() - ms)
    return { clock, leadership, handled, read, bornAgo }
  }

  test('refuses a change of a topic that waited while it stood still a second time', () => {
    const { clock, read, handled } = resumed({ stoodMs: 1_000 })
    const replies = read(DELETE_TOPIC_IN_BROKER)
    clock.stall(60_000)
    clock.advance(250)
    expect([replies, handled]).toEqual([[14], []])
  })

  test('refuses sends that waited for longer than clients do: they were made again since, and would be stored twice', () => {
    const { clock, read, bornAgo, handled } = resumed()
    const replies = [
      read(SEND_MESSAGE_V2, { said: { g: bornAgo(9_000) } }),
      read(SEND_TO_MANY_QUEUES, { body: partOf(clock.nowMs() - 9_000) }),
      read(POP_MESSAGE, { said: { bornTime: bornAgo(9_000), pollTime: '1000' } }),
    ]
    clock.advance(250)
    expect([replies, handled]).toEqual([[[14], [14], [14]], []])
  })

  test('takes those whose clients wait still, and those that nobody makes again', () => {
    const { clock, read, bornAgo } = resumed()
    const replies = [
      read(SEND_MESSAGE_V2, { said: { g: bornAgo(2_000) } }),
      read(SEND_TO_MANY_QUEUES, { body: partOf(clock.nowMs() - 2_000) }),
      read(POP_MESSAGE, { said: { bornTime: bornAgo(9_000), pollTime: '15000' } }),
      read(SEND_MESSAGE_V2, { said: { g: bornAgo(9_000) }, oneway: true }),
    ]
    clock.advance(250)
    expect(replies).toEqual([[0], [0], [0], [0]])
  })

  test('does nothing for who is gone, which it reads behind all that was asked, but for what is true at any time', () => {
    const { clock, read, handled } = resumed()
    const connection = new FakeOrigin()
    for (const code of [DELETE_TOPIC_IN_BROKER, SEND_MESSAGE_V2, END_TRANSACTION]) read(code, { connection })
    clock.turn()
    connection.close()
    clock.advance(250)
    expect(handled).toEqual([END_TRANSACTION])
  })

  test('changes no topic for who may have given up, and have changed it again at another node', () => {
    const [long, short] = [resumed(), resumed({ stoodMs: 2_000 })]
    const replies = [long, short].map(({ read }) => read(DELETE_TOPIC_IN_BROKER))
    for (const { clock } of [long, short]) clock.advance(250)
    expect(replies).toEqual([[14], [0]])
  })

  test('takes no group back to where it was before another node led', () => {
    const { clock, leadership, read, handled } = resumed()
    read(UPDATE_CONSUMER_OFFSET, { oneway: true })
    leadership.isReady = false
    clock.advance(250)
    leadership.isReady = true
    read(UPDATE_CONSUMER_OFFSET, { oneway: true })
    expect(handled).toEqual([UPDATE_CONSUMER_OFFSET])
  })

  test('answers at once again when all is read, and always did where it was a moment', () => {
    const { clock, read, bornAgo } = resumed()
    clock.advance(300)
    expect(read(SEND_MESSAGE_V2, { said: { g: bornAgo(9_000) } })).toEqual([0])
    expect(resumed({ stoodMs: 400 }).read(SEND_MESSAGE_V2)).toEqual([0])
  })
})

/** The body of a send to many queues, of one message. */
function partOf(bornMs: number): Buffer {
  const part = {
    queue: { queueId: 0 },
    request: { topic: 'T', bornMs, isBatch: false, flag: 0, body: Buffer.from('x'), properties: '' },
  }
  return encodeSendParts([part], sendPartLength(part))
}
