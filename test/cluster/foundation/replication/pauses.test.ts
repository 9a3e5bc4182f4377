/**
 * Requests that wait in the sockets of a stopped process. Other cluster tests hide pauses from their nodes, so these
 * nodes are child processes with the real clock and the production settings. The tests hold whichever node leads and
 * however long a step takes, so further stalls of a busy machine cannot fail them.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { consumerIds, queryOffset, updateOffset } from '../../../../src/client/core/broker-client.ts'
import { Admin, AdminConnection, Producer } from '../../../../src/client/index.ts'
import { CLIENT_TIMEOUT_MS } from '../../../../src/domain/wait-limits.ts'
import { present } from '../../../../src/lib/assert.ts'
import { sleep, systemClock } from '../../../../src/lib/clock.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { PROCESS_PAUSE_MS } from '../../../../src/lib/pause-detector.ts'
import type { NodeProcess } from '../../../../src/local-cluster/node-process.ts'
import { ProcessCluster } from '../../../../src/local-cluster/process-cluster.ts'
import { RemotingClient } from '../../../../src/remoting/client.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { distDir } from '../../../../testkit/paths.ts'
import { opened } from '../../../support/open.ts'
import { PATIENT_SENDS, TOLERATE_STALLS } from '../../../support/tolerate-stalls.ts'
import { until, untilPasses } from '../../../support/until.ts'

const WAIT_MS = 90_000
const MESSAGES = 5

const addressOf = ({ ports }: NodeProcess): string => `127.0.0.1:${ports.client}`
const newClient = (): RemotingClient => opened(new RemotingClient({ clock: systemClock, log: silentLog }))
const retry = <T>(work: () => Promise<T>): Promise<T> => untilPasses(work, WAIT_MS)
const environment = () => ({ RAFTMQ_BROKER_IOTHREADS: TOLERATE_STALLS.ioThreads })

let cluster: ProcessCluster
beforeAll(async () => {
  const dir = mkdtempSync(join(tmpdir(), 'raftmq-pauses-'))
  const modes = { flush: 'sync', replication: 'sync' } as const
  cluster = await ProcessCluster.start({ nodes: 3, dir, distDir, environment, startTimeoutMs: 2 * WAIT_MS, ...modes })
  return () => cluster.kill().then(() => rmSync(dir, { recursive: true }))
})

/** Creates a consumer group and a topic with `MESSAGES`, both called `name`, and stops the process of one node. */
async function pause(role: 'leader' | 'follower', name: string) {
  await cluster.waitUntilServing(WAIT_MS)
  const connection = opened(new AdminConnection({ namesrv: cluster.namesrv }))
  const admin = new Admin(connection)
  await retry(() => admin.createTopic({ topic: name, queues: 1 }))
  await retry(() => admin.createGroup(name))
  const producer = opened(new Producer({ namesrv: cluster.namesrv, log: silentLog, ...PATIENT_SENDS }))
  await producer.start()
  await producer.sendBatch(Array.from({ length: MESSAGES }, () => ({ topic: name, body: 'x' })))

  const paused = await until(role, () => (role === 'leader' ? cluster.leader : cluster.followers[0]), WAIT_MS)
  const address = addressOf(paused)
  const probe = { code: RequestCode.GET_BROKER_RUNTIME_INFO }
  /** One client waits for the node, and the other gives up and disconnects. */
  const clients = { patient: newClient(), departed: newClient() }
  for (const client of Object.values(clients)) await client.invoke(address, probe, WAIT_MS)
  paused.signal('SIGSTOP')
  onTestFinished(() => paused.signal('SIGCONT'))

  /** Repeats `call` on the leader among the nodes that run, until it succeeds. */
  let running = cluster.nodes.filter((node) => node !== paused)
  const atLeader = <T>(call: (address: string) => Promise<T>): Promise<T> =>
    retry(async () => {
      const leader = running.find(({ status }) => status?.role === 'leader' && status.isReady)
      return call(addressOf(present(leader, 'a leader')))
    })

  /** Continues the node after at least `pauseMs`, and resolves when it has dealt with the requests that waited. */
  async function resume(pauseMs: number): Promise<void> {
    await sleep(systemClock, pauseMs)
    clients.departed.close()
    paused.signal('SIGCONT')
    running = [...cluster.nodes]
    // The node passes writes on in order, so the waiting ones have taken effect when this one has.
    const header = { topic: 'later', defaultTopic: 'TBW102', readQueueNums: 1, writeQueueNums: 1, perm: 6 }
    const write = { code: RequestCode.UPDATE_AND_CREATE_TOPIC, header }
    await retry(async () => expect(await clients.patient.invoke(address, write, WAIT_MS)).toMatchObject({ code: 0 }))
  }
  return { ...clients, address, admin, invoke: connection.invoke, atLeader, resume }
}

function heartbeatOf(clientID: string, groupName: string) {
  const consumer = { groupName, consumeType: 'CONSUME_PASSIVELY', messageModel: 'CLUSTERING', subscriptionDataSet: [] }
  const body = Buffer.from(JSON.stringify({ clientID, consumerDataSet: [consumer], producerDataSet: [] }))
  return { code: RequestCode.HEART_BEAT, body }
}

const deletionOf = (topic: string) => ({ code: RequestCode.DELETE_TOPIC_IN_BROKER, header: { topic } })
const ignore = (response: Promise<unknown>): void => void response.catch(() => undefined)

describe.skipIf(process.platform === 'win32').each(['leader', 'follower'] as const)('a paused %s', (role) => {
  test('lets no waiting commit move an offset back, and no departed consumer stay in its group', async () => {
    const topic = `consumed-${role}`
    const group = topic
    const queue = { topic, brokerName: 'broker-a', queueId: 0 }
    const { patient, departed, address, invoke, atLeader, resume } = await pause(role, topic)
    const header = { consumerGroup: group, topic, queueId: 0, commitOffset: 1 }
    const commit = { code: RequestCode.UPDATE_CONSUMER_OFFSET, header }
    await patient.invokeOneway(address, commit)
    ignore(departed.invoke(address, commit, WAIT_MS))
    ignore(departed.invoke(address, heartbeatOf('departed', group), WAIT_MS))
    await atLeader(async (leader) => {
      await updateOffset(invoke, leader, { group, queue, queueOffset: MESSAGES })
      expect(await queryOffset(invoke, leader, { group, queue })).toBe(MESSAGES)
    })
    await resume(2 * PROCESS_PAUSE_MS)
    expect(await atLeader((leader) => queryOffset(invoke, leader, { group, queue }))).toBe(MESSAGES)
    // `WAIT_MS` is shorter than the 120 s after which a silent consumer expires.
    await atLeader(async (leader) => {
      await invoke(leader, heartbeatOf('staying', group))
      expect(await consumerIds(invoke, leader, group)).toEqual(['staying'])
    })
  })

  test('executes no send and no deletion whose client has timed out', async () => {
    const topic = `kept-${role}`
    const { patient, departed, address, admin, resume } = await pause(role, topic)
    const header = { a: 'P', b: topic, c: 'TBW102', d: 1, e: 0, f: 0, g: systemClock.nowMs(), h: 0, i: '' }
    const send = { code: RequestCode.SEND_MESSAGE_V2, header, body: Buffer.from('late') }
    for (const client of [patient, departed]) {
      ignore(client.invoke(address, send, WAIT_MS))
      ignore(client.invoke(address, deletionOf(topic), WAIT_MS))
    }
    await resume(CLIENT_TIMEOUT_MS + 2 * PROCESS_PAUSE_MS)
    expect(await retry(() => admin.topicStats(topic))).toMatchObject([{ maxOffset: MESSAGES }])
  })

  test('deletes no topic for a client that has kept the request back behind large ones', async () => {
    const topic = `behind-${role}`
    const { address, admin, patient, resume } = await pause(role, topic)
    const large = { code: RequestCode.GET_BROKER_CONFIG, body: Buffer.alloc(100_000) }
    for (let count = 0; count < 120; count++) ignore(patient.invoke(address, large, WAIT_MS))
    const response = patient.invoke(address, deletionOf(topic), WAIT_MS)
    await resume(CLIENT_TIMEOUT_MS + 2 * PROCESS_PAUSE_MS)
    expect((await response).remark).toMatch(/^BROKER_EXPIRED/)
    expect(await retry(() => admin.topicStats(topic))).toMatchObject([{ maxOffset: MESSAGES }])
  })

  test('deletes no recreated topic for a client that stays connected, and whose connection it has not read yet', async () => {
    const topics = Array.from({ length: 80 }, (_, at) => `recreated-${role}-${at}`)
    const { address, admin, invoke, atLeader, resume } = await pause(role, `other-${role}`)
    // A node accepts one connection per turn, so it reaches the last ones long after it has resumed.
    for (let count = 0; count < 500; count++) {
      const socket = connect(Number(address.split(':')[1]), '127.0.0.1').on('error', () => {})
      opened({ close: () => socket.destroy() })
    }
    const late = newClient()
    const responses = Promise.all(topics.map((topic) => late.invoke(address, deletionOf(topic), WAIT_MS)))
    await sleep(systemClock, CLIENT_TIMEOUT_MS)
    for (const topic of topics) {
      const header = { topic, defaultTopic: 'TBW102', readQueueNums: 1, writeQueueNums: 1, perm: 6 }
      const creation = { code: RequestCode.UPDATE_AND_CREATE_TOPIC, header }
      await atLeader(async (leader) => expect(await invoke(leader, creation)).toMatchObject({ code: 0 }))
    }
    await resume(PROCESS_PAUSE_MS)
    expect(new Set((await responses).map(({ remark }) => remark?.split(':')[0]))).toEqual(new Set(['BROKER_EXPIRED']))
    await retry(async () => expect(await admin.topics()).toEqual(expect.arrayContaining(topics)))
    // The connection serves its next request.
    await retry(async () => expect(await late.invoke(address, deletionOf('later'), WAIT_MS)).toMatchObject({ code: 0 }))
  })
})
