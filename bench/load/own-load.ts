/**
 * Load generator for the RaftMQ client, with the protocol of `workload.ts`. Arguments: NAMESRV TOPIC WORKLOAD…, each
 * workload as JSON. The topic `NAME*N` stands for `NAME-0` to `NAME-(N-1)`, used round-robin.
 */
import { Producer } from '../../src/client/index.ts'
import { environmentCredentials } from '../../src/process/environment-credentials.ts'
import { sleep, systemClock as clock } from '../../src/lib/clock.ts'
import { SendLoad } from '../../src/tools/load/send-load.ts'
import { parseJson } from '../../testkit/json.ts'
import { topicNames } from './topic-names.ts'
import type { Workload } from './workload.ts'

/** Producers that are started concurrently. */
const START_CONCURRENCY = 50

const [namesrv = '', topic = '', ...workloads] = process.argv.slice(2)
const messages = topicNames(topic)
let producers: readonly Producer[] = []
let inFlightEach = 0

for (const text of workloads) await measure(parseJson<Workload>(text))
await closeAll()

async function measure({ name, clients, inFlight, bodyBytes, ratePerSecond, ...time }: Workload): Promise<void> {
  await ensureProducers(clients, inFlight)
  const body = Buffer.alloc(bodyBytes, 'x')
  const all = messages.map((one) => ({ topic: one, body }))
  const [first = { topic, body }] = all
  const message = (producer: number, sequence: number) => all[(producer + sequence) % all.length] ?? first
  const begin = (): SendLoad => new SendLoad({ clock, producers, inFlight, ratePerSecond, message })
  let load = begin()
  await sleep(clock, time.warmSeconds * 1_000)
  // A saturating load keeps running: restarting it would measure the ramp-up without counting the sends still in flight
  // at the end. A fixed-rate load restarts, to drop the backlog from its warm-up.
  if (ratePerSecond === undefined) load.resetStats()
  else {
    await load.stop()
    load = begin()
  }
  print({ begin: name })
  await sleep(clock, time.seconds * 1_000)
  const { acknowledged, failed, indeterminate, seconds, latencyMs } = load.report()
  print({ end: name, messages: acknowledged, failed: failed + indeterminate, seconds, ...latencyMs })
  await load.stop()
}

/** Reuses the previous workload's producers if they match. Otherwise creates new ones and warms up their routes. */
async function ensureProducers(clients: number, inFlight: number): Promise<void> {
  if (producers.length === clients && inFlightEach === inFlight) return
  await closeAll()
  inFlightEach = inFlight
  producers = Array.from(
    { length: clients },
    () =>
      new Producer({
        namesrv,
        ...environmentCredentials(process.env),
        group: 'own_load',
        maxInFlight: inFlight,
        maxTopics: messages.length + 1,
        compressOverBytes: Infinity,
        clock,
      }),
  )
  const body = Buffer.from('first')
  for (let at = 0; at < producers.length; at += START_CONCURRENCY) {
    await Promise.all(
      producers.slice(at, at + START_CONCURRENCY).map(async (producer) => {
        await producer.start()
        for (const one of messages) await producer.send({ topic: one, body })
      }),
    )
  }
}

async function closeAll(): Promise<void> {
  await Promise.all(producers.map((producer) => producer.close()))
}

function print(line: object): void {
  process.stdout.write(`${JSON.stringify(line)}\n`)
}
