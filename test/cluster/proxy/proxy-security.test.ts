import * as fc from 'fast-check'
import { connect } from 'node:net'
import { expect, test } from 'vitest'
import { ForwardedSession, type SignedCredentials } from '../../../src/broker/foundation/api/context.ts'
import { encodeCall } from '../../../src/broker/foundation/forwarding/call-codec.ts'
import { readBrokerOptions } from '../../../src/broker/foundation/config/options.ts'
import { isObject } from '../../../src/lib/guards.ts'
import { callAsync, operations } from '../../../testkit/operations.ts'
import { Access, Admin, AdminConnection } from '../../../src/client/index.ts'
import { unusedPorts } from '../../../src/local-cluster/free-ports.ts'
import { localNamesrvOptions } from '../../../src/local-cluster/cluster-directory.ts'
import { thisMachine } from '../../../src/process/machine.ts'
import { startNamesrv } from '../../../src/process/start-namesrv.ts'
import { ClusterSecret } from '../../../src/domain/cluster-secret.ts'
import { systemRandom } from '../../../src/lib/prng.ts'
import { propertiesOf } from '../../../src/lib/properties.ts'
import { type Credentials, SigningKey } from '../../../src/net/signing-key.ts'
import { changeNamesrvOptions } from '../../../src/namesrv/options.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { RelayCode, RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { ProvingClient } from '../../../src/remoting/node-proof.ts'
import { requestSigner } from '../../../src/remoting/signature.ts'
import { startBroker } from '../../../src/server/main.ts'
import { outcomeOf } from '../../../src/gateway/routing/relay-protocol.ts'
import { certificatePath, tlsProperties } from '../../support/certificates.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { leaderOf } from '../support/cluster-state.ts'
import {
  clusterClient,
  clusterSecret,
  local,
  PATIENT_MS,
  securedCluster,
  startProxy,
  TestSession,
} from '../support/proxy-fixture.ts'

const root = { accessKey: 'root', secretKey: 'root-secret' }
const app = { accessKey: 'app', secretKey: 'app-secret' }
const accessControl = {
  authenticationEnabled: 'true',
  authorizationEnabled: 'true',
  initAuthenticationUser: '{"username":"root","password":"root-secret"}',
}
/** The body of a `RelayCode.CALL`. `name` need not be that of an operation. */
function relayed(name: string, request: unknown): Buffer {
  const context = { principal: { username: '' }, session: new ForwardedSession('10.0.0.1', 1) }
  return Buffer.concat(encodeCall({ ...operations.ping, name }, context, request, { timeoutMs: 0, sessionId: 1 }))
}

const sample = <T>(arbitrary: fc.Arbitrary<T>, numRuns: number): Promise<T[]> =>
  fc.sample(arbitrary, { seed: 38, numRuns })

function signed({ accessKey: username, secretKey }: Credentials): SignedCredentials {
  const content = Buffer.from('20260101T000000Z')
  return { username, content, signature: new SigningKey(secretKey).sign('', [content]) }
}

test('a node refuses a proxy without the cluster secret, and one that expects access control', async () => {
  const cluster = await securedCluster({ nodes: 1 })
  const refusals = [
    [await startProxy(cluster.namesrv, {}, {}), 'needs a node identity'],
    [
      await startProxy(cluster.namesrv, {}, { clusterSecret: new ClusterSecret('x'.repeat(16), 'test') }),
      'needs a node identity',
    ],
    [await startProxy(cluster.namesrv, { authenticationEnabled: true }), 'enable it on the brokers'],
  ] as const
  for (const [{ proxy }, reason] of refusals) await until(reason, () => proxy.notReadyReason?.includes(reason))

  const request = { code: RelayCode.CALL, body: relayed('ping', {}) }
  const response = await opened(new RemotingClient(local)).invoke(leaderOf(cluster).address, request, PATIENT_MS)
  expect(outcomeOf(isObject, response)[0]?.message).toContain('has not identified itself')
})

test('a proxy does not decode the body of a client without credentials', async () => {
  const cluster = await securedCluster({ nodes: 1, properties: accessControl })
  const { proxy } = await startProxy(cluster.namesrv)
  await until('the proxy is ready', () => proxy.notReadyReason === undefined)
  const request = { code: RequestCode.HEART_BEAT, body: Buffer.from('not JSON') }
  const codeFor = async (credentials?: Credentials): Promise<number> => {
    const client = opened(new RemotingClient({ credentials, ...local }))
    return (await client.invoke(`127.0.0.1:${proxy.remotingPort}`, request, PATIENT_MS)).code
  }
  expect([await codeFor(), await codeFor(root)]).toEqual([ResponseCode.NO_PERMISSION, ResponseCode.SYSTEM_ERROR])
})

test('without a cluster secret, only a node certificate identifies a proxy', async () => {
  const dir = temporaryDirectory()
  const tls = { ...tlsProperties, 'tls.server.mode': 'enforcing' }
  const namesrvOptions = changeNamesrvOptions(
    localNamesrvOptions(dir, 0),
    propertiesOf({ ...tls, clusterSecretFile: '' }, 'test'),
  )
  const namesrvAddr = `127.0.0.1:${opened(await startNamesrv(namesrvOptions, local.log)).port}`
  const [listenPort = 0, haListenPort = 0] = await unusedPorts(2, systemRandom)
  const addresses = { namesrvAddr, listenPort, haListenPort, brokerIP1: '127.0.0.1', bindAddress: '127.0.0.1' }
  const properties = propertiesOf({ ...tls, ...addresses, vipChannel: false, storePathRootDir: `${dir}/store` }, 'test')
  opened(await startBroker(readBrokerOptions(properties, thisMachine()), { ...local, random: systemRandom, pid: 1 }))
  const presenting = (name: string) => {
    const files = {
      'tls.server.certPath': certificatePath(`${name}.pem`),
      'tls.server.keyPath': certificatePath(`${name}.key`),
    }
    return startProxy(namesrvAddr, { ...tls, ...files, 'tls.enable': true }, {})
  }
  const node = await presenting('node')
  const client = await presenting('client')
  await until('the node certificate is accepted', () => node.proxy.notReadyReason === undefined)
  await until('the client certificate is refused', () => client.proxy.notReadyReason?.includes('a node certificate'))
})

test("groups verify the client's own credentials and address", async () => {
  const cluster = await securedCluster({ nodes: 1, brokers: 2, properties: accessControl })
  const { namesrv } = cluster
  await opened(new Admin({ namesrv, ...root })).createTopic({ topic: 'Orders' })
  const access = new Access(opened(new AdminConnection({ namesrv, ...root })))
  await access.createUser('app', { password: app.secretKey })
  const sourceIps = ['192.0.2.7', '127.0.0.1']
  await access.setAcl('app', [{ resource: 'Topic:Orders', actions: ['Pub'], sourceIps, decision: 'Allow' }])

  const client = await clusterClient(cluster)
  const session = new TestSession()
  const message = { topic: 'Orders', queueId: 0, body: Buffer.from('x'), bornMs: 1 }
  const a = client.broker('broker-a')
  const b = client.broker('broker-b')
  const unauthenticated = { code: 'BROKER_UNAUTHENTICATED' }
  await expect(client.authenticate(undefined, session)).rejects.toMatchObject(unauthenticated)
  const principal = await client.authenticate(signed(app), session)
  const forged = { ...signed(app), content: Buffer.from('20260101T000001Z') }
  await expect(client.authenticate(forged, session)).rejects.toMatchObject(unauthenticated)
  await callAsync(a, 'send', { principal, session }, message)
  const elsewhere = { principal, session: new TestSession('192.0.2.8') }
  await expect(callAsync(a, 'send', elsewhere, message)).rejects.toThrow('Topic:Orders from 192.0.2.8')
  // A name is worthless without its credentials, even from a proxy.
  const claimed = { principal: { username: 'root', isWhitelisted: true }, session }
  await expect(callAsync(a, 'listUsers', claimed, {})).rejects.toMatchObject(unauthenticated)
  const promoted = { principal: { ...principal, ...claimed.principal }, session }
  await expect(callAsync(a, 'listUsers', promoted, {})).rejects.toMatchObject({ code: 'BROKER_NO_PERMISSION' })
  // Every call is verified, against the users of the cluster.
  const asRoot = { principal: await client.authenticate(signed(root), session), session }
  await callAsync(b, 'updateUser', asRoot, { username: 'app', password: 'another-secret' })
  for (const group of [a, b]) {
    await expect(callAsync(group, 'send', { principal, session }, message)).rejects.toMatchObject(unauthenticated)
  }
  await callAsync(a, 'updateUser', asRoot, { username: 'app', password: app.secretKey })

  const { address } = await startProxy(namesrv, { authenticationEnabled: true, authorizationEnabled: true })
  const remoting = opened(new RemotingClient(local))
  const header = { a: 'p', b: 'Orders', c: 'TBW102', d: 4, e: 0, f: 0, g: 0, h: 0, n: 'broker-a' }
  const request = { code: RequestCode.SEND_MESSAGE_V2, header, body: Buffer.from('x') }
  const valid = requestSigner(app)(request)
  const codes = [
    request,
    valid,
    { ...valid, body: Buffer.from('y') },
    { ...valid, code: RequestCode.SEND_REPLY_MESSAGE_V2 },
  ]
  const responses = await Promise.all(codes.map((one) => remoting.invoke(address, one, PATIENT_MS)))
  const { NO_PERMISSION, SUCCESS } = ResponseCode
  expect(responses.map(({ code }) => code)).toEqual([NO_PERMISSION, SUCCESS, NO_PERMISSION, NO_PERMISSION])
})

test('fuzzing: the proxy and the relay respond to arbitrary requests and survive arbitrary bytes', async () => {
  const cluster = await securedCluster({ nodes: 1 })
  const { proxy, address } = await startProxy(cluster.namesrv)
  const client = opened(new RemotingClient(local))
  const bytes = fc.uint8Array({ maxLength: 200 }).map((array) => Buffer.from(array))

  for (const noise of await sample(bytes, 50)) {
    const length = Buffer.from([0, 0, 0, noise.length])
    const socket = connect(proxy.remotingPort, '127.0.0.1').end(
      noise.length % 2 === 0 ? noise : Buffer.concat([length, noise]),
    )
    await new Promise((resolve) =>
      socket
        .on('error', () => undefined)
        .on('close', resolve)
        .resume(),
    )
  }

  const names =
    'topic consumerGroup group producerGroup clientID queueId offset queueOffset commitOffset timestamp extraInfo maxMsgNums invisibleTime pollTime bornTime initMode sysFlag suspendTimeoutMillis subVersion delayLevel bname AccessKey Signature a b c d e f g h n'
  const value = fc.oneof(
    { weight: 30, arbitrary: fc.constantFrom('0', '1', '-1') },
    { weight: 1, arbitrary: fc.string() },
  )
  const fields = fc.record(Object.fromEntries(names.split(' ').map((name) => [name, value])))
  const groups = fc.constantFrom('broker-a', 'broker-a', '', '__proto__')
  const header = fc.tuple(fields, groups).map(([others, bname]) => ({ ...others, bname, n: bname }))
  const requests = await sample(
    fc.record({ code: fc.constantFrom(...Object.values(RequestCode)), header, body: bytes }),
    1_500,
  )
  await Promise.all(requests.map((request) => client.invoke(address, request, PATIENT_MS)))

  const node = leaderOf(cluster).address
  const hello = { code: RelayCode.HELLO, header: { brokerName: 'broker-a' } }
  expect(await new ProvingClient(client, clusterSecret).invoke(node, hello, PATIENT_MS)).toMatchObject({ code: 0 })
  const call = fc.record({
    operation: fc.constantFrom(...Object.keys(operations), 'constructor'),
    request: fc.jsonValue(),
  })
  const body = fc.oneof(
    bytes,
    call.map(({ operation, request }) => relayed(operation, request)),
  )
  const frames = await sample(
    fc.record({ code: fc.constantFrom(RelayCode.CALL, RelayCode.CALL, RelayCode.CLOSE), body }),
    1_000,
  )
  await Promise.all(frames.map((frame) => client.invoke(node, frame, PATIENT_MS)))

  const probe = { code: RequestCode.GET_MAX_OFFSET, header: { topic: 'TBW102', queueId: 0, bname: 'broker-a' } }
  expect(await client.invoke(address, probe, PATIENT_MS)).toMatchObject({ code: 0 })
})

test("a node's own proxy port applies its users and ACLs", async () => {
  const [port = 0] = await unusedPorts(1, systemRandom)
  const properties = { ...accessControl, remotingListenPort: String(port) }
  const cluster = await securedCluster({ nodes: 1, grpc: true, properties })
  const asRoot = { namesrv: cluster.namesrv, credentials: () => root }
  await opened(new Admin(asRoot)).createTopic({ topic: 'orders', queues: 1 })
  const header = { a: 'senders', b: 'orders', c: 'TBW102', d: '1', e: '0', f: '0', g: '0', h: '0' }
  const send = async (credentials?: Credentials): Promise<number> => {
    const client = opened(new RemotingClient({ ...local, credentials }))
    const request = { code: RequestCode.SEND_MESSAGE_V2, header, body: Buffer.from('a') }
    return (await client.invoke(`127.0.0.1:${port}`, request, PATIENT_MS)).code
  }
  expect(await send(root)).toBe(ResponseCode.SUCCESS)
  for (const stranger of [undefined, app, { ...root, secretKey: 'wrong' }]) {
    expect(await send(stranger)).toBe(ResponseCode.NO_PERMISSION)
  }
})

test('a node and a proxy each enforce the connection quota of a user', async () => {
  const cluster = await securedCluster({ nodes: 1, properties: accessControl })
  const connection = opened(new AdminConnection({ namesrv: cluster.namesrv, ...root }))
  const access = new Access(connection)
  await until('the root user exists', () => access.users().catch(() => undefined))
  await access.createUser(app.accessKey, { password: app.secretKey })
  await new Admin(connection).setQuota({ type: 'user', name: app.accessKey, connections: 2 })
  const { address: proxy } = await startProxy(cluster.namesrv, { authenticationEnabled: true })
  const heartbeat = { code: RequestCode.HEART_BEAT, body: Buffer.from('{"clientID":"c"}') }
  for (const address of [leaderOf(cluster).address, proxy]) {
    const codes: number[] = []
    for (let count = 0; count < 3; count++) {
      const client = opened(new RemotingClient({ ...local, credentials: app }))
      codes.push((await client.invoke(address, heartbeat, PATIENT_MS)).code)
    }
    expect(codes).toEqual([ResponseCode.SUCCESS, ResponseCode.SUCCESS, ResponseCode.SYSTEM_BUSY])
  }
})
