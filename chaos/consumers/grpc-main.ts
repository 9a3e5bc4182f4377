/**
 * Consumers of the stock gRPC SDK for Node.js, with the commands and output of `java/LiveConsumers.java`.
 * They have their own process because the SDK keeps reconnecting after a shutdown.
 */
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { SimpleConsumer } from 'rocketmq-client-nodejs'

const RETRY_MS = 200
const INVISIBLE_MS = 10_000
const LONG_POLL_MS = 5_000
/** A receive waits on one broker group, so several are needed to keep up with two groups. */
const RECEIVERS = 4
/** The SDK waits forever for its settings if the connection breaks during its start. */
const START_WITHIN_MS = 15_000
const ACK_GRACE_MS = 1_000

const logger = { debug() {}, info() {}, warn() {}, error() {} }
const stops = new Map<string, AbortController>()

async function receive(group: string, consumer: SimpleConsumer, stopped: AbortSignal): Promise<void> {
  while (!stopped.aborted) {
    const messages = await consumer.receive(32, INVISIBLE_MS).catch((error: unknown) => {
      console.error(`${group}: ${String(error)}`)
      return sleep(RETRY_MS, [])
    })
    for (const { body } of messages) console.log(`delivered ${group} - - - ${body.toString('latin1')}`)
    await Promise.allSettled(messages.map((message) => consumer.ack(message)))
  }
}

/** The SDK fails to start without a route, and the application then has to create another client. */
async function consume(group: string, topic: string, endpoints: string, stopped: AbortSignal): Promise<void> {
  const options = { endpoints, namespace: '', consumerGroup: group, awaitDuration: LONG_POLL_MS, logger }
  const graceEnded = new Promise((resolve) => stopped.addEventListener('abort', () => resolve(sleep(ACK_GRACE_MS))))
  while (!stopped.aborted) {
    const consumer = new SimpleConsumer({ ...options, subscriptions: new Map([[topic, '*']]) })
    const failure = await Promise.race([consumer.startup().catch(String), sleep(START_WITHIN_MS, 'timed out')])
    if (typeof failure === 'string') console.error(`${group} failed to start: ${failure}`)
    else {
      console.log(`started ${group}`)
      const receivers = Array.from({ length: RECEIVERS }, () => receive(group, consumer, stopped))
      await Promise.race([Promise.all(receivers), graceEnded])
    }
    consumer.shutdown().catch(() => undefined)
    await sleep(RETRY_MS)
  }
  console.log(`stopped ${group}`)
}

// The SDK does not handle every failure of its background requests.
process.on('unhandledRejection', (error) => console.error(error))
for await (const line of createInterface({ input: process.stdin })) {
  const [command, group = '', topic = '', address = ''] = line.split(' ')
  if (command === 'stop') stops.get(group)?.abort()
  else {
    const stop = new AbortController()
    stops.set(group, stop)
    void consume(group, topic, address, stop.signal)
  }
}
process.exit(0)
