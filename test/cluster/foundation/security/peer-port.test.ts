/** Hostile input at the peer port of running nodes. */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { pack } from 'msgpackr'
import { expect, onTestFinished, test } from 'vitest'
import { LATEST_LEVEL } from '../../../../src/domain/feature-levels.ts'
import { ForwardedSession } from '../../../../src/broker/foundation/api/context.ts'
import { decodeOutcome, encodeCall } from '../../../../src/broker/foundation/forwarding/call-codec.ts'
import { proposeCommand } from '../../../../src/broker/foundation/forwarding/forwarded-commands.ts'
import { FORWARD_METHOD } from '../../../../src/broker/foundation/forwarding/forwarder.ts'
import { checkRemotingRequest } from '../../../../src/gateway/remoting/peer-requests.ts'
import { startBroker } from '../../../../src/server/main.ts'
import { readBrokerOptions } from '../../../../src/broker/foundation/config/options.ts'
import { helloOf, type LinkKind } from '../../../../src/broker/foundation/peers/peer-handshake.ts'
import {
  encodePeerFrame,
  type PeerFrame,
  PeerFrameKind,
  PeerFrameSplitter,
} from '../../../../src/broker/foundation/peers/peer-wire.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import type { Cluster } from '../../../../src/local-cluster/in-process-cluster.ts'
import { thisMachine } from '../../../../src/process/machine.ts'
import { Admin, Producer } from '../../../../src/client/index.ts'
import { systemClock } from '../../../../src/lib/clock.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import { propertiesOf } from '../../../../src/lib/properties.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { until } from '../../../support/until.ts'
import { startCluster } from '../../../support/cluster.ts'

const root = { accessKey: 'root', secretKey: 'root-secret' }

class Intruder {
  readonly frames: PeerFrame[] = []
  readonly socket: Socket

  constructor(port: number) {
    const splitter = new PeerFrameSplitter(1 << 20)
    this.socket = connect(port, '127.0.0.1').on('error', () => undefined)
    this.socket.on('data', (chunk: Buffer) => this.frames.push(...splitter.push(chunk)))
    onTestFinished(() => void this.socket.destroy())
  }

  send(kind: PeerFrameKind, meta: unknown, payload: readonly Uint8Array[] = []): void {
    this.socket.write(Buffer.concat(encodePeerFrame(kind, meta, payload)))
  }

  async request(kind: PeerFrameKind, meta: unknown, payload: readonly Uint8Array[] = []): Promise<PeerFrame> {
    this.send(kind, meta, payload)
    return until('a response', () => this.frames.shift())
  }

  greet(id: string, to: string, linkKind: LinkKind, clusterId?: string): Promise<PeerFrame> {
    const identity = {
      group: 'broker-a',
      id,
      clusterId,
      incarnation: 'x',
      peerAddress: undefined,
      brokerName: 'broker-a',
      brokerClusterName: 'DefaultCluster',
      featureLevel: 1,
      supportedLevel: LATEST_LEVEL,
      maxUnflushedBytes: 1,
      nowMs: 0,
    }
    return this.request(PeerFrameKind.hello, helloOf(identity, to, linkKind))
  }

  async closed(): Promise<void> {
    await until('the node closes the connection', () => this.socket.destroyed)
  }
}

const context = { principal: { username: '' }, session: new ForwardedSession('', 1) }

async function start(
  properties: Record<string, string>,
): Promise<{ cluster: Cluster; ports: ReadonlyMap<string, number> }> {
  const cluster = await startCluster({ properties })
  onTestFinished(() => cluster.close())
  const admin = new Admin({ namesrv: cluster.namesrv, ...root })
  const { members } = await admin.members('broker-a').finally(() => admin.close())
  return { cluster, ports: new Map(members.map(({ id, peerAddress }) => [id, Number(peerAddress?.split(':')[1])])) }
}

async function expectWorking(cluster: Cluster): Promise<void> {
  await cluster.ready()
  const producer = new Producer({ namesrv: cluster.namesrv, group: 'P', ...root })
  await producer.start()
  try {
    await producer.send({ topic: 'T', body: 'still here' })
  } finally {
    await producer.close()
  }
  expect(cluster.nodes.filter(({ status }) => status === undefined)).toEqual([])
}

test.each(['authenticationEnabled', 'authorizationEnabled'])(
  '%s without peer authentication refuses to start',
  async (key) => {
    const config = propertiesOf({ [key]: true, storePathRootDir: temporaryDirectory() }, 'a test')
    const parts = { log: silentLog, clock: systemClock, random: systemRandom, pid: process.pid }
    const rejection = {
      code: 'OPTIONS_INVALID',
      message: expect.stringMatching(/clusterSecretFile.*tls\.server\.mode=enforcing/),
    }
    await expect(startBroker(readBrokerOptions(config, thisMachine()), parts)).rejects.toMatchObject(rejection)
    const properties = { [key]: 'true', raftPeerSecretRequired: 'false' }
    await expect(startCluster({ nodes: 1, properties })).rejects.toThrow('remove raftPeerSecretRequired=false')
  },
)

test('rejects peers without the secret, bounds their buffers and still admits new members', async () => {
  const { cluster, ports } = await start({
    authenticationEnabled: 'true',
    authorizationEnabled: 'true',
    initAuthenticationUser: '{"username":"root","password":"root-secret"}',
  })
  const head = {
    code: RequestCode.AUTH_LIST_USER,
    language: 0,
    version: 0,
    oneway: false,
  }
  const forged = encodeCall(
    checkRemotingRequest,
    context,
    { ...head, fields: { AccessKey: 'root' }, body: Buffer.alloc(0), isChecked: true },
    { timeoutMs: 1_000 },
  )
  for (const [id, port] of ports) {
    const forger = new Intruder(port)
    expect((await forger.greet(id === 'n0' ? 'n1' : 'n0', id, 'service')).kind).toBe(PeerFrameKind.rejection)
    forger.send(PeerFrameKind.request, { id: 1, method: FORWARD_METHOD }, forged)
    await forger.closed()
    expect(forger.frames).toEqual([])
    const oversized = new Intruder(port)
    oversized.socket.write(Buffer.from([0, 0, 0x20, 0]))
    await oversized.closed()
  }
  const intruders = Array.from({ length: 200 }, () => new Intruder(ports.get(cluster.leader()?.id ?? '') ?? 0))
  await until('most are evicted', () => intruders.filter(({ socket }) => !socket.destroyed).length <= 64)
  await cluster.addNode()
  await expectWorking(cluster)
})

test('an admitted peer cannot crash or poison a group', async () => {
  const { cluster, ports } = await start({ raftPeerSecretRequired: 'false' })
  const commands = [
    ['topics', 'explode', []],
    ['topics', 'create', [{ topicName: 'T' }]],
    ['topics', 'create', [topicConfig('T', { readQueueNums: 2 ** 31 })]],
    ['consumerOffsets', 'commit', [[['T', 'G', 'x']]]],
    ['subscriptionGroups', 'create', [{ groupName: 'G', retryQueueNums: 'x' }]],
    ['users', 'create', [null]],
    ['constructor', 'x', []],
    [99, 'topics', 'create', []],
    ['featureLevel', 'finalize', [99]],
    7,
  ]
  const methods = ['view', FORWARD_METHOD, 'clients.report', 'clients.oneway', 'clients.invoke']
  using admin = new Admin({ namesrv: cluster.namesrv })
  const clusterId = (await admin.nodes()).map(({ runtime }) => runtime?.get('raftmq.clusterId')).find(Boolean)
  for (const [to, port] of ports) {
    // The intruder uses an unused id, because it cannot take the place of a running member.
    const service = new Intruder(port)
    expect((await service.greet('n9', to, 'service', clusterId)).kind).toBe(PeerFrameKind.welcome)
    for (const command of commands) {
      const call = encodeCall(proposeCommand, context, { body: pack(command) }, { timeoutMs: 1_000 })
      const { payload } = await service.request(PeerFrameKind.request, { id: 1, method: FORWARD_METHOD }, call)
      expect(decodeOutcome(proposeCommand.result, payload)[0]?.message).toMatch(/from a peer|malformed command/)
    }
    for (const method of methods) {
      for (const meta of [null, 7, [], { code: 10, fields: null, kind: 'heartbeat', term: 'x' }]) {
        service.send(PeerFrameKind.oneway, { method, meta })
      }
    }
    expect((await service.request(PeerFrameKind.ping, null)).kind).toBe(PeerFrameKind.pong)
    const nested = Buffer.alloc(9 + 8_000_000, 0x91)
    nested.writeUInt32BE(nested.length - 4, 0)
    nested.writeUInt8(PeerFrameKind.oneway, 4)
    nested.writeUInt32BE(nested.length - 9, 5)
    service.socket.write(nested)
    await service.closed()

    const raft = new Intruder(port)
    await raft.greet('n9', to, 'raft', clusterId)
    const base = { from: 'n9', to, session: 1, commit: 0, durable: true }
    for (const term of [2 ** 53 - 1, 2 ** 53 - 2, 2 ** 40, 2 ** 32, NaN, '9', null]) {
      raft.send(PeerFrameKind.raft, { ...base, type: 'vote', term, lastIndex: 2 ** 40, lastTerm: 1, transfer: true })
    }
    const term = 2 ** 40 + 1000
    for (const [prevIndex, prevTerm] of [
      [0, 0],
      [1, 1],
    ] as const) {
      const runs = [{ term, first: prevIndex + 1, last: prevIndex + 1 }]
      raft.send(PeerFrameKind.raft, { ...base, type: 'append', term, prevIndex, prevTerm, runs, memberships: [] })
    }
    await raft.request(PeerFrameKind.ping, null)
    raft.socket.end()
    await once(raft.socket, 'close')
  }
  await expectWorking(cluster)
  for (const node of cluster.nodes) await cluster.stop(node)
  await Promise.all(cluster.nodes.map((node) => cluster.restart(node)))
  await expectWorking(cluster)
})
