/** Sends that have waited too long to be read, on a client's connection and on that of a node that forwards them. */
import { expect, test } from 'vitest'
import { outcomeUnknown } from '../../../src/broker/foundation/replication/proposal-outcomes.ts'
import { produceOperations } from '../../../src/broker/messaging/produce/operations.ts'
import { UnknownOutcomes } from '../../../src/broker/messaging/produce/unknown-outcomes.ts'
import { remotingRequest } from '../../../src/gateway/remoting/forwarding.ts'
import { InputWait, InputWaits } from '../../../src/net/input-wait.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { Fields } from '../../../src/remoting/fields.ts'
import { EmptyHeader } from '../../../src/remoting/header.ts'
import { type Call, type Origin, type Reply, route } from '../../../src/remoting/route.ts'
import { forwardingNode } from '../../support/forwarding.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { FakeOrigin } from './bindings/harness.ts'

const { SEND_MESSAGE_V2, PULL_MESSAGE } = RequestCode
const body = Buffer.from('m')

/** A leader whose input has been deferred for a second. */
function leader() {
  const clock = new ManualClock()
  const node = forwardingNode({ clock, leadership: { isReady: true, isAlone: false, isReadOnly: false } })
  const handled: number[] = []
  const handle = (_header: unknown, { code }: Call): Reply => {
    handled.push(code)
    return { code: ResponseCode.SUCCESS }
  }
  node.dispatcher.open([SEND_MESSAGE_V2, PULL_MESSAGE].map((code) => route({ code, request: EmptyHeader, handle })))
  const inputWait = new InputWait(new InputWaits(clock))
  inputWait.paused()
  clock.advance(1_000)
  const requestOf = (code: number, ageMs: number, oneway = false) => ({
    fields: { g: String(clock.nowMs() - ageMs) },
    version: 0,
    language: 0,
    code,
    oneway,
    body,
  })
  const read = (request: ReturnType<typeof requestOf>, origin: Partial<Origin> = { inputWait }): Reply[] => {
    const replies: Reply[] = []
    const connection = Object.assign(new FakeOrigin(), { lastReadMs: clock.monotonicMs(), ...origin })
    const fields = Fields.ofRecord(request.fields)
    node.dispatcher.router.dispatch({
      ...request,
      fields,
      connection,
      hold() {},
      respond: (reply) => replies.push(reply),
    })
    return replies
  }
  return { clock, node, handled, inputWait, requestOf, read }
}

test('refuses overdue sends as not stored, until it reaches a recent one', () => {
  const { handled, requestOf, read } = leader()
  expect(read(requestOf(SEND_MESSAGE_V2, 900))).toMatchObject([
    { code: ResponseCode.SYSTEM_BUSY, remark: expect.stringContaining('not stored') },
  ])
  expect(handled).toEqual([])
  expect(read(requestOf(SEND_MESSAGE_V2, 700))).toMatchObject([{ code: ResponseCode.SUCCESS }])
})

test('does not say that the retry of a send with an unknown outcome was not stored', () => {
  const { clock, node, requestOf, read } = leader()
  node.dispatcher.unknownOutcomes = new UnknownOutcomes(clock)
  node.dispatcher.unknownOutcomes.errorFor('T', 'UNIQ_KEY\u0001A\u0002', outcomeUnknown('timed out'))
  const request = requestOf(SEND_MESSAGE_V2, 900)
  const codes = ['A', 'B'].map((id) => {
    const fields = { b: 'T', i: `UNIQ_KEY\u0001${id}\u0002`, ...request.fields }
    return read({ ...request, fields })[0]?.code
  })
  expect(codes).toEqual([ResponseCode.SYSTEM_ERROR, ResponseCode.SYSTEM_BUSY])
})

test('executes other requests, and one-way sends, however long they have waited', () => {
  const { handled, requestOf, read } = leader()
  read(requestOf(PULL_MESSAGE, 900))
  read(requestOf(SEND_MESSAGE_V2, 900, true))
  expect(handled).toEqual([PULL_MESSAGE, SEND_MESSAGE_V2])
})

test('refuses overdue sends that another node has forwarded', async () => {
  const { clock, node, handled, inputWait, requestOf } = leader()
  const forward = (code: number) =>
    node.receive(remotingRequest, { isChecked: true, sendId: undefined, ...requestOf(code, 900) }, inputWait)
  expect((await forward(SEND_MESSAGE_V2))[0]).toMatchObject({ code: 'BROKER_BUSY' })
  await forward(PULL_MESSAGE)
  expect(handled).toEqual([PULL_MESSAGE])
  const send = { topic: 'T', queueId: 0, body, bornMs: clock.nowMs() - 900 }
  expect((await node.receive(produceOperations.send, send, inputWait))[0]).toMatchObject({ code: 'BROKER_BUSY' })
})

test('executes the requests that it held after a pause in the time slices of their connection', () => {
  const { clock, handled, requestOf, read } = leader()
  const tasks: (() => void)[] = []
  clock.stall(1_000)
  read(requestOf(SEND_MESSAGE_V2, 0), { run: (task) => void tasks.push(task) })
  clock.advance(300)
  expect(handled).toEqual([])
  for (const task of tasks) task()
  expect(handled).toEqual([SEND_MESSAGE_V2])
})
