import { expect, test } from 'vitest'
import { ForwardedSession } from '../../../../src/broker/foundation/api/context.ts'
import { callAsync, type OperationName, type RequestOf } from '../../../../testkit/operations.ts'
import { wait, withTopic } from '../../../gateway/remoting/bindings/topic-harness.ts'

const context = { principal: { username: '' }, session: new ForwardedSession('127.0.0.1', 1) }
const queue = { topic: 'T', group: 'G', queueId: 0 }
const pop = { ...queue, maxCount: 32, invisibleMs: 6_000, ordered: true }
const holder = { response: 'response', consumer: 'consumer' }

function setUp() {
  const harness = withTopic(1)
  const start = <Name extends OperationName>(name: Name, request: RequestOf<Name>) =>
    callAsync(harness.broker, name, context, request)
  async function call<Name extends OperationName>(name: Name, request: RequestOf<Name>) {
    const result = start(name, request)
    await harness.turn(10)
    return result
  }
  return {
    harness,
    start,
    call,
    async send(this: void, count: number): Promise<void> {
      for (let at = 0; at < count; at++) await call('send', { ...queue, body: Buffer.from('x'), bornMs: 0 })
    },
    /** What another consumer gets, as `queueOffset:earlier deliveries`. */
    async popped(this: void) {
      const { queues } = await call('pop', pop)
      return queues.flatMap(({ offsets, counts }) => offsets.map((offset, at) => `${offset}:${counts?.[at]}`))
    },
  }
}

test.each([
  ['nothing', ['0:0', '1:0', '2:0']],
  ['a confirmation', ['0:1', '1:0', '2:0']],
  ['an acknowledgement', ['1:1', '2:0']],
])('after %s from a push consumer that is gone, the next consumer gets %j', async (proof, expected) => {
  const { harness, call, send, popped } = setUp()
  await send(3)
  const { popTimeMs } = await call('pop', { ...pop, holder })
  if (proof === 'a confirmation') await call('keepOrderedPops', { alive: [], received: ['response'] })
  if (proof === 'an acknowledgement') {
    await call('ack', { ...queue, queueOffset: 0, receipt: { start: 0, popTimeMs, ordered: true } })
  }
  await wait(harness, 5_800)
  expect(await popped()).toEqual([])
  await wait(harness, 400)
  expect(await popped()).toEqual(expected)
})

test('a long poll takes nothing once its consumer has repeated the request through another gateway', async () => {
  const { harness, start, send } = setUp()
  const request = { ...pop, attemptId: 'attempt', waitMs: 10_000 }
  const orphan = start('pop', { ...request, holder })
  await harness.turn(10)
  const repeated = start('pop', { ...request, holder: { ...holder, response: 'repeated' } })
  await harness.turn(10)
  await send(1)
  await wait(harness, 11_000)
  expect([(await orphan).queues.length, (await repeated).queues.length]).toEqual([0, 1])
})

test('an attempt id whose messages another consumer has taken over is not refused forever', async () => {
  const { harness, call, send } = setUp()
  const request = { ...pop, queueId: -1, attemptId: 'attempt', holder }
  await send(1)
  await call('pop', request)
  await wait(harness, 7_000)
  const { popTimeMs } = await call('pop', pop)
  await call('ack', { ...queue, queueOffset: 0, receipt: { start: 0, popTimeMs, ordered: true } })
  await send(1)
  await wait(harness, 54_000)
  expect((await call('pop', request)).queues).toMatchObject([{ offsets: [1] }])
})

test.each([true, false])('a gateway can ask whether a message is still invisible (ordered: %s)', async (ordered) => {
  const { harness, call, send } = setUp()
  await send(1)
  const { popTimeMs } = await call('pop', { ...pop, ordered })
  const question = {
    ...queue,
    queueOffset: 0,
    receipt: { start: 0, popTimeMs, ordered },
    invisibleMs: 0,
    isTakeover: true,
  }
  const ask = () => callAsync(harness.broker, 'changeInvisibility', context, question)
  await wait(harness, 5_800)
  await expect(ask()).resolves.toBeDefined()
  await wait(harness, 400)
  await expect(ask()).rejects.toMatchObject({ code: 'BROKER_NO_MESSAGE' })
})
