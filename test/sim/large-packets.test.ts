/** The path between a client and the leader drops large packets, so a connection stalls at its first one. */
import { describe, expect, test, vi } from 'vitest'
import { CLIENT_HOST } from '../../sim/node/machine.ts'
import { present } from '../../src/lib/assert.ts'
import { consumerGroup, KINDS, TOPIC } from './consumer-group.ts'

const MTU = 1_450
const large = (n: number): string => String(n).padEnd(3_000, '.')

async function group() {
  const harness = await consumerGroup(3)
  const { network } = harness.cluster
  const leader = present(harness.cluster.leader, 'a leader')
  const transmit = network.transmit.bind(network)
  /** By flow: what waits behind a dropped packet. */
  const stalled = new Map<string, Parameters<typeof transmit>[]>()
  const path = { drops: [] as readonly ('requests' | 'responses')[] }
  vi.spyOn(network, 'transmit').mockImplementation((socket, expectArrived, bytes = 0) => {
    const { from, to } = socket.link
    const isRequest = from === CLIENT_HOST && to === leader.host
    const isResponse = from === leader.host && to === CLIENT_HOST
    const isDropped =
      bytes > MTU && (isRequest || isResponse) && path.drops.includes(isRequest ? 'requests' : 'responses')
    if (isDropped && !stalled.has(socket.flow)) stalled.set(socket.flow, [])
    const waiting = stalled.get(socket.flow)
    if (waiting === undefined) transmit(socket, expectArrived, bytes)
    else waiting.push([socket, expectArrived, bytes])
  })
  function retransmit(): void {
    for (const chunk of [...stalled.values()].flat()) transmit(...chunk)
    stalled.clear()
  }
  /** Only the leader can serve the client afterwards. */
  function cutFollowers(): void {
    for (const { host } of harness.cluster.machines) {
      if (host !== leader.host) network.partitions.isolate(host, [CLIENT_HOST])
    }
  }
  async function timed(work: () => Promise<unknown>): Promise<number> {
    const startMs = harness.cluster.scheduler.nowMs
    await work()
    return harness.cluster.scheduler.nowMs - startMs
  }
  const sendLarge = (n: number) => harness.run(harness.producer.send({ topic: TOPIC, body: large(n) }))
  return { ...harness, path, retransmit, cutFollowers, timed, sendLarge }
}

test.each([true, false])(
  'sends go through a follower, and return (retransmitted later: %s)',
  async (isRetransmitted) => {
    const { path, retransmit, cutFollowers, timed, sendLarge, wait, join, bodies } = await group()
    await sendLarge(0)
    path.drops = ['requests', 'responses']
    expect(await sendLarge(1)).toMatchObject({ status: 'SEND_OK', mayBeDuplicate: false })
    for (let n = 2; n < 30; n++) {
      expect(await timed(() => sendLarge(n))).toBeLessThan(100)
      await wait(1_000)
    }
    path.drops = []
    if (isRetransmitted) retransmit()
    await wait(7_000)
    cutFollowers()
    expect(await timed(() => sendLarge(30))).toBeLessThan(100)
    await join('pop')
    await wait(3_000)
    expect(bodies.toSorted()).toEqual(Array.from({ length: 31 }, (_, n) => large(n)).sort())
  },
)

describe.each(KINDS)('%s', (kind) => {
  test('consumes through a follower while only large responses are dropped, and returns', async () => {
    const { path, cutFollowers, sendLarge, wait, join, expectArrived } = await group()
    await join(kind)
    await wait(2_000)
    path.drops = ['responses']
    await sendLarge(0)
    // A message whose pop response was lost returns after its visibility timeout.
    await expectArrived([large(0)], kind.endsWith('pop') ? 75_000 : 40_000)
    for (let n = 1; n < 15; n++) {
      await sendLarge(n)
      await expectArrived([large(n)], 500)
      await wait(1_000)
    }
    path.drops = []
    // A pop that is waiting at the follower cannot be withdrawn.
    await wait(kind.endsWith('pop') ? 22_000 : 7_000)
    cutFollowers()
    await sendLarge(15)
    await expectArrived([large(15)], 500)
  })
})

test('an ordered pop whose response was held up ends before its messages become visible', async () => {
  const { path, retransmit, producer, run, wait, join, cluster } = await group()
  const abortedMs: number[] = []
  await join('ordered pop', {
    handle: ({ body }, context) =>
      body.length < MTU ||
      new Promise((resolve) =>
        context?.signal.addEventListener('abort', () => resolve(abortedMs.push(cluster.scheduler.nowMs))),
      ),
  })
  const { queue } = await run(producer.send({ topic: TOPIC, body: 'small' }))
  await wait(1_000)
  path.drops = ['responses']
  const poppedMs = cluster.scheduler.nowMs
  await run(producer.send({ topic: TOPIC, body: large(0), queue }))
  await wait(5_000)
  path.drops = []
  retransmit()
  await wait(60_000)
  expect((abortedMs[0] ?? Infinity) - poppedMs).toBeLessThan(60_000)
})

test('an acknowledgement whose response is stuck makes the consumer change nodes, and takes effect', async () => {
  const { path, sendLarge, send, wait, join, host, bodies } = await group()
  await join('pop', { handle: () => host.sleep(2_000) })
  const [small] = await send(['small'], 1)
  await wait(500)
  path.drops = ['responses']
  await sendLarge(0)
  await wait(9_000)
  await sendLarge(1)
  await wait(1_000)
  expect(bodies).toEqual([small, large(1)])
  await wait(70_000)
  expect(bodies).toEqual([small, large(1), large(0)])
})
