import { expect, test } from 'vitest'
import { RequestCode } from '../../src/remoting/codes.ts'
import { bodiesOf, idleGroup } from './scripted-requests.ts'

const INVISIBLE_MS = 60_000

/** Pops one message, then writes several segments after it. Segments expire immediately. */
async function popped(order = false) {
  const group = await idleGroup({ nodes: 1, reservedHours: 0 })
  const { sendRequest, send, wait, operator } = group
  const queue = { consumerGroup: 'poppers', topic: 'Popped', queueId: 0 }
  const header = { ...queue, maxMsgNums: 1, invisibleTime: INVISIBLE_MS, pollTime: 0, bornTime: 0, initMode: 0, order }
  const pop = async (): Promise<string[]> => bodiesOf(await sendRequest(RequestCode.POP_MESSAGE, header))
  const isDeleted = async (): Promise<boolean> =>
    (await sendRequest(RequestCode.GET_MIN_OFFSET, queue)).fields.get('offset') === '1'
  await send('Popped', 'unacknowledged')
  expect(await pop()).toEqual(['unacknowledged'])
  for (let i = 0; i < 30; i++) await send('Filler', 'x'.repeat(10_000))
  operator.deleteExpired()
  await wait(15_000)
  return { ...group, pop, isDeleted }
}

test.each([false, true])(
  'a popped message outlasts retention and is redelivered on time (ordered: %s)',
  async (order) => {
    const { pop, wait, isDeleted, operator } = await popped(order)
    expect([await pop(), await isDeleted()]).toEqual([[], false])
    await wait(INVISIBLE_MS)
    expect(await pop()).toEqual(['unacknowledged'])
    operator.deleteExpired()
    await wait(15_000)
    // An ordered message is in flight in its own queue again; any other has moved to the retry topic.
    expect(await isDeleted()).toBe(!order)
  },
)

test('disk pressure neither deletes a popped message nor redelivers it early', async () => {
  const { cluster, pop, wait, isDeleted } = await popped()
  for (const { disk } of cluster.machines) disk.faults.capacityBytes = disk.usedBytes / 0.8
  await wait(15_000)
  expect([await isDeleted(), await pop()]).toEqual([false, []])
  await wait(INVISIBLE_MS)
  expect([await isDeleted(), await pop()]).toEqual([true, ['unacknowledged']])
})
