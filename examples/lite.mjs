// Lite topics: each order's events are handled in sequence, and a failing order does not delay the others.
// npm start; node examples/lite.mjs [namesrv]
import process from 'node:process'
import { Admin, AdminConnection, GroupSettings, LiteConsumer, Producer } from '@raftmq/client'

const namesrv = process.argv[2] ?? '127.0.0.1:9876'
const topic = 'ExampleOrderEvents'
const group = 'example-fulfilment'

// Once: raftmq topic create ExampleOrderEvents --type LITE; raftmq group create example-fulfilment --lite
// ExampleOrderEvents
const connection = new AdminConnection({ namesrv })
await new Admin(connection).createTopic({ topic, messageType: 'LITE' })
await new GroupSettings(connection).bind(group, { topic, mode: 'wildcard' })
connection.close()

const producer = new Producer({ namesrv, group: 'example-shop' })
await producer.start()
for (const body of ['placed', 'paid', 'shipped']) {
  await Promise.all(['order-1', 'order-2'].map((liteTopic) => producer.send({ topic, liteTopic, body })))
}
await producer.close()

let handled = 0
let finish
const finished = new Promise((resolve) => {
  finish = resolve
})
const consumer = new LiteConsumer({ namesrv, group, topic, pollMs: 500 })
await consumer.run(({ liteTopic, body }, { deliveries }) => {
  if (liteTopic === 'order-1' && body.toString() === 'paid' && deliveries === 0) throw new Error('the bank is busy')
  console.log(`${liteTopic}: ${body.toString()}`)
  if (++handled === 6) finish()
})
await finished
await consumer.close()
