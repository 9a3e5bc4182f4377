// Runs beside an installed rocketmq-client-nodejs: node grpc.mjs ENDPOINT TOPIC GROUP COUNT; prints one JSON line.
import { createRequire } from 'node:module'
import { join } from 'node:path'

const { ConsumeResult, Producer, PushConsumer, SimpleConsumer } = createRequire(join(process.cwd(), 'index.js'))(
  'rocketmq-client-nodejs',
)
const [endpoints, topic, group, count] = process.argv.slice(2)
const quiet = { debug() {}, info() {}, warn() {}, error: (...args) => console.error(...args) }
const common = { endpoints, namespace: '', logger: quiet }

const producer = new Producer({ ...common, topic })
await producer.startup()
const sent = []
for (let at = 0; at < Number(count); at++) {
  const message = { topic, tag: at % 2 === 0 ? 'even' : 'odd', keys: [`key-${at}`], body: Buffer.from(`node-${at}`) }
  sent.push((await producer.send(message)).messageId)
}

const pushed = []
let redelivered = 0
await new Promise((resolve, reject) => {
  const consumer = new PushConsumer({
    ...common,
    consumerGroup: group,
    subscriptions: new Map([[topic, '*']]),
    messageListener: {
      async consume(message) {
        const body = message.body.toString()
        if (body === 'node-3' && message.deliveryAttempt === 1) return ConsumeResult.FAILURE
        if (message.deliveryAttempt > 1) redelivered++
        pushed.push({ body, tag: message.tag, key: message.keys[0] })
        if (new Set(pushed.map((one) => one.body)).size === Number(count)) {
          setImmediate(() => consumer.shutdown().then(resolve, reject))
        }
        return ConsumeResult.SUCCESS
      },
    },
  })
  consumer.startup().catch(reject)
})

const simple = new SimpleConsumer({
  ...common,
  consumerGroup: `${group}-simple`,
  subscriptions: new Map([[topic, 'odd']]),
  awaitDuration: 5_000,
})
await simple.startup()
const taken = new Set()
while (taken.size < Math.floor(Number(count) / 2)) {
  for (const message of await simple.receive(16, 20_000)) {
    taken.add(message.body.toString())
    await simple.ack(message)
  }
}
await simple.shutdown()
await producer.shutdown()
console.log(JSON.stringify({ sent, pushed, redelivered, simple: [...taken] }))
process.exit(0)
