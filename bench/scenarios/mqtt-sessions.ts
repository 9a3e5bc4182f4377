import { setTimeout as sleep } from 'node:timers/promises'
import type { RawMqttClient } from '../../testkit/mqtt-client.ts'
import { maxOfNodes } from '../group.ts'
import { connectSession, withMqttGroup } from '../mqtt-load.ts'
import { rssMegabytesOf } from '../process-usage.ts'
import { Samples, type Scenario } from '../scenario.ts'

const CONNECTING = 200

export const mqttSessions: Scenario = {
  name: 'mqtt-sessions',
  title: '10,000 idle persistent MQTT sessions with one subscription each, all connected to the leader',
  async run(bench) {
    const samples = new Samples()
    const total = bench.isQuick ? 1_000 : 10_000
    for (let round = 0; round < bench.rounds; round++) {
      await withMqttGroup(bench, {}, async (addresses, cluster) => {
        const address = addresses[cluster.nodes.findIndex((node) => node === cluster.leader)] ?? ''
        const clients: RawMqttClient[] = []
        let next = 0
        const open = async (): Promise<void> => {
          while (next < total) {
            const clientId = `device-${next++}`
            const client = await connectSession(address, clientId)
            clients.push(client)
            await client.subscribe(`devices/${clientId}/#`, { qos: 1 })
          }
        }
        try {
          samples.add('largest node before', 'MB', maxOfNodes(cluster, rssMegabytesOf))
          const startedMs = performance.now()
          await Promise.all(Array.from({ length: CONNECTING }, open))
          samples.add('connect and subscribe', '/s', (1_000 * total) / (performance.now() - startedMs))
          samples.add('largest node when all have connected', 'MB', maxOfNodes(cluster, rssMegabytesOf))
          await sleep(bench.isQuick ? 1_000 : 15_000)
          samples.add('largest node after idling', 'MB', maxOfNodes(cluster, rssMegabytesOf))
          if (clients.some(({ socket }) => socket.destroyed)) throw new Error('the node closed a connection')
        } finally {
          for (const { socket } of clients) socket.destroy()
        }
      })
    }
    return { metrics: samples.metrics, notes: ['Memory is the resident set size. Needs an open file limit of 20,000.'] }
  },
}
