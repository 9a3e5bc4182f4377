import mqttPacket from 'mqtt-packet'
import type { ProcessCluster } from '../../src/local-cluster/process-cluster.ts'
import type { RawMqttClient } from '../../testkit/mqtt-client.ts'
import { maxOfNodes, processesOf, timeRestart } from '../group.ts'
import { connectSession, withMqttGroup } from '../mqtt-load.ts'
import { cpuMicrosOf, memoryOf, rssMegabytesOf } from '../process-usage.ts'
import { Samples, type Scenario } from '../scenario.ts'

const PAYLOAD = Buffer.alloc(100, 'x')
const PUBLISHERS = 4
const BURST = 500
const CONNECTING = 400

const cpuSeconds = (cluster: ProcessCluster): number =>
  processesOf(cluster).reduce((sum, { pid }) => sum + (cpuMicrosOf(pid) ?? 0), 0) / 1e6

/** Calls `step` for each number below `total`, with `width` calls in progress. */
async function inParallel(total: number, width: number, step: (at: number) => Promise<void>): Promise<void> {
  let next = 0
  const work = async (): Promise<void> => {
    while (next < total) await step(next++)
  }
  await Promise.all(Array.from({ length: width }, work))
}

/** Publishes with QoS 1. */
async function publishAll(
  address: string,
  total: number,
  topicOf: (at: number) => string,
  retain = false,
): Promise<void> {
  let next = 0
  await inParallel(PUBLISHERS, PUBLISHERS, async (publisher) => {
    const client = await connectSession(address, `publisher-${publisher}`)
    const fields = { cmd: 'publish', payload: PAYLOAD, qos: 1, retain, dup: false } as const
    while (next < total) {
      const first = next
      next = Math.min(total, first + BURST)
      const packets = Array.from({ length: next - first }, (_, at) =>
        mqttPacket.generate({ topic: topicOf(first + at), messageId: client.packetId(), ...fields }),
      )
      client.send(Buffer.concat(packets))
      for (const _ of packets) await client.next('puback')
    }
    await client.disconnect()
  })
}

/** Leaves a persistent session behind for each device. */
const enrol = (addresses: readonly string[], devices: number, filterOf: (at: number) => string): Promise<void> =>
  inParallel(devices, CONNECTING, async (at) => {
    const client = await connectSession(addresses[at % addresses.length] ?? '', `device-${at}`)
    if ((await client.subscribe(filterOf(at), { qos: 1 })) !== 1) throw new Error(`device ${at} could not subscribe`)
    // A reset leaves no port in TIME_WAIT.
    client.socket.resetAndDestroy()
  })

const commandFilter = (at: number): string => [`devices/${at}/cmd`, `devices/${at}/cmd/#`, `+/${at}/cmd`][at % 3] ?? ''

export const mqttResume: Scenario = {
  name: 'mqtt-resume',
  title: '10,000 MQTT devices reconnect after 600,000 unrelated messages, and each receives one command',
  async run(bench) {
    const samples = new Samples()
    const [devices, unrelated] = bench.isQuick ? [300, 18_000] : [10_000, 600_000]
    // The commands are spread over the telemetry, which the same devices send.
    const stride = unrelated / devices + 1
    const topicOf = (at: number): string =>
      at % stride === 0 ? `devices/${at / stride}/cmd` : `devices/${at % devices}/telemetry`
    for (let round = 0; round < bench.rounds; round++) {
      await withMqttGroup(bench, {}, async (addresses, cluster) => {
        await enrol(addresses, devices, commandFilter)
        const idleSeconds = cpuSeconds(cluster)
        await publishAll(addresses[0] ?? '', devices + unrelated, topicOf)
        const startedMs = performance.now()
        const startedSeconds = cpuSeconds(cluster)
        samples.add(
          'CPU time per publish, all nodes',
          'µs',
          (1e6 * (startedSeconds - idleSeconds)) / (devices + unrelated),
        )
        const clients: RawMqttClient[] = []
        const commands: Promise<number>[] = []
        try {
          await inParallel(devices, CONNECTING, async (at) => {
            const client = await connectSession(addresses[(at >> 2) % addresses.length] ?? '', `device-${at}`)
            clients.push(client)
            commands.push(
              client.receive().then(
                ({ topic }) => (topic === `devices/${at}/cmd` ? performance.now() - startedMs : NaN),
                () => NaN,
              ),
            )
          })
          const delaysMs = await Promise.all(commands)
          if (delaysMs.some(Number.isNaN)) throw new Error('a device did not receive its command')
          samples.add('first command', 'ms', Math.min(...delaysMs))
          samples.add('last command', 'ms', Math.max(...delaysMs))
          samples.add('CPU time of resuming, all nodes', 's', cpuSeconds(cluster) - startedSeconds)
        } finally {
          for (const { socket } of clients) socket.destroy()
        }
      })
    }
    return { metrics: samples.metrics, notes: ['Needs an open file limit of 20,000.'] }
  },
}

export const mqttFleet: Scenario = {
  name: 'mqtt-fleet',
  title:
    '100,000 offline persistent MQTT sessions and one million retained messages of 100 bytes, with default settings',
  async run(bench) {
    const samples = new Samples()
    const [devices, retained] = bench.isQuick ? [1_000, 10_000] : [100_000, 1_000_000]
    const perDevice = retained / devices
    for (let round = 0; round < bench.rounds; round++) {
      await withMqttGroup(bench, {}, async (addresses, cluster) => {
        const measure = (when: string): void => {
          samples.add(`largest node ${when}`, 'MB', maxOfNodes(cluster, rssMegabytesOf))
          const unmapped = maxOfNodes(cluster, (pid) => memoryOf(pid)?.unmappedMegabytes)
          samples.add(`largest node ${when}, without mapped files`, 'MB', unmapped)
          bench.log(
            `${when}: ${Math.round(unmapped ?? 0)} MB without mapped files, ${cpuSeconds(cluster).toFixed(1)} s of CPU time`,
          )
        }
        await enrol(addresses, devices, (at) => `devices/${at}/cmd/#`)
        measure('with the sessions')
        const topicOf = (at: number): string => `devices/${at % devices}/state/${Math.floor(at / devices)}`
        await publishAll(addresses[0] ?? '', retained, topicOf, true)
        measure('with both')
        const follower = cluster.nodes.find((node) => node !== cluster.leader)
        if (follower !== undefined) {
          samples.add('restart of a follower', 'ms', await timeRestart(cluster, follower, 'kill'))
        }
        measure('after the restart')
        // MQTT 3.1.1 does not report that a message was not retained.
        const client = await connectSession(addresses[0] ?? '', 'reader')
        await client.subscribe(`devices/${devices - 1}/state/+`, { qos: 1 })
        await client.publish(`devices/${devices - 1}/state/end`, 'end')
        if ((await client.receiveUntil('end')).length !== perDevice) throw new Error('retained messages are missing')
        await client.disconnect()
      })
    }
    return { metrics: samples.metrics, notes: ['Memory is the resident set size.'] }
  },
}
