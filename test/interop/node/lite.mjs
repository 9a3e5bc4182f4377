// The program of java/LiteClient.java, beside an installed rocketmq-client-nodejs. Prints its lines as one JSON array.
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const { ConsumeResult, LitePushConsumerBuilder, Producer } = createRequire(join(process.cwd(), 'index.js'))(
  'rocketmq-client-nodejs',
)
const [endpoints, topic, count] = process.argv.slice(2)
const quiet = { debug() {}, info() {}, warn() {}, error: (...args) => console.error(...args) }
const common = { endpoints, namespace: '', logger: quiet }
const lines = new Map()

function start(name, group) {
  const consume = async ({ liteTopic, body, deliveryAttempt }) => {
    const event = `${name} ${liteTopic} ${body}`
    if (event.endsWith(' a 1') && deliveryAttempt === 1) return ConsumeResult.FAILURE
    if (!lines.has(event)) lines.set(event, `${event} ${deliveryAttempt}`)
    return ConsumeResult.SUCCESS
  }
  return new LitePushConsumerBuilder()
    .setClientConfiguration(common)
    .setConsumerGroup(`${topic}-${group}`)
    .bindTopic(topic)
    .setMessageListener({ consume })
    .build()
}

const producer = new Producer({ ...common, topic })
await producer.startup()
const [shared, first, second] = await Promise.all([
  start('shared', 'shared'),
  start('first', 'exclusive'),
  start('second', 'exclusive'),
  start('all', 'all'),
])
// The SDK sends its empty set at the start without waiting, and that must not overtake the subscriptions.
await sleep(2_000)
await shared.subscribeLite('a')
await shared.subscribeLite('b')
await first.subscribeLite('x')
await second.subscribeLite('x')
for (let step = 0; step < Number(count); step++) {
  for (const liteTopic of ['a', 'b', 'c', 'x']) {
    await producer.send({ topic, liteTopic, body: Buffer.from(String(step)) })
  }
}
for (let waitedMs = 0; lines.size < 7 * Number(count) && waitedMs < 100_000; waitedMs += 50) await sleep(50)
// The acknowledgements follow the listener.
await sleep(1_000)
console.log(JSON.stringify([...lines.values()]))
process.exit(0)
