import assert from 'node:assert/strict'
import { PATIENCE_MS, type Scenario } from '../support/scenario.ts'
import { createTopic } from '../support/topics.ts'

const release = 'client-5.5'

export const requests: readonly Scenario[] = [
  {
    name: 'request-reply between two stock clients',
    async run(context) {
      const topic = context.name('request')
      await createTopic(context, topic)
      const requester = await context.driver({ release })
      const replier = await context.driver({ release })
      await replier.call('producer', { id: 'r', group: context.name('p-replies') })
      await replier.call('push', { id: 'c', group: context.name('c-replies'), topic, replyBy: 'r' })
      await requester.call('producer', { id: 'p', group: context.name('p-asks') })
      const request = { id: 'p', topic, withinMs: PATIENCE_MS }
      const first = await requester.call<{ body: string }>('request', { ...request, body: 'how' })
      assert.equal(first.body, 'how!')
      const bodies = Array.from({ length: 20 }, (_, at) => `q${at}`)
      const replies = await Promise.all(
        bodies.map((body) => requester.call<{ body: string }>('request', { ...request, body })),
      )
      assert.deepEqual(
        replies.map(({ body }) => body),
        bodies.map((body) => `${body}!`),
      )
    },
  },
]
