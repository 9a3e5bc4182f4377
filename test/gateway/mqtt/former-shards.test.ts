/** The data of a cluster in which an earlier release had MQTT shards (docs/operations/upgrades.md). */
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { expect, onTestFinished, test, vi } from 'vitest'
import { mqttCommands } from '../../../src/broker/extensions/mqtt/table.ts'
import { placementCommands, PlacementTable } from '../../../src/broker/extensions/protocol-state/placement-table.ts'
import { type BasicDeps, defineFeature } from '../../../src/broker/foundation/api/feature.ts'
import type { Command, Proposals } from '../../../src/broker/foundation/common/ports.ts'
import { present } from '../../../src/lib/assert.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { startCluster } from '../../support/cluster.ts'
import { opened } from '../../support/open.ts'
import { addressesOf, Clients, eventually, PERSISTENT } from './harness.ts'

const MORE_FEATURES = Symbol.for('raftmq.moreFeatures')
const REFUSAL = /MQTT shards in broker-b.*0\.2\.0.*--no-spread/
/** The position of the first message of shard 1. */
const IN_SHARD = 2 ** 43

async function start() {
  let proposals: Proposals | undefined
  const proposer = defineFeature({
    directory: 'extensions/proposer',
    services(deps: Pick<BasicDeps, 'proposals'>) {
      proposals = deps.proposals
      return {}
    },
  })
  Reflect.set(globalThis, MORE_FEATURES, [proposer])
  onTestFinished(() => void Reflect.deleteProperty(globalThis, MORE_FEATURES))
  const error = vi.fn<(details: object) => void>()
  const cluster = opened(await startCluster({ nodes: 1, mqtt: true, log: { ...silentLog, error } }))
  const propose = (command: Command) => present(proposals, 'a node').command(command)
  await propose(
    placementCommands.report({ name: 'mqtt', holder: { brokerName: 'broker-a', epoch: 0, origin: 'broker-a' } }),
  )
  return { cluster, node: present(cluster.nodes[0], 'a node'), propose, error }
}

/** Runs `steps` without the refusal of shards. */
async function asEarlierRelease(steps: () => Promise<void>): Promise<void> {
  const spy = vi.spyOn(PlacementTable.prototype, 'unsupported').mockReturnValue(undefined)
  await steps().finally(() => spy.mockRestore())
}

/** Leaves out what must be opened to find the shards, because opening rewrites the same content. */
const checksumsOf = (directory: string): string[] =>
  readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .filter((name) => !/^(?:lock|identity|manifest|tables)/.test(name) && statSync(join(directory, name)).isFile())
    .map((name) => `${name} ${crc32(readFileSync(join(directory, name)))}`)
    .toSorted()

test('a node leaves data with shards unchanged, and serves its sessions once the shards are closed', async () => {
  const { cluster, node, propose } = await start()
  const mqtt = opened(new Clients(addressesOf(cluster)))
  const device = { clientId: 'device', ...PERSISTENT }
  await (await mqtt.connect(device)).subscribe('t', { qos: 1 })
  const delivery = { packetId: 1, queueOffset: IN_SHARD, qos: 1, retain: false, ids: [] } as const
  await asEarlierRelease(async () => {
    await propose(placementCommands.addShard('broker-b'))
    await propose(mqttCommands.change([['update', device.clientId, 2, [{ kind: 'deliver', delivery }], []]]))
    await cluster.stop(node)
  })
  const before = checksumsOf(join(node.dir, 'store'))
  await expect(cluster.restart(node)).rejects.toThrow(REFUSAL)
  expect(checksumsOf(join(node.dir, 'store'))).toEqual(before)

  await asEarlierRelease(async () => {
    await cluster.restart(node)
    await cluster.ready()
    await propose(placementCommands.advanceShard(1, 'deleted'))
    await cluster.stop(node)
  })
  await cluster.restart(node)
  await cluster.ready()
  const publisher = await mqtt.connect()
  for (const text of ['waiting', 'end']) await publisher.publish('t', text)
  expect(await (await mqtt.connect(device)).receiveUntil('end')).toEqual(['waiting'])
})

test('a leader stops when it learns of a shard', async () => {
  const { propose, error } = await start()
  await Promise.allSettled([propose(placementCommands.addShard('broker-b'))])
  await expect.poll(() => JSON.stringify(error.mock.calls), eventually).toMatch(REFUSAL)
})
