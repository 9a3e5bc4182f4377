// Manual commit: ordered messages are committed or rolled back together, like the rows of a database transaction.
// npm start; node examples/commit.mjs [namesrv]
import process from 'node:process'
import { Producer, PushConsumer } from '@raftmq/client'

const namesrv = process.argv[2] ?? '127.0.0.1:9876'
const topic = 'ExampleEntries'

const producer = new Producer({ namesrv, group: 'example-clerks' })
await producer.start()
for (const body of ['+5', '+7', 'save', '-2', 'save']) await producer.send({ topic, body, shardingKey: 'cash' })

let saved = 0
let sum = 0
let isDiskFull = true
let finish
const finished = new Promise((resolve) => {
  finish = resolve
})
const options = { namesrv, group: 'example-ledger', from: 'first', ordered: true, autoCommit: false }
const consumer = new PushConsumer({ ...options, retryPauseMs: 10 }).subscribe(topic)
await consumer.run((message, context) => {
  const entry = message.body.toString()
  if (entry !== 'save') sum += Number(entry)
  else if (isDiskFull) {
    console.log(`not saved: ${sum}`)
    isDiskFull = false
    sum = saved
    // Redelivers every message since the last commit, in order.
    context.rollback()
  } else {
    console.log(`saved: ${sum}`)
    saved = sum
    context.commit()
    if (sum === 10) finish()
  }
})
await finished
await consumer.close()
await producer.close()
