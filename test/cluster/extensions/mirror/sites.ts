/** The clusters at the two ends of a mirror. */
import { expect } from 'vitest'
import { register as doctorCommand } from '../../../../src/cli/commands/cluster/doctor.ts'
import { register as mirrorCommands } from '../../../../src/cli/commands/recovery/mirror.ts'
import { register as groupCommands } from '../../../../src/cli/commands/messages/group.ts'
import { register as topicCommands } from '../../../../src/cli/commands/messages/topic.ts'
import { MirrorAdmin } from '../../../../src/client/admin/migration/mirrors.ts'
import { Admin, AdminConnection, Producer } from '../../../../src/client/index.ts'
import type { Cluster, StartClusterOptions } from '../../../../src/index.ts'
import { decodeRecords } from '../../../../src/message/record.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { Link } from '../../../../testkit/link.ts'
import { sendRaw } from '../../../../testkit/raw-request.ts'
import { opened } from '../../../support/open.ts'
import { PATIENT_SENDS } from '../../../support/tolerate-stalls.ts'
import { runWith } from '../../../support/terminal.ts'
import { until } from '../../../support/until.ts'
import { startCluster } from '../../../support/cluster.ts'

export const A = 'broker-a'
export const B = 'broker-b'
const commands = runWith([mirrorCommands, topicCommands, groupCommands, doctorCommand])

const ofGroup = (topic: string, group: string) => ({ consumerGroup: group, topic, queueId: 0 })

export async function site(options: StartClusterOptions = { nodes: 1 }) {
  const cluster = opened(await startCluster(options))
  const { namesrv } = cluster
  const connection = opened(new AdminConnection({ namesrv }))
  const producer = opened(new Producer({ namesrv, routeRefreshMs: 200, ...PATIENT_SENDS }))
  await producer.start()
  const leader = (broker: string = A) => until('a leader', () => cluster.leader(broker)?.address)
  const run = (line: string) => commands([...line.split(' '), '-n', namesrv])
  const pull = async (topic: string, queueOffset: number, broker?: string, group = 'TOOLS_CONSUMER') => {
    const position = { consumerGroup: group, topic, queueId: 0, queueOffset, maxMsgNums: 4_096, commitOffset: 0 }
    const header = { ...position, sysFlag: 4, subscription: '*', subVersion: 0, suspendTimeoutMillis: 0 }
    return sendRaw(await leader(broker), RequestCode.PULL_MESSAGE, header)
  }
  return {
    cluster,
    namesrv,
    producer,
    run,
    pull,
    leader,
    admin: new Admin(connection),
    mirrors: new MirrorAdmin(connection),
    async succeed(line: string) {
      const outcome = await run(line)
      expect(outcome.error).toBeUndefined()
      return outcome
    },
    async send(topic: string, bodies: readonly string[], brokerName: string = A) {
      for (const body of bodies) await producer.send({ topic, body, queue: { topic, brokerName, queueId: 0 } })
    },
    /** Queue 0, without the fields that name the log. */
    async read(topic: string, broker?: string, from = 0) {
      const records = decodeRecords((await pull(topic, from, broker)).body)
      return records.map(({ offset: _offset, storeHost: _host, body, ...rest }) => ({ ...rest, body: body.toString() }))
    },
    async commit(topic: string, group: string, commitOffset: number) {
      await pull(topic, 0, A, group)
      const header = { ...ofGroup(topic, group), commitOffset }
      await until(
        'the commit',
        async () => (await sendRaw(await leader(), RequestCode.UPDATE_CONSUMER_OFFSET, header)).code === 0,
      )
    },
    async offsetOf(topic: string, group: string) {
      const header = { ...ofGroup(topic, group), setZeroIfNotFound: false }
      return Number((await sendRaw(await leader(), RequestCode.QUERY_CONSUMER_OFFSET, header)).extFields?.['offset'])
    },
  }
}
export type Site = Awaited<ReturnType<typeof site>>

export const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}${at}`)
export const bodiesOf = async (at: Site, topic: string, from = 0) =>
  (await at.read(topic, A, from)).map(({ body }) => body)
export const poll = <Value>(probe: () => Promise<Value>) => expect.poll(probe, { timeout: 45_000, interval: 50 })
export const kindsOf = async ({ mirrors }: Site) =>
  (await mirrors.list()).mirrors.flatMap(({ progress }) => progress.problems.map(({ kind }) => kind))

export async function createTopic({ admin }: Site, topic: string, options: object = {}): Promise<void> {
  await admin.createTopic({ topic, queues: 1, ...options })
  await until('the route', () => admin.route(topic))
}

export async function killLeader(cluster: Cluster): Promise<void> {
  const leader = await until('a leader', () => cluster.leader())
  cluster.kill(leader)
  await until('the next leader', () => cluster.leader())
  await cluster.restart(leader)
}

export const linkTo = async ({ cluster, namesrv }: Site) =>
  opened(
    await Link.open(
      namesrv,
      cluster.nodes.map(({ address }) => address),
    ),
  )
