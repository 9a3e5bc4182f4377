// Runs the RaftMQ client and prints one line per observation. Arguments: name server, a single-queue topic, a group
// prefix.
import { setTimeout as pause } from 'node:timers/promises'
import { Producer, PushConsumer, sql, tag, TransactionProducer } from '@raftmq/client'

const [namesrv, topic, prefix] = process.argv.slice(2)
const WITHIN_MS = 60_000

const describeResult = ({ status, queueOffset, messageId, offsetMessageId, recallHandle }) =>
  `${status} @${queueOffset} ids=${messageId.length}/${offsetMessageId.length} recall=${recallHandle !== undefined}`

const sorted = (texts) => [...texts].toSorted((a, b) => (a < b ? -1 : 1))

const seen = (message) => {
  const { body, tag: tags, keys, reconsumeTimes, queueOffset, properties, flag } = message
  const names = sorted(properties.keys()).join(',')
  return `${body} tag=${tags} keys=${keys} flag=${flag} times=${reconsumeTimes} @${queueOffset} ${names}`
}

const consumerOf = (name) => new PushConsumer({ namesrv, group: `${prefix}-${name}`, from: 'first' })

async function until(holds) {
  const endMs = Date.now() + WITHIN_MS
  while (!holds() && Date.now() < endMs) await pause(100)
}

/** Consumes `count` messages and returns one line for each. */
async function consumed(name, filter, count) {
  const lines = []
  const consumer = consumerOf(name).subscribe(topic, filter)
  await consumer.run((message) => void lines.push(seen(message)))
  await until(() => lines.length >= count)
  await pause(500)
  await consumer.close()
  return sorted(lines).map((line) => `${name}: ${line}`)
}

const producer = new Producer({ namesrv, group: `${prefix}-producers` })
await producer.start()
for (const at of [0, 1, 2]) {
  const message = { topic, body: `plain-${at}`, tag: at === 1 ? 'B' : 'A', keys: [`k-${at}`, 'all'], flag: at }
  console.log(`send ${at}: ${describeResult(await producer.send(message))}`)
}
console.log(`property: ${describeResult(await producer.send({ topic, body: 'p', properties: { colour: 'green' } }))}`)

// The queueOffsets are compared, so wait for each delayed message to arrive before sending the next.
const arrived = new Set()
const watcher = consumerOf('watcher').subscribe(topic, tag('late'))
await watcher.run(({ body }) => void arrived.add(String(body)))
const delays = { delayLevel: () => 1, delayMs: () => 2_000, deliverAt: () => new Date(Date.now() + 3_000) }
for (const [kind, when] of Object.entries(delays)) {
  const { status, recallHandle } = await producer.send({ topic, body: kind, tag: 'late', [kind]: when() })
  console.log(`${kind}: ${status} recall=${recallHandle !== undefined}`)
  await until(() => arrived.has(kind))
}
await watcher.close()

const illegal = await producer.send({ topic: 'a b', body: 'x' }).catch((error) => error)
console.log(`illegal topic: ${illegal.code}`)
await producer.close()

const transactions = new TransactionProducer({ namesrv, group: `${prefix}-transactions`, check: () => 'commit' })
await transactions.start()
for (const state of ['commit', 'rollback']) {
  const result = await transactions.send({ topic, body: state, tag: 'paid' }, () => state)
  console.log(`transaction ${state}: ${result.status}`)
}
await transactions.close()

const came = await Promise.all([
  consumed('tagged', tag('A'), 2),
  consumed('two-tags', tag('A', 'B'), 3),
  consumed('late', tag('late'), 3),
  consumed('paid', tag('paid'), 1),
  consumed('sql', sql("colour = 'green'"), 1),
])
for (const line of came.flat()) console.log(line)
process.exit(0)
