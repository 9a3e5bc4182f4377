/**
 * Every changing operation is delivered late through every gateway that serves it. The requests are generated from the
 * declarations, and the nodes only record what reaches a handler, so a new operation is covered without an example.
 */
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { features } from '../../../../src/broker/features.ts'
import { defineFeature } from '../../../../src/broker/foundation/api/feature.ts'
import { type Expiry, intercept } from '../../../../src/broker/foundation/api/operation.ts'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import { CLIENT_TIMEOUT_MS } from '../../../../src/domain/wait-limits.ts'
import { API_BASE, routes } from '../../../../src/http-api/api/routes.ts'
import { present } from '../../../../src/lib/assert.ts'
import { sleep, systemClock } from '../../../../src/lib/clock.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import { localNamesrvOptions } from '../../../../src/local-cluster/cluster-directory.ts'
import { FaultyNetwork, type NetworkFaults } from '../../../../src/local-cluster/faults/faulty-network.ts'
import { FaultyThreads } from '../../../../src/local-cluster/faults/faulty-threads.ts'
import { NodeTap } from '../../../../src/local-cluster/faults/node-tap.ts'
import { pausableClock } from '../../../../src/local-cluster/faults/pausable-clock.ts'
import { Namesrv } from '../../../../src/namesrv/namesrv.ts'
import { nodeTextFiles } from '../../../../src/namesrv/text-files.ts'
import { nodeSockets } from '../../../../src/net/sockets.ts'
import { startNamesrv } from '../../../../src/process/start-namesrv.ts'
import { RemotingClient } from '../../../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../../../src/remoting/codes.ts'
import { startBroker } from '../../../../src/server/main.ts'
import { callAsync, operationsByName } from '../../../../testkit/operations.ts'
import { freePorts } from '../../../../testkit/ports.ts'
import { Api, consoleOf } from '../../http-api/harness.ts'
import { clusterSecret, local, startProxy, TestSession } from '../../support/proxy-fixture.ts'
import { nodeConfiguration } from '../../../support/cluster.ts'
import { opened } from '../../../support/open.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { until, untilPasses } from '../../../support/until.ts'
import { HoldingLink } from '../../../support/holding-link.ts'
import { type LateDriver, lateDrivers, type Ports, SUBJECT } from '../../support/late-drivers.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'

const HOLD_MS = 2_500
const changes = [...operationsByName.values()].filter(({ expires, isInternal }) => expires && isInternal !== true)

/** A process whose timers and sockets can be stopped. */
function pausable() {
  const clock = pausableClock(systemClock)
  const sockets = new FaultyNetwork(systemClock)
  const threadAgent = new FaultyThreads({ tap: new NodeTap(systemClock).shared, recording: undefined })
  const network = {
    parts: { wrapSockets: sockets.wrap, threadAgent },
    set(faults: NetworkFaults): void {
      sockets.set(faults)
      threadAgent.set({ network: faults })
    },
  }
  const setPaused = (isPaused: boolean): void => {
    clock.setPaused(isPaused)
    network.set({ isPaused })
  }
  return { clock, network, setPaused }
}

/** A group of three and a proxy. `executed` lists the changes of clients, which have no effect once it is `armed`. */
async function start() {
  const state = { isArmed: false, executed: new Set<string>(), unstamped: new Set<string>() }
  const recorder = defineFeature({
    directory: 'extensions/recorder',
    interceptors: () =>
      changes.map((operation) =>
        intercept(operation, (next) => (request, context, done) => {
          if (!state.isArmed || context.protocolRequest === undefined) return next(request, context, done)
          // An AMQP client needs a lease and a consumer before it can delete a subscription.
          const isPreparation = context.protocolRequest.name === 'AMQP' && operation.expires !== 'withTerm'
          if (isPreparation) return next(request, context, done)
          state.executed.add(operation.name)
          if (context.arrival === undefined) state.unstamped.add(operation.name)
          throw brokerError('BROKER_REJECTED', 'recorded')
        }),
      ),
  })
  const directory = temporaryDirectory()
  const namesrv = opened(await startNamesrv(localNamesrvOptions(directory, 0), local.log))
  const namesrvAddr = `127.0.0.1:${namesrv.port}`
  const base = await freePorts(15)
  const nodes = await Promise.all(
    [0, 1, 2].map(async (id) => {
      const ports: Ports = { remoting: base + 3 + id, grpc: base + 6 + id, mqtt: base + 9 + id, amqp: base + 12 + id }
      const properties = {
        brokerName: 'broker-a',
        enableDLegerCommitLog: true,
        dLegerSelfId: `n${id}`,
        dLegerPeers: [0, 1, 2].map((peer) => `n${peer}-127.0.0.1:${base + peer}`).join(';'),
        storePathRootDir: join(directory, `n${id}`),
        namesrvAddr,
        brokerIP1: '127.0.0.1',
        bindAddress: '127.0.0.1',
        listenPort: ports.remoting,
        vipChannel: false,
        enableProxy: true,
        grpcServerPort: ports.grpc,
        grpcMessageTypeCheck: false,
        enableMqtt: true,
        mqttPort: base + 9 + id,
        enableAmqp: true,
        amqpPort: base + 12 + id,
        proposalTimeoutMs: HOLD_MS,
      }
      const { clock, network, setPaused } = pausable()
      const parts = { log: local.log, clock, random: systemRandom, pid: process.pid, clusterSecret }
      const deps = { ...parts, ...network.parts, features: [...features, recorder] }
      const broker = await startBroker(nodeConfiguration(properties), deps)
      opened({ close: () => (setPaused(false), broker.kill(), broker.ended.then(() => undefined)) })
      return { broker, ports, network, setPaused }
    }),
  )
  const leaderOtherThan = (other?: object) =>
    until('a leader', () =>
      nodes.find((node) => node !== other && node.broker.status.role === 'leader' && node.broker.status.isReady),
    )
  const own = { principal: { username: '' }, session: new TestSession() }
  await untilPasses(async () =>
    callAsync((await leaderOtherThan()).broker.api, 'updateTopics', own, { topics: [topicConfig(SUBJECT.topic, {})] }),
  )
  state.isArmed = true

  async function proxied() {
    const { clock, network, setPaused } = pausable()
    const { sockets } = network.parts.wrapSockets({ sockets: nodeSockets, peerSockets: nodeSockets })
    const parts = { clusterSecret, clock, sockets }
    const { proxy } = await startProxy(namesrvAddr, { requestHoldMs: HOLD_MS, grpcMessageTypeCheck: false }, parts)
    return { ports: { remoting: present(proxy.remotingPort, 'a port'), grpc: proxy.grpcPort }, setPaused }
  }

  /** Connects each driver through a link of its own, and checks that all of its requests are executed when on time. */
  async function connect(ports: Ports, isProxy = false) {
    const clients = []
    for (const driver of lateDrivers.filter((one) => !isProxy || one.isProxied)) {
      const link = opened(await HoldingLink.to(present(ports[driver.port], 'a port')))
      const served = changes.filter((operation) => driver.serves(operation, isProxy))
      const client = { driver, link, served, deliver: driver.connect(link.port, served) }
      await expectOnTime(client)
      clients.push(client)
    }
    return clients
  }

  async function expectOnTime({ driver, served, deliver }: Client): Promise<void> {
    state.executed.clear()
    await untilPasses(async () => {
      await deliver()
      const missing = served.filter(({ name }) => !state.executed.has(name)).map(({ name }) => name)
      expect(missing, `not executed on time through ${driver.name}`).toEqual([])
    }, 20_000)
    expect([...state.unstamped], `without their arrival through ${driver.name}`).toEqual([])
  }

  /** Checks that none of the changes that expire in one of these ways has been executed. */
  function expectRefused(...expired: readonly Expiry[]): void {
    const executed = changes.filter(({ name }) => state.executed.has(name))
    expect(
      executed
        .filter(({ expires }) => expired.some((one) => one === expires))
        .map(({ name }) => name)
        .join(),
    ).toBe('')
    expect(executed.map(({ name }) => name)).toEqual(expect.arrayContaining(['ack', 'endTransaction']))
  }

  return { namesrvAddr, state, nodes, leaderOtherThan, proxied, connect, expectOnTime, expectRefused }
}

interface Client {
  readonly driver: LateDriver
  readonly served: typeof changes
  readonly deliver: () => Promise<unknown>
}

const makesRoundTrips = ({ driver }: Client): boolean => driver.port === 'remoting' || driver.port === 'grpc'

test('every change that expires with its term has a driver', () => {
  const unserved = changes.filter((operation) => !lateDrivers.some((driver) => driver.serves(operation, false)))
  expect(unserved.filter(({ expires }) => expires === 'withTerm').map(({ name }) => name)).toEqual([])
})

describe('a change whose caller may have given up is not executed', () => {
  test.each(['leader', 'follower', 'proxy'])('after a pause of the %s', async (role) => {
    const { state, nodes, leaderOtherThan, proxied, connect, expectOnTime, expectRefused } = await start()
    const leader = await leaderOtherThan()
    const node =
      role === 'leader'
        ? leader
        : present(
            nodes.find((one) => one !== leader),
            'a follower',
          )
    const paused = role === 'proxy' ? await proxied() : node
    const clients = await connect(paused.ports, role === 'proxy')
    state.executed.clear()
    paused.setPaused(true)
    const delivered = clients.map(({ deliver }) => deliver())
    await sleep(systemClock, CLIENT_TIMEOUT_MS + 1_500)
    if (role === 'leader') await leaderOtherThan(leader)
    paused.setPaused(false)
    await Promise.all(delivered)
    expectRefused('atDeadline', 'withTerm')
    for (const client of clients) await expectOnTime(client)
  })

  test.each(['follower', 'proxy'])('after a delay between a %s and the leader', async (role) => {
    const { state, nodes, leaderOtherThan, proxied, connect, expectOnTime, expectRefused } = await start()
    const leader = await leaderOtherThan()
    const follower = present(
      nodes.find((one) => one !== leader),
      'a follower',
    )
    const { ports } = role === 'proxy' ? await proxied() : follower
    // The other gateways repeat the change for a client that still waits.
    const clients = (await connect(ports, role === 'proxy')).filter(makesRoundTrips)
    state.executed.clear()
    if (role === 'proxy') leader.network.set({ reachesOnlyPeers: true })
    else follower.network.set({ holdsPeerWrites: true })
    const delivered = clients.map(({ deliver }) => deliver())
    // Long enough for the deadlines, and short enough to keep the link open.
    await sleep(systemClock, CLIENT_TIMEOUT_MS + 1_000)
    for (const { network } of nodes) network.set({})
    await Promise.all(delivered)
    await until('the delayed calls have arrived', () => state.executed.has('endTransaction'))
    await sleep(systemClock, 200)
    // These were executed on time, by the node that received them.
    for (const { name, runsOn } of changes) if (runsOn === 'node') state.executed.delete(name)
    expectRefused('atDeadline', 'withTerm')
    for (const client of clients) await expectOnTime(client)
  })

  test('after a pause of the server of the HTTP API', async () => {
    const { namesrvAddr, state } = await start()
    const clock = pausableClock(systemClock)
    const { url } = opened(await consoleOf(namesrvAddr, { clock }))
    const link = opened(await HoldingLink.to(Number(new URL(url).port)))
    const api = new Api({ url: `http://127.0.0.1:${link.port}` })
    const expiring = Object.entries(routes).filter(
      ([name, { kind }]) => kind === 'audited' || kind === 'destructive' || /^(send|receive)Messages?$/.test(name),
    )
    const expectDeletedOnTime = () =>
      untilPasses(async () => {
        await api.status('deleteTopic', { topic: SUBJECT.topic })
        expect([...state.executed].join()).toContain('deleteTopic')
        state.executed.clear()
      }, 20_000)
    await expectDeletedOnTime()
    clock.setPaused(true)
    link.hold()
    const codes = expiring.map(async ([name, { method, path }]) => {
      const response = await fetch(api.url + API_BASE + path.replaceAll(/:\w+/g, SUBJECT.topic), { method })
      return `${name}: ${response.status} ${JSON.parse(await response.text()).error?.code}`
    })
    await sleep(systemClock, CLIENT_TIMEOUT_MS + 1_500)
    link.release()
    clock.setPaused(false)
    expect(await Promise.all(codes)).toEqual(expiring.map(([name]) => `${name}: 503 CONSOLE_EXPIRED`))
    expect([...state.executed]).toEqual([])
    await expectDeletedOnTime()
  })

  test('after a pause of a name server', async () => {
    const { clock, network, setPaused } = pausable()
    const { sockets } = network.parts.wrapSockets({ sockets: nodeSockets, peerSockets: nodeSockets })
    const options = localNamesrvOptions(temporaryDirectory(), 0)
    const namesrv = opened(new Namesrv({ options, files: nodeTextFiles, clock, sockets, log: local.log }))
    await namesrv.start()
    const client = opened(new RemotingClient({ clock: systemClock, log: local.log }))
    const call = (code: number, value = '') =>
      client.invoke(`127.0.0.1:${namesrv.port}`, { code, header: { namespace: 'n', key: 'k', value } }, 60_000)
    await call(RequestCode.PUT_KV_CONFIG, 'kept')
    setPaused(true)
    const late = Promise.all([call(RequestCode.PUT_KV_CONFIG, 'late'), call(RequestCode.DELETE_KV_CONFIG)])
    const read = call(RequestCode.GET_KV_CONFIG)
    await sleep(systemClock, CLIENT_TIMEOUT_MS + 1_500)
    setPaused(false)
    expect((await late).map(({ code }) => code)).toEqual(Array(2).fill(ResponseCode.SERVICE_NOT_AVAILABLE))
    expect((await read).fields.get('value')).toBe('kept')
    await untilPasses(async () => expect(await call(RequestCode.DELETE_KV_CONFIG)).toMatchObject({ code: 0 }))
  })

  test('after a partition that has deposed the leader', async () => {
    const { state, leaderOtherThan, connect, expectOnTime, expectRefused } = await start()
    const leader = await leaderOtherThan()
    const clients = await connect(leader.ports)
    state.executed.clear()
    for (const { link } of clients) link.hold()
    const delivered = clients.map(({ deliver }) => deliver())
    leader.network.set({ isIsolated: true })
    const { term } = (await leaderOtherThan(leader)).broker.status
    leader.network.set({})
    await until(
      'the old leader follows',
      () => leader.broker.status.term >= term && leader.broker.status.leader !== null,
    )
    for (const { link } of clients) link.release()
    await Promise.all(delivered)
    expectRefused('withTerm')
    for (const client of clients) await expectOnTime(client)
  })
})

test('a deposed leader serves the first request on a connection that has been idle since its term', async () => {
  const { state, nodes, leaderOtherThan, connect } = await start()
  const leader = await leaderOtherThan()
  const clients = (await connect(leader.ports)).filter(makesRoundTrips)
  for (const { link } of clients) link.upstreamBytes = 0
  leader.network.set({ isIsolated: true })
  await leaderOtherThan(leader)
  leader.network.set({})
  await until('all follow', () => nodes.every(({ broker }) => broker.status.leader === leader.broker.status.leader))
  await until('the clients have answered', () => clients.every(({ link }) => link.upstreamBytes > 0))
  await sleep(systemClock, 200)
  for (const { deliver, served } of clients) {
    state.executed.clear()
    await deliver()
    expect(
      served
        .filter(({ name }) => !state.executed.has(name))
        .map(({ name }) => name)
        .join(),
    ).toBe('')
  }
})
