// node sdk-client.mjs ENDPOINT TOPIC: sends and receives a message, waits for the parent, then does so again.
// It runs in its own process because the SDK keeps reconnecting after a shutdown.
import { once } from 'node:events'
import { Producer, SimpleConsumer } from 'rocketmq-client-nodejs'

const [endpoints, topic] = process.argv.slice(2)
const logger = { debug() {}, info() {}, warn() {}, error() {} }
// The longer timeout is only for slow machines.
const common = { endpoints, namespace: '', logger, requestTimeout: 30_000 }
const producer = new Producer({ ...common, topic })
const subscriptions = new Map([[topic, '*']])
const consumer = new SimpleConsumer({ ...common, consumerGroup: 'sdk', subscriptions, awaitDuration: 1_000 })
await Promise.all([producer.startup(), consumer.startup()])

async function roundTrip(body) {
  await producer.send({ topic, body: Buffer.from(body) })
  for (;;) {
    const [message] = await consumer.receive(1, 600_000)
    if (message !== undefined) return message
  }
}

const before = await roundTrip('before')
process.send(before.body.toString())
await once(process, 'message')
const after = await roundTrip('after')
for (const message of [before, after]) await consumer.ack(message)
process.send(after.body.toString())
