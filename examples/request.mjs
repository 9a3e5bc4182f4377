// Request-reply messaging.
// npm start; node examples/request.mjs [namesrv]
import process from 'node:process'
import { Producer, PushConsumer } from '@raftmq/client'

const namesrv = process.argv[2] ?? '127.0.0.1:9876'
const topic = 'ExampleQuestions'

const replier = new Producer({ namesrv, group: 'example-repliers' })
await replier.start()
const consumer = new PushConsumer({ namesrv, group: 'example-responders', from: 'first' }).subscribe(topic)
await consumer.run(async (request) => {
  const reply = { body: request.body.toString().toUpperCase() }
  // The requester may have timed out. Catch the error, or the request would be redelivered pointlessly.
  await replier.reply(request, reply).catch((error) => console.warn(error.message))
})

const requester = new Producer({ namesrv, group: 'example-requesters' })
await requester.start()
const { body } = await requester.request({ topic, body: 'how are you' }, { timeoutMs: 30_000 })
console.log(`reply: ${body.toString()}`)

await requester.close()
await consumer.close()
await replier.close()
