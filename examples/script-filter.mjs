// Filters on the broker with a JavaScript function, which applies to every consumer of the group.
// npm start -- --script-filters; node examples/script-filter.mjs [namesrv]
import process from 'node:process'
import { AdminConnection, Producer, PushConsumer, ScriptFilters } from '@raftmq/client'

const namesrv = process.argv[2] ?? '127.0.0.1:9876'
const topic = 'ExampleBaskets'
const group = 'example-large-baskets'

const connection = new AdminConnection({ namesrv })
// The function is sent as text, so it cannot use variables of this file.
await new ScriptFilters(connection).set(group, (message) => {
  const { prices } = JSON.parse(message.body)
  return prices.reduce((sum, price) => sum + price, 0) > 100
})
connection.close()

const producer = new Producer({ namesrv, group: 'example-baskets' })
await producer.start()
await producer.send({ topic, body: JSON.stringify({ prices: [5, 20] }) })
await producer.send({ topic, body: JSON.stringify({ prices: [60, 70] }) })
await producer.close()

const consumer = new PushConsumer({ namesrv, group, from: 'first' }).subscribe(topic)
await new Promise((resolve) => {
  void consumer.run((message) => {
    console.log(`large basket: ${message.body.toString()}`)
    resolve()
  })
})
await consumer.close()
