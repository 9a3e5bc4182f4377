import assert from 'node:assert/strict'
import { runRaftmq } from '../../../testkit/raftmq-up.ts'
import { type Scenario, until } from '../support/scenario.ts'

const SOURCE = `(message) => {
  if (message.tag === 'loop') for (;;);
  return message.body.startsWith('keep') && Number(message.properties.amount) > 100
}`

export const scriptFilters: readonly Scenario[] = [
  {
    name: 'a script filter applies to a stock consumer, and a message on which it fails is delivered',
    skip: ({ name }) => (name === 'raftmq' ? undefined : 'script filters are a RaftMQ extension'),
    async run(context) {
      const topic = context.name('script')
      const group = context.name('c-script')
      await runRaftmq(['group', 'create', group, '-n', context.target.namesrv])
      await runRaftmq(['group', 'filter', 'set', group, SOURCE, '-n', context.target.namesrv])
      const driver = await context.driver({ release: 'client-5.5' })
      await driver.call('producer', { id: 'p', group: context.name('p-script') })
      // The Java client compresses bodies above 4 KiB.
      const padding = '.'.repeat(5_000)
      const messages = [
        { body: 'keep-small', 'prop.amount': 50 },
        { body: 'drop-large', 'prop.amount': 500 },
        { body: `drop-compressed${padding}`, 'prop.amount': 500 },
        { body: 'keep-large', 'prop.amount': 500 },
        { body: `keep-compressed${padding}`, 'prop.amount': 500 },
        { body: 'endless', tags: 'loop' },
      ]
      for (const message of messages) {
        await driver.send('p', { topic, keys: message.body.replace(padding, ''), ...message })
      }
      await driver.call('push', { id: 'c', group, topic })
      const keys = (): string[] => [...new Set(driver.received('c').map((message) => message.keys ?? ''))]
      await until('three messages', () => keys().length >= 3, keys)
      assert.deepEqual(keys().sort(), ['endless', 'keep-compressed', 'keep-large'])
    },
  },
]
