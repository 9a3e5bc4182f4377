// Pauses consumption while a dependency is down, so that messages do not exhaust their retries.
// npm start; node examples/pause.mjs [namesrv]
import process from 'node:process'
import { Producer, PushConsumer } from '@raftmq/client'

const namesrv = process.argv[2] ?? '127.0.0.1:9876'
const topic = 'ExampleStock'

const producer = new Producer({ namesrv, group: 'example-shelves' })
await producer.start()
for (const body of ['1', '2', '3']) await producer.send({ topic, body })

// Simulates a database outage.
let isAvailable = false
let saved = 0
let finish
const finished = new Promise((resolve) => {
  finish = resolve
})
const consumer = new PushConsumer({ namesrv, group: 'example-stock', from: 'first' }).subscribe(topic)
await consumer.run((message, context) => {
  if (!isAvailable) {
    console.log('no database: paused')
    consumer.pause()
    setTimeout(() => {
      isAvailable = true
      consumer.resume()
    }, 100)
    // Retry this message after one second.
    context.delayLevel = 1
    throw new Error('no database')
  }
  console.log(`saved: ${message.body.toString()}`)
  if (++saved === 3) finish()
})
await finished
await consumer.close()
await producer.close()
