import { expect, test } from 'vitest'
import { ForwardedSession } from '../../../../src/broker/foundation/api/context.ts'
import { errorCode } from '../../../../src/lib/errors.ts'
import { callAsync, type OperationName, type RequestOf } from '../../../../testkit/operations.ts'
import { wait, withTopic } from '../../../gateway/remoting/bindings/topic-harness.ts'

const context = { principal: { username: '' }, session: new ForwardedSession('127.0.0.1', 1) }
const queue = { topic: 'T', group: 'G', queueId: 0 }
const invisibleMs = 1_200

/** A consumer holds three messages, and always presents the receipt of their pop. */
async function setUp(ordered = false) {
  const harness = withTopic(1)
  const call = async <Name extends OperationName>(name: Name, request: RequestOf<Name>) => {
    const [result] = await Promise.all([callAsync(harness.broker, name, context, request), harness.turn(10)])
    return result
  }
  for (let at = 0; at < 3; at++) await call('send', { topic: 'T', queueId: 0, body: Buffer.from('x'), bornMs: 0 })
  const holder = ordered ? { response: 'response', consumer: 'consumer' } : undefined
  const pop = (group = 'G') => call('pop', { ...queue, group, queueId: -1, maxCount: 32, invisibleMs, ordered, holder })
  const receipt = { start: 0, popTimeMs: (await pop()).popTimeMs, ordered }
  const change = (queueOffset: number, more: object) =>
    call('changeInvisibility', { ...queue, queueOffset, receipt, invisibleMs, ...more })
  return {
    change,
    renew: (queueOffset: number) => change(queueOffset, { isRenewal: true }),
    takeOver: (queueOffset: number) => change(queueOffset, { isTakeover: true }).then(() => 'in flight', errorCode),
    ack: (queueOffset: number) => call('ack', { ...queue, queueOffset, receipt }),
    poppedAfter: async (ms: number, group?: string) => {
      for (let waitedMs = 0; waitedMs < ms; waitedMs += 200) {
        await callAsync(harness.broker, 'keepOrderedPops', context, { alive: ['response', 'consumer'], received: [] })
        await wait(harness, 200)
      }
      return (await pop(group)).queues.flatMap(({ offsets }) => offsets).length
    },
  }
}

test('a receipt acknowledges its message after any number of renewals, and during one', async () => {
  const { renew, ack, poppedAfter } = await setUp()
  await Promise.all([renew(2), ack(2)])
  for (let round = 0; round < 3; round++) {
    await Promise.all([0, 1, 2].map(renew))
    expect(await poppedAfter(800)).toBe(0)
  }
  await ack(0)
  expect(await poppedAfter(1_600)).toBe(1)
})

test('a receipt neither acknowledges nor renews a message that the consumer has returned', async () => {
  const { change, renew, takeOver, ack, poppedAfter } = await setUp()
  await Promise.all([renew(0), change(0, { invisibleMs: 400 })])
  await change(0, { isRenewal: true, receipt: (await renew(0)).receipt })
  expect(await takeOver(0)).toBe('BROKER_NO_MESSAGE')
  await ack(0)
  expect(await poppedAfter(800)).toBe(1)
})

test.each([false, true])(
  'a takeover renews the rest of the cache, but no later delivery (FIFO: %s)',
  async (isFifo) => {
    const { takeOver, ack, poppedAfter } = await setUp(isFifo)
    expect(await poppedAfter(0, 'other')).toBe(3)
    for (const queueOffset of [0, 1]) {
      expect(await poppedAfter(800)).toBe(0)
      expect(await takeOver(queueOffset)).toBe('in flight')
      await ack(queueOffset)
    }
    expect(await poppedAfter(0, 'other')).toBe(3)
    expect(await poppedAfter(1_600)).toBe(1)
    expect(await takeOver(2)).toBe('BROKER_NO_MESSAGE')
    await ack(2)
    expect(await poppedAfter(1_600)).toBe(1)
  },
)
