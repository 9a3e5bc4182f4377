// Looks up a message by key, by ID and by queue offset, like `raftmq message`.
// npm start; node examples/find.mjs [namesrv]
import process from 'node:process'
import { AdminConnection, Messages, Producer } from '@raftmq/client'

const namesrv = process.argv[2] ?? '127.0.0.1:9876'
const topic = 'ExampleLetters'

const producer = new Producer({ namesrv, group: 'example-writers' })
await producer.start()
const key = `to-${Date.now()}`
const { messageId, queue, queueOffset } = await producer.send({ topic, body: 'dear reader', keys: [key, 'letters'] })
await producer.close()

const admin = new AdminConnection({ namesrv })
const messages = new Messages(admin)
let byKey = []
// Keys are indexed asynchronously.
while (byKey.length === 0) byKey = await messages.byKey({ topic, key })
console.log(`by key: ${byKey[0].body.toString()}`)
console.log(`by id: ${(await messages.byId(messageId, topic)).body.toString()}`)
console.log(`by offset: ${(await messages.byOffset(queue, queueOffset)).body.toString()}`)
admin.close()
