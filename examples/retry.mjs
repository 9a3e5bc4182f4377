// A failing message is retried, moved to the dead-letter topic, and resent once the problem is fixed.
// npm start; node examples/retry.mjs [namesrv]
import process from 'node:process'
import { AdminConnection, DeadLetters, Producer, PushConsumer } from '@raftmq/client'

const namesrv = process.argv[2] ?? '127.0.0.1:9876'
const topic = 'ExampleInvoices'
const group = 'example-printers'

const producer = new Producer({ namesrv, group: 'example-invoices' })
await producer.start()
await producer.send({ topic, body: 'invoice 7' })

let hasPaper = false
const consumer = new PushConsumer({ namesrv, group, from: 'first', maxReconsumeTimes: 1 }).subscribe(topic)
let finish
const printed = new Promise((resolve) => {
  finish = resolve
})
await consumer.run((message, context) => {
  if (hasPaper) return finish(message.body.toString())
  console.log(`no paper, after ${context.deliveries} deliveries`)
  // Delay level 1 is one second. By default, delays start at ten seconds and grow.
  context.delayLevel = 1
  throw new Error('no paper')
})

const admin = new AdminConnection({ namesrv })
const deadLetters = new DeadLetters(admin, group)
const waiting = async () => {
  for await (const letter of deadLetters.list()) if (!letter.isResent) return letter
  return undefined
}
let letter
while (letter === undefined) letter = await waiting()
console.log(`dead letter from ${letter.topic}: ${letter.message.body.toString()}`)

hasPaper = true
await deadLetters.resend((message) => producer.send(message))
console.log(`printed: ${await printed}`)
admin.close()
await consumer.close()
await producer.close()
