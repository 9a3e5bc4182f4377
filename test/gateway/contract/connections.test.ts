/** What every protocol does before and at authentication. */
import { afterEach, expect, test, vi } from 'vitest'
import { Inbound } from '../../../src/net/inbound.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { GrpcClient, type GrpcClientOptions, message, methodNamed } from '../../../testkit/grpc-client.ts'
import { opened } from '../../support/open.ts'
import { Client as AmqpClient } from '../amqp/harness.ts'
import { addressesOf, Clients } from '../mqtt/harness.ts'
import { sharedCluster } from '../../support/cluster.ts'

const user = { username: 'root', password: 'secret' }
const login = { username: user.username, password: Buffer.from(user.password) }
// One test replaces methods of the listener layer, which it cannot do on a thread.
const properties = { ioThreads: '0', authenticationEnabled: 'true', initAuthenticationUser: JSON.stringify(user) }
const cluster = sharedCluster({ nodes: 1, grpc: true, mqtt: true, amqp: true, properties })

afterEach(() => void vi.restoreAllMocks())

const grpc = (options: GrpcClientOptions): GrpcClient => opened(new GrpcClient(cluster.grpc ?? '', options))
const mqtt = () => opened(new Clients(addressesOf(cluster))).open()

test('gRPC decodes no request without credentials, and still returns its receipt', async () => {
  const decode = vi.spyOn(methodNamed('SendMessage').request, 'decode')
  expect((await grpc({}).send(message('orders', 'x'))).code).toBe('UNAUTHORIZED')
  expect(decode).not.toHaveBeenCalled()
  const { reply } = await grpc({}).call('ChangeInvisibleDuration', { topic: { name: 't' }, receiptHandle: 'receipt' })
  expect(reply).toMatchObject({ receiptHandle: 'receipt' })
})

test('gRPC rejects a stale signature and says why', async () => {
  const outcome = await grpc({ user, headers: { 'x-mq-date-time': '20210309T195445Z' } }).call('Heartbeat', {})
  expect([outcome.code, outcome.details]).toEqual(['UNAUTHORIZED', expect.stringContaining('the signature is stale')])
})

test('MQTT limits the user properties that it decodes before authentication', async () => {
  const userProperties = Object.fromEntries(Array.from({ length: 129 }, (_, at) => [`k${at}`, 'v']))
  expect((await mqtt().connect({ properties: { userProperties } })).reasonCode).toBe(0x97)
})

test('every protocol refuses a user with too many connections by its retriable error', async () => {
  const refuse = (username?: string): string | undefined => (username === user.username ? 'too many' : undefined)
  vi.spyOn(Inbound.prototype, 'refusalOf').mockImplementation(refuse)
  vi.spyOn(Inbound.prototype, 'authenticated').mockImplementation(refuse)
  expect((await grpc({ user }).call('Heartbeat', {})).code).toBe('TOO_MANY_REQUESTS')
  expect((await mqtt().connect(login)).reasonCode).toBe(0x89)
  expect(await new AmqpClient(cluster, 0, user).closed).toBeDefined()
  const credentials = { accessKey: user.username, secretKey: user.password }
  const remoting = opened(new RemotingClient({ clock: systemClock, log: silentLog, credentials }))
  const response = await remoting.invoke(
    cluster.nodes[0]?.address ?? '',
    { code: RequestCode.GET_BROKER_CONFIG },
    60_000,
  )
  expect([response.code, response.remark]).toEqual([ResponseCode.SYSTEM_BUSY, 'too many'])
})
