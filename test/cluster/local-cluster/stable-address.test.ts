/** A group behind a stable address, served by real HAProxy and by the balancer of `raftmq up`. */
import { connect } from 'node:net'
import { describe, expect, onTestFinished, test } from 'vitest'
import { Admin, Producer, PushConsumer } from '../../../src/client/index.ts'
import { LanguageCode, Version } from '../../../src/domain/client-versions.ts'
import { type Clock, systemClock } from '../../../src/lib/clock.ts'
import { unusedPorts } from '../../../src/local-cluster/free-ports.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { systemRandom } from '../../../src/lib/prng.ts'
import { ipBytes } from '../../../src/lib/hosts.ts'
import { decodeRecord } from '../../../src/message/record.ts'
import { nodeSockets, type Sockets } from '../../../src/net/sockets.ts'
import { TopicRouteData } from '../../../src/remoting/bodies/route.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { hasHaproxy, startHaproxy } from '../../../testkit/haproxy.ts'
import { stop } from '../../../testkit/java/jvm.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { hasLoopbackRange, HOSTS, leaderAmong, openGroup, openNamesrv } from '../support/three-hosts.ts'
import { raftmqUp } from '../../support/cluster.ts'

const topic = 'orders'
const CLIENT_HOST = '127.0.0.9'
const SEND_HEADER = { a: 'senders', b: topic, c: 'TBW102', d: '1', e: '0', f: '0', g: '0', h: '0' }
const queue = { consumerGroup: 'readers', topic, queueId: '0' }
const pullHeader = (queueOffset: string) => ({
  ...queue,
  queueOffset,
  maxMsgNums: '32',
  sysFlag: '4',
  commitOffset: '0',
  suspendTimeoutMillis: '0',
  subscription: '*',
  subVersion: '0',
})

async function stockAddresses(namesrv: string): Promise<ReadonlyMap<number, string>> {
  const { body } = await sendRaw(namesrv, RequestCode.GET_ROUTEINFO_BY_TOPIC, { topic: 'TBW102' })
  return TopicRouteData.decode(body).brokerDatas[0]?.brokerAddrs ?? new Map()
}

/** Its monotonic time stands still between `hold` and `release`, so that no deadline passes on a slow machine. */
function holdableClock() {
  let heldAtMs: number | undefined
  let heldMs = 0
  const clock: Clock = { ...systemClock, monotonicMs: () => (heldAtMs ?? systemClock.monotonicMs()) - heldMs }
  const hold = (): void => {
    heldAtMs = systemClock.monotonicMs()
  }
  const release = (): void => {
    if (heldAtMs !== undefined) heldMs += systemClock.monotonicMs() - heldAtMs
    heldAtMs = undefined
  }
  return { clock, hold, release }
}

async function openStableGroup(clock?: Clock) {
  const namesrv = await openNamesrv()
  const [port, healthPort = 0] = await unusedPorts(2, systemRandom)
  const stableAddress = `127.0.0.1:${port}`
  const settings = { stableAddress, healthCheckPort: healthPort, proxyProtocolTrustedSources: '127.0.0.1' }
  const nodes = await openGroup({ namesrvAddr: namesrv, ...settings }, undefined, clock)
  const statusOf = async (host: string, path: string): Promise<number> =>
    (await fetch(`http://${host}:${healthPort}${path}`)).status
  return { namesrv, stableAddress, healthPort, nodes, statusOf }
}

describe.runIf(hasLoopbackRange)('a group with a stable address', () => {
  test('is listed under it with or without a leader, and our admin client still sees each node', async () => {
    const { namesrv, stableAddress, nodes, statusOf } = await openStableGroup()
    const expected = new Map([[0, stableAddress], ...nodes.map(({ address }, at) => [at + 1, address] as const)])
    await expect.poll(() => stockAddresses(namesrv), { timeout: 30_000 }).toEqual(expected)
    const listed = await opened(new Admin({ namesrv })).nodes()
    expect(listed.map(({ address }) => address).sort()).toEqual(nodes.map(({ address }) => address))

    const checks = () =>
      Promise.all(['/health', '/leader'].flatMap((path) => HOSTS.map((host) => statusOf(host, path))))
    await expect
      .poll(async () => (await checks()).toSorted((a, b) => a - b), { timeout: 30_000 })
      .toEqual([200, 200, 200, 200, 503, 503])
    const leader = await leaderAmong(nodes)
    const [survivor = leader, other] = nodes.filter((node) => node !== leader)
    for (const node of [leader, other]) node?.broker.kill()
    await until('the survivor is unhealthy', async () => (await statusOf(survivor.host, '/health')) === 503)
    expect([...(await stockAddresses(namesrv)).values()].sort()).toEqual([stableAddress, survivor.address])
  })

  test('resets a consumer that pulls from a follower, and accepts its commits afterwards', async () => {
    const { namesrv, nodes } = await openStableGroup()
    const admin = opened(new Admin({ namesrv }))
    await admin.createTopic({ topic, queues: 1 })
    const producer = opened(new Producer({ namesrv, log: silentLog }))
    await producer.start()
    for (const body of ['a', 'b', 'c']) await producer.send({ topic, body })
    const leader = await leaderAmong(nodes)
    const address = nodes.find((node) => node !== leader)?.address ?? ''
    const pull = (queueOffset: string) => sendRaw(address, RequestCode.PULL_MESSAGE, pullHeader(queueOffset))
    const commit = (commitOffset: string) =>
      sendRaw(address, RequestCode.UPDATE_CONSUMER_OFFSET, { ...queue, commitOffset })
    await admin.createGroup('readers')
    await commit('3')
    const reset = { topic, group: 'readers', timestamp: '0', isForce: 'true' }
    expect((await sendRaw(address, RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, reset)).code).toBe(ResponseCode.SUCCESS)
    await until(
      'the follower redirects the pull',
      async () => (await pull('3')).code === ResponseCode.PULL_OFFSET_MOVED,
    )
    expect((await pull('0')).code).toBe(ResponseCode.SUCCESS)
    // Each request has its own connection, so the leader needs the follower's report of the pull.
    await until('the commit is accepted', async () => !((await commit('2')).remark ?? '').includes('reset'))
  })

  test('moves the clients of a node that stops, without failing a send or the health check', async () => {
    const { clock, hold, release } = holdableClock()
    const { namesrv, nodes, statusOf } = await openStableGroup(clock)
    onTestFinished(release)
    await opened(new Admin({ namesrv })).createTopic({ topic, queues: 1 })
    const { address, host, broker } = await leaderAmong(nodes)
    const newer = opened(new RemotingClient({ clock: systemClock, log: silentLog }))
    const older = opened(new RemotingClient({ clock: systemClock, log: silentLog }))
    const request = { code: RequestCode.SEND_MESSAGE_V2, header: SEND_HEADER, body: Buffer.from('hello') }
    const send = async (client: RemotingClient, version: number): Promise<number> =>
      (await client.invoke(address, { ...request, language: LanguageCode.JAVA, version }, 30_000)).code
    await until('the node is in service', async () => (await statusOf(host, '/health')) === 200)
    expect(await send(newer, Version.V5_3_3)).toBe(ResponseCode.SUCCESS)
    expect(await send(older, Version.V5_0_0)).toBe(ResponseCode.SUCCESS)

    // The clients have one second to move.
    hold()
    const closed = broker.close()
    let code: number = ResponseCode.SUCCESS
    while (code === ResponseCode.SUCCESS) code = await send(newer, Version.V5_3_3)
    expect(code).toBe(ResponseCode.GO_AWAY)
    // An older client would not repeat a refused send, and a balancer cuts the connections of a node that is down.
    expect(await Promise.all([send(older, Version.V5_0_0), statusOf(host, '/health')])).toEqual([
      ResponseCode.SUCCESS,
      200,
    ])
    await expect(sendRaw(address, RequestCode.GET_BROKER_CONFIG)).rejects.toThrow('ECONNREFUSED')
    release()
    await closed
  })

  test.runIf(hasHaproxy())(
    'serves a client that can reach only HAProxy, with its real address, across a failover',
    async () => {
      const { namesrv, stableAddress, healthPort, nodes } = await openStableGroup()
      const ports = { healthPort, statusPort: await freePorts(1) }
      const haproxy = startHaproxy({ bind: stableAddress, nodes: nodes.map(({ address }) => address), ...ports })
      onTestFinished(() => stop(haproxy))
      const isServed = () =>
        sendRaw(stableAddress, RequestCode.GET_BROKER_CONFIG).then(
          () => true,
          () => false,
        )
      await until('HAProxy forwards requests', isServed)
      // The nodes refuse these connections, as if a firewall hid them.
      const sockets: Sockets = {
        ...nodeSockets,
        connect: ({ host, port }, connected) =>
          connect({ host, port: HOSTS.includes(host) ? 1 : port, localAddress: CLIENT_HOST }, connected),
      }
      const options = { namesrv, sockets, log: silentLog }
      await opened(new Admin(options)).createTopic({ topic, queues: 1 })
      const received = new Set<string>()
      const consumer = opened(new PushConsumer({ ...options, group: 'readers', from: 'first' }).subscribe(topic))
      await consumer.run(({ body }) => void received.add(String(body)))
      const producer = opened(new Producer({ ...options, sendTimeoutMs: 60_000 }))
      await producer.start()
      await producer.send({ topic, body: 'before' })
      ;(await leaderAmong(nodes)).broker.kill()
      await producer.send({ topic, body: 'after' })
      await until('both messages are delivered', () => received.size === 2, 60_000)
      // ACLs, audit entries and the born host of a record all use the address of the session.
      const { body: records } = await sendRaw(stableAddress, RequestCode.PULL_MESSAGE, pullHeader('0'))
      expect(records.includes(Buffer.from(ipBytes(CLIENT_HOST)))).toBe(true)
    },
  )
})

test.runIf(hasLoopbackRange).each([true, false])(
  'every node reports the master of the routes as the store host, which mqadmin needs (stable address: %s)',
  async (isStable) => {
    const namesrv = await openNamesrv()
    const nodes = await openGroup({ namesrvAddr: namesrv, stableAddress: isStable ? '127.0.0.8:10911' : '' })
    const producer = opened(new Producer({ namesrv, log: silentLog, sendTimeoutMs: 60_000 }))
    await producer.start()
    const { offsetMessageId } = await producer.send({ topic, body: 'a' })
    const first = await leaderAmong(nodes)
    const offset = String(Number.parseInt(offsetMessageId.slice(16), 16))
    await first.broker.close()
    const others = nodes.filter((node) => node !== first)
    await leaderAmong(others)
    for (const { address } of others) {
      await until(`${address} reports the master`, async () => {
        const { code, body } = await sendRaw(address, RequestCode.VIEW_MESSAGE_BY_ID, { topic, offset })
        if (code !== ResponseCode.SUCCESS) return false
        const { ip, port } = decodeRecord(body, 0).storeHost
        return `${ip.join('.')}:${port}` === (await stockAddresses(namesrv)).get(0)
      })
    }
  },
)

test.skipIf(process.platform === 'win32')(
  'up closes the connections to a paused node and routes new ones to another',
  async () => {
    const cluster = await raftmqUp({ dir: temporaryDirectory(), stableAddress: true })
    onTestFinished(() => cluster.stop())
    const stableAddress = (await stockAddresses(cluster.namesrv)).get(0) ?? ''
    expect(cluster.nodes.map(({ address }) => address)).not.toContain(stableAddress)
    const paused = cluster.nodes.find(({ role }) => role === 'leader')?.pid ?? Number.NaN
    process.kill(paused, 'SIGSTOP')
    onTestFinished(() => void process.kill(paused, 'SIGKILL'))
    const isStored = () =>
      sendRaw(stableAddress, RequestCode.SEND_MESSAGE_V2, SEND_HEADER, 'hello').then(
        ({ code }) => code === ResponseCode.SUCCESS,
        () => false,
      )
    await until('a send to the same address succeeds', isStored, 60_000)
  },
)
