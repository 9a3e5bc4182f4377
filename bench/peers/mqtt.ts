/** MQTT at QoS 1 against NATS with three replicas, with the same load generator. */
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage } from '../../src/lib/errors.ts'
import { freePorts } from '../../testkit/ports.ts'
import { runMqttLoad, withMqttGroup } from '../mqtt-load.ts'
import { type Bench, Samples, type Scenario } from '../scenario.ts'
import { natsServer, startNats } from './nats.ts'

type Server = (bench: Bench, use: (addresses: readonly string[]) => Promise<void>) => Promise<void>

const nats =
  (syncInterval: string | undefined): Server =>
  async ({ dir, children }, use) => {
    const first = await freePorts(3)
    const addresses = [0, 1, 2].map((at) => `127.0.0.1:${first + at}`)
    const mqtt = (node: number): string =>
      `mqtt { listen: "${addresses[node]}", stream_replicas: 3, consumer_replicas: 3 }`
    const running = await startNats({ dir: mkdtempSync(join(dir, 'nats-')), children }, syncInterval, mqtt)
    try {
      await use(addresses)
    } finally {
      await running.close()
    }
  }

const servers: Readonly<Record<string, Server>> = {
  'RaftMQ, sync flush': (bench, use) => withMqttGroup(bench, {}, use),
  'NATS R3, sync_interval: always': nats('always'),
  'RaftMQ, async flush': (bench, use) => withMqttGroup(bench, { flush: 'async' }, use),
  'NATS R3, default sync': nats(undefined),
}

const workloads = [
  { publishers: 32, window: 1 },
  { publishers: 8, window: 64 },
]

export const mqttPeers: Scenario = {
  name: 'mqtt',
  title: 'MQTT 3.1.1 at QoS 1 against NATS, three replicas, 256 bytes, one persistent subscriber per publisher',
  async run(bench) {
    const missing = await natsServer().then(() => undefined, errorMessage)
    if (missing !== undefined) return { skipped: missing }
    const samples = new Samples()
    const durations = bench.isQuick ? { warmMs: 200, runMs: 500 } : { warmMs: 3_000, runMs: 5_000 }
    for (let round = 0; round < bench.rounds; round++) {
      for (const [name, server] of Object.entries(servers)) {
        await server(bench, async (addresses) => {
          for (const workload of workloads) {
            const { acknowledged, delivered } = await runMqttLoad(addresses, { ...workload, ...durations })
            const title = `${workload.publishers} publishers × ${workload.window} in flight, ${name}`
            bench.log(`${title}: ${Math.round(acknowledged)}/s acknowledged, ${Math.round(delivered)}/s delivered`)
            samples.add(`${title}: acknowledged`, '/s', acknowledged)
            samples.add(`${title}: delivered`, '/s', delivered)
          }
        })
      }
    }
    return { metrics: samples.metrics, notes: [] }
  },
}
