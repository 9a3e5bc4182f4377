// Priority messages: POP consumers receive the urgent part of a backlog first.
// npm start; node examples/priority.mjs [namesrv]
import process from 'node:process'
import { Admin, AdminConnection, PopConsumer, Producer } from '@raftmq/client'

const namesrv = process.argv[2] ?? '127.0.0.1:9876'
const topic = 'ExampleTickets'

// Three queues give the priorities 0 (lowest) to 2.
const connection = new AdminConnection({ namesrv })
await new Admin(connection).createTopic({ topic, queues: 3, messageType: 'PRIORITY' })
connection.close()

const producer = new Producer({ namesrv, group: 'example-tickets' })
await producer.start()
await producer.send({ topic, body: 'typo', priority: 0 })
await producer.send({ topic, body: 'outage', priority: 2 })
await producer.send({ topic, body: 'slow page', priority: 1 })
await producer.close()

let handled = 0
let finish
const finished = new Promise((resolve) => {
  finish = resolve
})
const consumer = new PopConsumer({ namesrv, group: 'example-support', from: 'first', concurrency: 1, pollMs: 500 })
await consumer.subscribe(topic).run((message) => {
  console.log(`priority ${message.priority}: ${message.body.toString()}`)
  if (++handled === 3) finish()
})
await finished
await consumer.close()
