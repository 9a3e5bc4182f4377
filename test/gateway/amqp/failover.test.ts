import { expect, test } from 'vitest'
import { composite } from '../../../src/gateway/amqp/codec.ts'
import { present } from '../../../src/lib/assert.ts'
import { opened } from '../../support/open.ts'
import { amqpCluster, Client, portOf } from './harness.ts'
import { body, RawClient } from './raw-client.ts'

test('a leader kill keeps transactions whole, and frees the messages of its clients', async () => {
  const cluster = opened(await amqpCluster({ flush: 'sync' }))
  const leader = present(cluster.leader(), 'the group has a leader')
  const at = cluster.nodes.indexOf(leader)
  const follower = (at + 1) % 3
  const all = Array.from({ length: 12 }, (_, n) => `m${n}`)
  const doomed = new Client(cluster, at)
  await doomed.send('in', ...all)
  await (await doomed.receiver('in')).take(2)

  const mover = new RawClient(portOf(cluster, follower))
  const coordinator = await mover.attach(false, composite('coordinator'))
  const targets = [
    await mover.attach(false, composite('target', 'left')),
    await mover.attach(false, composite('target', 'right')),
  ]
  await mover.attach(true, composite('source', 'in'))
  for (let commits = 0, round = 0; commits < all.length; round++) {
    const transaction = await mover.declare(coordinator)
    const text = String(await mover.acceptNext(transaction))
    for (const target of targets) await mover.transfer(target, body(text), transaction)
    const commit = mover.commit(coordinator, transaction)
    if (round === 3) setTimeout(() => cluster.kill(leader), 1)
    if ((await commit) === 'accepted') commits++
  }

  const client = new Client(cluster, follower)
  for (const queue of ['left', 'right']) {
    expect((await (await client.receiver(queue)).drain()).map(String).sort()).toEqual(all.toSorted())
  }
  expect(await (await client.receiver('in')).drain()).toEqual([])
})
