// A transactional message is delivered only if the local transaction commits.
// npm start; node examples/transaction.mjs [namesrv]
import process from 'node:process'
import { PushConsumer, TransactionProducer } from '@raftmq/client'

const namesrv = process.argv[2] ?? '127.0.0.1:9876'
const topic = 'ExamplePayments'
// Simulates a database of paid orders.
const paid = new Set()

const producer = new TransactionProducer({
  namesrv,
  group: 'example-payments',
  // Resolves undecided transactions. It may run in any producer of the group, so it must read shared state.
  check: (message) => (paid.has(message.body.toString()) ? 'commit' : 'rollback'),
})
await producer.start()
await producer.send({ topic, body: 'order-1' }, () => {
  paid.add('order-1')
  return 'commit'
})
await producer.send({ topic, body: 'order-2' }, () => 'rollback')

const consumer = new PushConsumer({ namesrv, group: 'example-shipping', from: 'first' }).subscribe(topic)
let finish
const finished = new Promise((resolve) => {
  finish = resolve
})
await consumer.run((message) => {
  console.log(`paid: ${message.body.toString()}`)
  finish()
})
await finished
await consumer.close()
await producer.close()
