// Graceful shutdown: a closing consumer finishes its running handlers, and its successor receives the rest.
// npm start; node examples/shutdown.mjs [namesrv]
import process from 'node:process'
import { setTimeout as sleep } from 'node:timers/promises'
import { Producer, PushConsumer } from '@raftmq/client'

const namesrv = process.argv[2] ?? '127.0.0.1:9876'
const topic = 'ExampleBoxes'
const sent = 20

const producer = new Producer({ namesrv, group: 'example-belt' })
await producer.start()
await producer.sendBatch(Array.from({ length: sent }, (_, at) => ({ topic, body: `box ${at}` })))
await producer.close()

// Pulling from a queue pauses while either buffer limit is reached.
const options = { namesrv, group: 'example-packers', from: 'first', maxMessagesPerQueue: 8, maxBytesPerQueue: 65_536 }
const consumer = new PushConsumer({ ...options, concurrency: 2, closeTimeoutMs: 5_000 }).subscribe(topic)
const packed = new Set()
let started = 0
let stop
const stopped = new Promise((resolve) => {
  stop = resolve
})
await consumer.run(async (message) => {
  started += 1
  if (started === 5) stop()
  await sleep(50)
  packed.add(message.body.toString())
})
await stopped
// In an application: process.once('SIGTERM', () => consumer.close())
await consumer.close()
console.log(`closed: ${started - packed.size} handlers interrupted`)

const next = new PushConsumer(options).subscribe(topic)
await new Promise((resolve) => {
  void next.run((message) => {
    packed.add(message.body.toString())
    if (packed.size === sent) resolve()
  })
})
await next.close()
console.log(`packed: ${packed.size} of ${sent}`)
