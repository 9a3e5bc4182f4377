/** A real name server process with 200 simulated broker groups of three nodes, each on its own connection. */
import { topicConfig } from '../../src/broker/foundation/metadata/topics.ts'
import { parseTopicRoute } from '../../src/client/core/topic-route.ts'
import { systemClock as clock } from '../../src/lib/clock.ts'
import { silentLog as log } from '../../src/lib/log.ts'
import { startNamesrvProcess } from '../../src/local-cluster/namesrv-process.ts'
import { RemotingClient } from '../../src/remoting/client.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import type { Request } from '../../src/remoting/route.ts'
import { registerRequest } from '../../src/server/register-request.ts'
import { distDir } from '../../testkit/paths.ts'
import { eventually } from '../children.ts'
import { acceptsConnections } from '../peers/java-server.ts'
import { cpuMicrosOf, rssMegabytesOf } from '../process-usage.ts'
import { Samples, type Scenario } from '../scenario.ts'

const GROUPS = 200
const NODES = 3
/** Topics on every group, and topics on only one. */
const SHARED_TOPICS = 20
const OWN_TOPICS = 100
const TIMEOUT_MS = 120_000

const range = (length: number): number[] => Array.from({ length }, (_, at) => at)
const addressOf = (group: number, node: number): string => `127.1.${group}.${node + 1}:10911`

const newClient = (): RemotingClient => new RemotingClient({ clock, log, connectTimeoutMs: TIMEOUT_MS })

/** In term `n`, node `n` leads every group. */
function registration(group: number, node: number, term: number): Request {
  const names = [...range(SHARED_TOPICS).map((n) => `Shared${n}`), ...range(OWN_TOPICS).map((n) => `Own${group}_${n}`)]
  const address = addressOf(group, node)
  const self = { clusterName: 'DefaultCluster', brokerName: `broker-${group}`, address, haAddress: address }
  return registerRequest(
    { ...self, followerId: node + 1, isSlave: false, permission: 6 },
    {
      brokerId: node === term ? 0 : node + 1,
      isPrimeSlave: false,
      topics: Object.fromEntries(
        names.map((name) => [name, topicConfig(name, { readQueueNums: 4, writeQueueNums: 4 })]),
      ),
      isComplete: true,
      logId: `log-${group}`,
      controlsAccess: false,
      version: { stateVersion: term + 1, timestamp: term + 1, counter: 1 },
    },
  )
}

export const namesrv: Scenario = {
  name: 'namesrv',
  title: `a name server with ${GROUPS} simulated groups and ${SHARED_TOPICS + GROUPS * OWN_TOPICS} topics`,
  async run({ dir }) {
    const server = await startNamesrvProcess(dir, [], distDir)
    const port = server.port
    const pid = server.pid() ?? 0
    const reader = newClient()
    const nodes = range(GROUPS).flatMap((group) => range(NODES).map((node) => ({ group, node, client: newClient() })))
    const samples = new Samples()

    const invoke = async (client: RemotingClient, request: Request): Promise<Buffer> => {
      const { code, remark, body } = await client.invoke(`127.0.0.1:${port}`, request, TIMEOUT_MS)
      if (code !== 0) throw new Error(`the name server answered with response code ${code}: ${remark}`)
      return body
    }
    const lookUp = (topic: string): Promise<Buffer> =>
      invoke(reader, { code: RequestCode.GET_ROUTEINFO_BY_TOPIC, header: { topic, acceptStandardJsonOnly: true } })
    const measure = async (name: string, operations: number, run: () => Promise<unknown>): Promise<void> => {
      const before = cpuMicrosOf(pid)
      await run()
      if (before !== undefined) {
        samples.add(`${name}, CPU`, 'ms', ((cpuMicrosOf(pid) ?? 0) - before) / 1_000 / operations)
      }
    }
    const registerAll = async (some: typeof nodes, term: number): Promise<void> => {
      await Promise.all(some.map(({ group, node, client }) => invoke(client, registration(group, node, term))))
      const { brokers } = parseTopicRoute('Shared0', await lookUp('Shared0'))
      const wrong = range(GROUPS).find(
        (group) => brokers.get(`broker-${group}`)?.addresses.get(0) !== addressOf(group, term),
      )
      if (wrong !== undefined) throw new Error(`the route does not name the leader of broker-${wrong}`)
    }

    try {
      if (!(await eventually(() => acceptsConnections(port), { withinMs: TIMEOUT_MS, everyMs: 100 }))) {
        throw new Error('the name server did not start')
      }
      samples.add('RSS without brokers', 'MB', rssMegabytesOf(pid))
      await measure('first registration of all nodes at once', 1, () => registerAll(nodes, 0))
      await measure('periodic registration of all nodes', 1, () => registerAll(nodes, 0))
      for (const [name, topic, lookups] of [
        ['route of a topic on all groups', 'Shared1', 200],
        ['route of a topic on one group', 'Own7_7', 2_000],
      ] as const) {
        await measure(name, lookups, async () => {
          for (let done = 0; done < lookups; done += 50) await Promise.all(range(50).map(() => lookUp(topic)))
        })
        samples.add(`${name}, size`, 'B', (await lookUp(topic)).length)
      }
      await measure('all leaders disconnect and are replaced', 1, async () => {
        for (const { node, client } of nodes) if (node === 0) client.close()
        await registerAll(
          nodes.filter(({ node }) => node === 1),
          1,
        )
      })
      samples.add('RSS', 'MB', rssMegabytesOf(pid))
      return { metrics: samples.metrics, notes: [] }
    } finally {
      for (const { client } of [...nodes, { client: reader }]) client.close()
      await server.close()
    }
  },
}
