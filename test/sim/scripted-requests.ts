/** A simulated group without background traffic, and single requests to it. */
import { onTestFinished } from 'vitest'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import type { Cluster, ClusterDeps } from '../../sim/node/cluster.ts'
import { addressOf, type Machine } from '../../sim/node/machine.ts'
import { tearDown, createHarness } from '../../sim/node/harness.ts'
import { defineFeature } from '../../src/broker/foundation/api/feature.ts'
import type { FeatureLevel } from '../../src/broker/foundation/metadata/feature-level.ts'
import type { Peers } from '../../src/broker/foundation/peers/peers.ts'
import { present } from '../../src/lib/assert.ts'
import { decodeRecords } from '../../src/message/record.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import type { RemotingCommand } from '../../src/remoting/command.ts'

export type Header = Readonly<Record<string, string | number | boolean>>

/** Makes a new group of several nodes start at an earlier feature level. */
export const atLevel = (level: number) =>
  defineFeature({
    directory: 'extensions/earlier-level',
    services({ peers, featureLevel }: { readonly peers: Peers; readonly featureLevel: FeatureLevel }) {
      const levelOf = peers.supportedLevelOf.bind(peers)
      peers.supportedLevelOf = (peer) => (featureLevel.isInitialized ? levelOf(peer) : level)
      return {}
    },
  })

export async function idleGroup(
  deps: Pick<ClusterDeps, 'nodes'> & Partial<ClusterDeps>,
  configure?: (cluster: Cluster) => void,
) {
  const modes = { flush: 'sync', replication: 'sync' } as const
  const harness = createHarness({ seed: 1, modes, victim: 0, features: [], ...deps })
  const { cluster, host, messages } = harness
  onTestFinished(() => tearDown(harness))
  configure?.(cluster)
  await cluster.startNameServers()
  for (const machine of cluster.machines) cluster.boot(machine)
  await runWithTimeout(cluster, 20_000, 'the group bootstraps', messages.prepare())
  const sendRequest = (code: number, header: Header, body?: Buffer, to?: Machine): Promise<RemotingCommand> => {
    const address = addressOf(to ?? present(cluster.leader, 'a leader'))
    return runWithTimeout(
      cluster,
      30_000,
      'a response arrives',
      host.invoke(address, { code, header, ...(body && { body }) }),
    )
  }
  const send = (topic: string, body: string, to?: Machine): Promise<RemotingCommand> =>
    sendRequest(RequestCode.SEND_MESSAGE, sendHeader(topic), Buffer.from(body), to)
  const wait = (ms: number): Promise<unknown> => cluster.run(cluster.scheduler.nowMs + ms)
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 60_000, 'a step completes', work)
  /** Starts a client, and closes it when the test finishes. */
  async function started<T extends { start(): Promise<unknown>; close(): Promise<unknown> }>(client: T): Promise<T> {
    onTestFinished(async () => void (await run(client.close())))
    await run(client.start())
    return client
  }
  return { ...harness, sendRequest, send, wait, run, started }
}

export const bodiesOf = ({ code, body }: RemotingCommand): string[] =>
  code === 0 ? decodeRecords(body).map((message) => message.body.toString()) : []

export function sendHeader(topic: string): Header {
  const queue = { topic, queueId: 0, defaultTopic: 'TBW102', defaultTopicQueueNums: 1 }
  return { ...queue, producerGroup: 'p', sysFlag: 0, bornTimestamp: 0, flag: 0 }
}
