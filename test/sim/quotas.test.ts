/** Quotas across the nodes of a group. */
import { expect, test } from 'vitest'
import type { Machine } from '../../sim/node/machine.ts'
import { Producer } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode, ResponseCode } from '../../src/remoting/codes.ts'
import { pullHeader } from '../gateway/remoting/bindings/request-headers.ts'
import { bodiesOf, idleGroup } from './scripted-requests.ts'

const upTo = (count: number): string[] => Array.from({ length: count }, (_, at) => String(at))

test('what a group reads from one node counts on the others', async () => {
  const { cluster, host, run, wait, send, sendRequest } = await idleGroup({ nodes: 3 })
  await run(host.admin.setQuota({ type: 'group', name: 'readers', bytesPerSecond: 1 }))
  await send('read', 'a'.repeat(2_000))
  await wait(1_000)
  const header = pullHeader('read', { consumerGroup: 'readers', sysFlag: 4 })
  const pull = (from?: Machine) => sendRequest(RequestCode.PULL_MESSAGE, header, undefined, from)
  const [first, second, third] = cluster.machines
  expect(bodiesOf(await pull(first))).toHaveLength(1)
  // Each of these waits for a second, which gives the report time to reach the node that has not served the group.
  for (const machine of [first, first, second, third]) expect((await pull(machine)).code).toBe(ResponseCode.SYSTEM_BUSY)
})

test('sends that wait for a quota survive a leader kill, and the next leader enforces it', async () => {
  const { cluster, host, run, started } = await idleGroup({ nodes: 3 })
  await run(host.admin.createTopic({ topic: 'orders', queues: 1 }))
  await run(host.admin.setQuota({ type: 'topic', name: 'orders', messagesPerSecond: 4 }))
  const producer = await started(new Producer({ ...host.options(), sendTimeoutMs: 60_000 }))
  const send = (body: string) => producer.send({ topic: 'orders', body })
  for (const body of upTo(4)) await run(send(body))
  const waiting = Promise.all(upTo(3).map(send))
  await run(host.sleep(50))
  cluster.kill(present(cluster.leader, 'a leader'))
  expect((await run(waiting)).map(({ queueOffset }) => queueOffset)).toEqual([4, 5, 6])
  const startMs = host.nowMs
  for (const body of upTo(7)) await run(send(body))
  expect(host.nowMs - startMs).toBeGreaterThan(700)
})
