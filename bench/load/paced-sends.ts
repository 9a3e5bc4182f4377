/**
 * Sends at a fixed rate with the RaftMQ client. Argument: `PacedSends` as JSON. Prints the report of `SendLoad` as
 * JSON, whose latencies count from each send's due time.
 */
import { Producer } from '../../src/client/index.ts'
import { sleep, systemClock as clock } from '../../src/lib/clock.ts'
import { SendLoad } from '../../src/tools/load/send-load.ts'
import { parseJson } from '../../testkit/json.ts'
import type { PacedSends } from './loads.ts'

/** Several connections avoid a per-connection limit. */
const PRODUCERS = 4
const inFlight = 10_000

const { namesrv, topic, ratePerSecond, bodyBytes, warmSeconds, seconds } = parseJson<PacedSends>(process.argv[2] ?? '')
const options = { namesrv, group: 'own_load', maxInFlight: inFlight, compressOverBytes: Infinity, clock }
const producers = Array.from({ length: PRODUCERS }, () => new Producer(options))
for (const producer of producers) {
  await producer.start()
  await producer.send({ topic, body: 'first' })
}
const same = { topic, body: Buffer.alloc(bodyBytes, 'x') }

async function sendFor(durationSeconds: number): Promise<object> {
  const load = new SendLoad({ clock, producers, inFlight, ratePerSecond, message: () => same })
  await sleep(clock, durationSeconds * 1_000)
  const report = load.report()
  await load.stop()
  return report
}

// The warm-up is a load of its own, so that its backlog is not measured.
await sendFor(warmSeconds)
console.log(JSON.stringify(await sendFor(seconds)))
await Promise.all(producers.map((producer) => producer.close()))
