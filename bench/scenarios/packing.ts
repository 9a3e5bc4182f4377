/** The effect of storing the producer's batches as one record. The two settings alternate on one cluster. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Admin, Producer, PushConsumer, tag } from '../../src/client/index.ts'
import { systemClock as clock } from '../../src/lib/clock.ts'
import { eventually } from '../children.ts'
import { Generator } from '../end-to-end/generator.ts'
import { ownGenerator } from '../end-to-end/systems.ts'
import { withGroup } from '../group.ts'
import { IN_FLIGHT } from '../load/loads.ts'
import { type Bench, Samples, type Scenario } from '../scenario.ts'

const BODY_BYTES = 128
const BATCH_MESSAGES = 256
const WAIT = { withinMs: 120_000, everyMs: 5 }

export const packing: Scenario = {
  name: 'packing',
  title: 'delivered messages with and without batch records on ordinary topics, 128 B, sync flush',
  run: (bench) =>
    withGroup(bench, {}, async ({ namesrv }) => {
      const samples = new Samples()
      const admin = new Admin({ namesrv })
      const generator = new Generator(bench.children, ownGenerator, namesrv)
      const loads: Readonly<Record<string, (topic: string) => Promise<number>>> = {
        'End to end, push consumer': (topic) => endToEnd(bench, generator, topic, 'pull'),
        'End to end, POP consumer': (topic) => endToEnd(bench, generator, topic, 'pop'),
        'Reading a backlog with a tag filter': async (topic) => {
          await admin.createTopic({ topic, queues: 4 })
          return readBacklog(namesrv, topic, bench.isQuick ? 20 : 2_000)
        },
      }
      let topics = 0
      try {
        for (const [name, load] of Object.entries(loads)) {
          // Round 0 is the warm-up.
          for (let round = 0; round <= bench.rounds; round++) {
            const rates = { separate: 0, packed: 0 }
            for (const isPacked of [round % 2 === 0, round % 2 !== 0]) {
              await admin.updateConfig('broker-a', { packBatchMessageBytesMax: isPacked ? '512' : '0' })
              rates[isPacked ? 'packed' : 'separate'] = await load(`Packing_${topics++}`)
            }
            if (round === 0) continue
            for (const [variant, rate] of Object.entries(rates)) samples.add(`${name}: ${variant}`, '/s', rate)
            samples.add(`${name}: ratio`, '×', rates.packed / rates.separate)
          }
        }
      } finally {
        generator.kill()
        admin.close()
      }
      return { metrics: samples.metrics, notes: [] }
    }),
}

/** Messages delivered per second beside a saturating producer. */
async function endToEnd(bench: Bench, generator: Generator, topic: string, mode: string): Promise<number> {
  await generator.run('open', topic, mode)
  await generator.run('start', BODY_BYTES, 0, IN_FLIGHT)
  await eventually(async () => (await generator.run('report')).delivered > 0, WAIT)
  await sleep(bench.settings.seconds * 200)
  await generator.run('report')
  await sleep(bench.settings.seconds * 1_000)
  const { delivered, seconds } = await generator.run('stop')
  await eventually(async () => (await generator.run('report')).backlog <= 0, WAIT)
  return delivered / seconds
}

/** Messages read per second. The filter makes the broker unpack the batches, as it does for stock consumers. */
async function readBacklog(namesrv: string, topic: string, batches: number): Promise<number> {
  const producer = new Producer({ namesrv, group: topic })
  const consumer = new PushConsumer({ namesrv, group: topic, from: 'first' }).subscribe(topic, tag('t'))
  const batch = Array.from({ length: BATCH_MESSAGES }, () => ({ topic, tag: 't', body: Buffer.alloc(BODY_BYTES) }))
  const total = batches * BATCH_MESSAGES
  let [received, firstMs] = [0, 0]
  try {
    await producer.start()
    for (let sent = 0; sent < batches; sent++) await producer.sendBatch(batch)
    await consumer.run(() => {
      if (received++ === 0) firstMs = clock.monotonicMs()
    })
    await eventually(() => received >= total, WAIT)
    return (1_000 * received) / (clock.monotonicMs() - firstMs)
  } finally {
    await Promise.all([producer.close(), consumer.close()])
  }
}
