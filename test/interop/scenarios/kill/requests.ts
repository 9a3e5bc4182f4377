/** Request-reply across a leader kill. */
import assert from 'node:assert/strict'
import type { Driver } from '../../support/driver.ts'
import { startFollowerRoute } from '../../support/follower-route.ts'
import { leaderAddress } from '../../support/raftmq.ts'
import { type Context, pause, type Scenario } from '../../support/scenario.ts'
import { createTopic } from '../../support/topics.ts'
import { retry, release, type Row } from './row.ts'

const REPLY_WITHIN_MS = 15_000

/** Starts a consumer that replies to every request on the topic. */
async function startReplier(context: Context, driver: Driver, topic: string): Promise<void> {
  await createTopic(context, topic)
  await driver.call('producer', { id: 'replies', group: `replies-${topic}`, instance: 'replies' })
  await driver.call('push', { id: 'asked', group: `asked-${topic}`, topic, replyBy: 'replies' })
}

async function request(driver: Driver, topic: string, body: string): Promise<void> {
  const request = { id: 'p', topic, withinMs: REPLY_WITHIN_MS, body }
  const reply = await retry(() => driver.call<{ body: string }>('request', request))
  assert.equal(reply.body, `${body}!`)
}

export const requests: readonly Row[] = [
  {
    name: 'requests and replies',
    async begin({ context, one, two }) {
      const topic = context.name('kill-request')
      await startReplier(context, two, topic)
      await request(one, topic, 'before')
      return () => request(one, topic, 'after')
    },
  },
]

export const requestsOverTwoNodes: readonly Scenario[] = [
  {
    name: 'request-reply works across different nodes, before and after a leader kill',
    skip: ({ name, nodes }) => (name === 'stock' || nodes < 3 ? 'there is no other node' : undefined),
    timeoutMs: 180_000,
    async run(context) {
      const topic = context.name('two-nodes')
      const { namesrv } = context.target
      const elsewhere = await startFollowerRoute(namesrv)
      try {
        const [requester, replier] = await Promise.all([context.driver({ release }), context.driver({ release })])
        await startReplier(context, replier, topic)
        const [requesterRoute, replierRoute] = await Promise.all(
          [elsewhere.namesrv, namesrv].map((of) => leaderAddress(of)),
        )
        assert.notEqual(requesterRoute, replierRoute, 'the requester is routed to a follower')
        await requester.call('producer', { id: 'p', group: context.name('p-two-nodes'), namesrv: elsewhere.namesrv })
        for (const body of ['one', 'two', 'three']) await request(requester, topic, body)
        await context.target.killLeader()
        await pause(2_000)
        for (const body of ['four', 'five', 'six']) await request(requester, topic, body)
      } finally {
        await elsewhere.close()
      }
    },
  },
]
