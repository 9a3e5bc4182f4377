/** A TCP relay flips bits on each kind of hop between RaftMQ's processes. Nothing damaged is stored or delivered. */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { Admin, AdminConnection, Producer } from '../../../../src/client/index.ts'
import { present } from '../../../../src/lib/assert.ts'
import { seededRandom } from '../../../../src/lib/prng.ts'
import { flipRandomBit } from '../../../../src/local-cluster/faults/bit-flips.ts'
import { decodeRecords } from '../../../../src/message/record.ts'
import { RequestCode, ResponseCode } from '../../../../src/remoting/codes.ts'
import { takeBackup } from '../../../../src/tools/backup/take-backup.ts'
import { Link } from '../../../../testkit/link.ts'
import { freePorts } from '../../../../testkit/ports.ts'
import { sendRaw } from '../../../../testkit/raw-request.ts'
import { opened } from '../../../support/open.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { PATIENT_SENDS } from '../../../support/tolerate-stalls.ts'
import { until, untilPasses } from '../../../support/until.ts'
import { site } from '../../extensions/mirror/sites.ts'
import { leaderOf } from '../../support/cluster-state.ts'
import { securedCluster, startProxy } from '../../support/proxy-fixture.ts'
import { hasLoopbackRange, leaderAmong, openGroup, openNamesrv } from '../../support/three-hosts.ts'

const topic = 'Payments'
const INTACT = 'amount=100'

/** Turns the next `amount=100` that passes into `amount=900`, which is one bit. */
function damageAmount(link: Link): { readonly isDone: boolean } {
  const state = { isDone: false }
  link.damage = (bytes) => {
    const at = bytes.indexOf(INTACT)
    if (at < 0 || state.isDone) return
    bytes.write('amount=900', at)
    state.isDone = true
  }
  return state
}

/** Sends like a stock client, without checksums, and resolves with the response code. */
async function send(address: string, body: string): Promise<number> {
  const header = { producerGroup: 'P', topic, defaultTopic: 'TBW102', defaultTopicQueueNums: 1, queueId: 0 }
  const rest = { sysFlag: 0, bornTimestamp: Date.now(), flag: 0, properties: '' }
  return (await sendRaw(address, RequestCode.SEND_MESSAGE, { ...header, ...rest }, Buffer.from(body))).code
}

async function read(address: string): Promise<string[]> {
  const position = { consumerGroup: 'TOOLS_CONSUMER', topic, queueId: 0, queueOffset: 0, maxMsgNums: 4_096 }
  const rest = { commitOffset: 0, sysFlag: 4, subscription: '*', subVersion: 0, suspendTimeoutMillis: 0 }
  const response = await sendRaw(address, RequestCode.PULL_MESSAGE, { ...position, ...rest })
  return decodeRecords(response.body).map(({ body }) => body.toString())
}

const countIn = (metrics: string, protocol: string): number =>
  Number(new RegExp(`^raftmq_damaged_frames_total\\{.*protocol="${protocol}".*\\} (\\d+)`, 'm').exec(metrics)?.[1])

async function groupBehindLink() {
  const link = opened(new Link())
  const namesrv = await openNamesrv()
  const port = await freePorts(1)
  const metrics = { metricsExporterType: 'PROM', metricsPromExporterPort: port }
  const nodes = await openGroup({ namesrvAddr: namesrv, ...metrics }, link)
  await untilPasses(() => opened(new Admin({ namesrv })).createTopic({ topic, queues: 1 }))
  const leader = await leaderAmong(nodes)
  const follower = present(
    nodes.find((node) => node !== leader),
    'a follower',
  )
  const damagedAt = async (host: string): Promise<number> =>
    countIn(await (await fetch(`http://${host}:${port}/metrics`)).text(), 'peer')
  return { link, nodes, leader, follower, damagedAt }
}

test.runIf(hasLoopbackRange)('a damaged forwarded send or append is dropped, counted and repeated', async () => {
  const { link, nodes, leader, follower, damagedAt } = await groupBehindLink()
  damageAmount(link)
  expect(await send(follower.address, INTACT)).toBe(ResponseCode.SUCCESS)
  expect([await read(leader.address), await damagedAt(leader.host)]).toEqual([[INTACT], 1])

  for (const { address } of nodes) await expect.poll(() => read(address)).toEqual([INTACT])
  damageAmount(link)
  expect(await send(leader.address, INTACT)).toBe(ResponseCode.SUCCESS)
  for (const { address } of nodes) await expect.poll(() => read(address)).toEqual([INTACT, INTACT])
  const counts = await Promise.all(nodes.filter((node) => node !== leader).map(({ host }) => damagedAt(host)))
  expect(counts.sort((a, b) => a - b)).toEqual([0, 1])
})

test.runIf(hasLoopbackRange)('a group stores what it acknowledges while its peer links flip random bits', async () => {
  const { link, nodes, follower, damagedAt } = await groupBehindLink()
  const random = seededRandom(1)
  link.damage = (bytes) => void (random.next() < 0.05 && flipRandomBit(bytes, random))
  const sent: string[] = []
  const acknowledged: string[] = []
  while (acknowledged.length < 100) {
    const body = `${sent.length} ${INTACT.repeat(50)}`
    sent.push(body)
    if ((await send(follower.address, body)) === ResponseCode.SUCCESS) acknowledged.push(body)
  }
  link.damage = undefined
  let damaged = 0
  for (const { address, host } of nodes) {
    await expect.poll(() => read(address)).toEqual(expect.arrayContaining(acknowledged))
    expect(sent).toEqual(expect.arrayContaining(await read(address)))
    damaged += await damagedAt(host)
  }
  expect(damaged).toBeGreaterThan(5)
})

async function clusterBehindLink() {
  const cluster = await securedCluster({ nodes: 1 })
  await opened(new Admin({ namesrv: cluster.namesrv })).createTopic({ topic, queues: 1 })
  const { address } = leaderOf(cluster)
  return { address, link: opened(await Link.open(cluster.namesrv, [address])) }
}

test('a proxy repeats a damaged send, and delivers nothing from a damaged pull', async () => {
  const { address, link } = await clusterBehindLink()
  const { proxy, address: proxyAddress } = await startProxy(link.namesrv)
  await until('the proxy is ready', () => proxy.notReadyReason === undefined)
  const sending = damageAmount(link)
  expect(await send(proxyAddress, INTACT)).toBe(ResponseCode.SUCCESS)
  expect([sending.isDone, await read(address)]).toEqual([true, [INTACT]])

  damageAmount(link)
  await expect.poll(() => read(proxyAddress)).toEqual([INTACT])
  expect(countIn(await proxy.scrape(), 'remoting')).toBe(1)
})

test('our producer repeats a damaged send, and a backup does not keep damaged bytes', async () => {
  const { address, link } = await clusterBehindLink()
  const producer = opened(new Producer({ namesrv: link.namesrv, ...PATIENT_SENDS }))
  await producer.start()
  const sending = damageAmount(link)
  await producer.send({ topic, body: INTACT })
  expect([sending.isDone, await read(address)]).toEqual([true, [INTACT]])

  const connection = opened(new AdminConnection({ namesrv: link.namesrv }))
  const backup = { connection, group: await connection.brokerOf('broker-a'), path: join(temporaryDirectory(), 'b') }
  damageAmount(link)
  await expect(takeBackup(backup)).rejects.toThrow('a frame was damaged in transit')
})

test('a mirror copies a message again that was damaged on its way', async () => {
  const { address, link } = await clusterBehindLink()
  await send(address, INTACT)
  const standby = await site()
  const copying = damageAmount(link)
  await standby.succeed(`mirror create dr --from ${link.namesrv} -t ${topic}`)
  await expect.poll(async () => (await standby.read(topic)).map(({ body }) => body)).toEqual([INTACT])
  expect(copying.isDone).toBe(true)
})
