/** `raftmq proxy` with two I/O threads. Each new connection goes to the one that has fewer. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { afterEach, beforeAll, expect, onTestFinished, test } from 'vitest'
import { WebSocket } from 'ws'
import { Access } from '../../src/client/admin/access/access.ts'
import { AdminConnection } from '../../src/client/admin/base/connection.ts'
import { Admin, Producer } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { GrpcClient, message } from '../../testkit/grpc-client.ts'
import { freePorts } from '../../testkit/ports.ts'
import { bodies as amqpBodies, Client } from '../gateway/amqp/harness.ts'
import { bodies, receiveAll } from '../gateway/grpc/harness.ts'
import { Clients, eventually, PERSISTENT } from '../gateway/mqtt/harness.ts'
import { opened } from '../support/open.ts'
import { buildPackage, PackageProcesses } from '../support/package-processes.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { startCluster } from '../support/cluster.ts'

const processes = new PackageProcesses()
beforeAll(buildPackage)
afterEach(() => processes.end())

const clusterSecretFile = (): string => {
  const path = join(temporaryDirectory(), 'secret')
  writeFileSync(path, 'the secret of the test cluster')
  return path
}

function launch(namesrv: string, first: number, secretFile = '') {
  const ports = ['grpc', 'remoting', 'mqtt', 'amqp', 'metrics']
  const settings = [
    'requestHoldMs=60000',
    'mqttNodeTimeoutMs=60000',
    'grpcClientConsumerMinLongPollingTimeoutMillis=0',
    `clusterSecretFile=${secretFile}`,
  ]
  const run = processes.raftmq(temporaryDirectory(), [
    ...`proxy -n ${namesrv} --workers 2 --bind-address 127.0.0.1`.split(' '),
    ...ports.flatMap((name, at) => [`--${name}-port`, String(first + at)]),
    ...settings.flatMap((setting) => ['--set', setting]),
  ])
  const address = (name: string): string => `127.0.0.1:${first + ports.indexOf(name)}`
  return {
    run,
    address,
    /** The values of the series that match `series`. */
    metric: async (series: string): Promise<number[]> => {
      const text = await (
        await fetch(`http://${address('metrics')}/metrics`, { headers: { connection: 'close' } })
      ).text()
      return Array.from(text.matchAll(new RegExp(`^${series}.* (\\S+)$`, 'gm')), ([, value]) => Number(value))
    },
  }
}

const areAllSet = (flags: readonly number[]): boolean => flags.length > 0 && flags.every((flag) => flag === 1)

async function proxyOf(namesrv: string, secretFile: string) {
  const proxy = launch(namesrv, await freePorts(5), secretFile)
  await proxy.run.waitForOutput('startup successfully')
  await expect.poll(() => proxy.metric('raftmq_proxy_leader_connected'), eventually).toSatisfy(areAllSet)
  return proxy
}

test('serves every protocol and two groups, with clients that span threads, through a leader kill', async () => {
  const properties = { mqttNodeTimeoutMs: '60000', transactionCheckInterval: '200', transactionTimeOut: '100' }
  const secretFile = clusterSecretFile()
  const secured = { clusterSecretFile: secretFile, ...properties }
  const cluster = opened(await startCluster({ brokers: 2, flush: 'async', properties: secured }))
  const admin = opened(new Admin({ namesrv: cluster.namesrv }))
  for (const topic of ['sdk', 'plain']) await admin.createTopic({ topic })
  await admin.createTopic({ topic: 'half', messageType: 'TRANSACTION' })
  const { run, address, metric } = await proxyOf(cluster.namesrv, secretFile)
  const grpcConnections = (): Promise<number[]> => metric('raftmq_proxy_connections.*"grpc"')
  const byThread = (): Promise<number[]> => metric('raftmq_io_thread_connections')

  const script = new URL('../gateway/grpc/sdk-client.mjs', import.meta.url)
  const sdk = fork(script, [address('grpc'), 'sdk'], { execArgv: [] })
  onTestFinished(() => void sdk.kill('SIGKILL'))
  const exited = once(sdk, 'exit')
  const received = async (): Promise<unknown> => (await Promise.race([once(sdk, 'message'), exited]))[0]
  expect(await received()).toBe('before')
  cluster.kill(present(cluster.leader('broker-a'), 'a leader'))
  sdk.send('continue')
  expect(await received()).toBe('after')
  sdk.kill('SIGKILL')
  await expect.poll(byThread, eventually).toEqual([0, 0])

  // One gRPC client, whose telemetry stream is at the other thread than its send.
  const [one, two] = [0, 1].map(() =>
    opened(new GrpcClient(address('grpc'), { headers: { 'x-mq-client-id': 'split' } })),
  )
  if (one === undefined || two === undefined) throw new Error('no clients')
  const { first, commands } = one.asProducer()
  await first
  expect((await two.send(message('half', 'pending', { messageType: 4 }))).code).toBe('OK')
  expect(await byThread()).toEqual([1, 1])
  await expect.poll(grpcConnections, eventually).toEqual([2])
  await until('a transaction check', () => commands.some((command) => command.recoverOrphanedTransactionCommand))
  await one.receive('plain', 'group', { longPollingTimeout: { seconds: 0 } })
  const producer = opened(new Producer({ namesrv: address('remoting') }))
  await producer.start()
  await producer.send({ topic: 'plain', body: 'remoting' })
  const messages = await receiveAll(one, ['plain', 'group'], 1, { autoRenew: true })
  expect([bodies(messages), (await two.settle('AckMessage', 'group', messages[0])).code]).toEqual([['remoting'], 'OK'])

  const mqtt = opened(new Clients([address('mqtt')]))
  const old = await mqtt.connect({ clientId: 'device', ...PERSISTENT })
  await old.subscribe('commands')
  const device = await mqtt.connect({ clientId: 'device', ...PERSISTENT })
  await old.closed
  await (await mqtt.connect()).publish('commands', 'end')
  expect(await device.receiveUntil('end')).toEqual([])
  await expect.poll(() => metric('raftmq_mqtt_connections'), eventually).toEqual([2])
  const webSocket = new WebSocket(`ws://${address('mqtt')}`, 'mqtt')
  await once(webSocket, 'open')
  webSocket.terminate()

  const orders = await new Client({ amqp: address('amqp') }, 0).receiver('orders')
  await new Client({ amqp: address('amqp') }, 0).send('orders', 'amqp')
  expect(amqpBodies(await orders.take(1))).toEqual(['amqp'])
  await expect.poll(() => metric('raftmq_amqp_connections'), eventually).toEqual([2])

  run.child.kill('SIGTERM')
  expect((await device.next('disconnect')).reasonCode).toBe(0x8b)
  expect(await run.exit).toBe(0)
})

test("shares a user's connection quota between the threads", async () => {
  const secretFile = clusterSecretFile()
  const initAuthenticationUser = '{"username":"root","password":"root-secret"}'
  const properties = { authenticationEnabled: 'true', initAuthenticationUser, clusterSecretFile: secretFile }
  const cluster = opened(await startCluster({ nodes: 1, properties: { mqttNodeTimeoutMs: '60000', ...properties } }))
  const connection = opened(
    new AdminConnection({ namesrv: cluster.namesrv, accessKey: 'root', secretKey: 'root-secret' }),
  )
  const access = new Access(connection)
  await until('the root user exists', () => access.users().catch(() => undefined))
  await access.createUser('app', { password: 'app-secret' })
  await new Admin(connection).setQuota({ type: 'user', name: 'app', connections: 1 })
  const { address, metric } = await proxyOf(cluster.namesrv, secretFile)
  const mqtt = opened(new Clients([address('mqtt')]))
  const app = { username: 'app', password: Buffer.from('app-secret') }
  const settled = () => expect.poll(() => metric('raftmq_mqtt_connections'), eventually).toEqual([1])

  const old = await mqtt.connect({ ...app, clientId: 'device' })
  await settled()
  const device = await mqtt.connect({ ...app, clientId: 'device' })
  await old.closed
  await settled()
  const other = async () => (await mqtt.open().connect({ ...app, clientId: 'other' })).reasonCode
  expect([await other(), await other()]).toEqual([0x89, 0x89])
  await device.disconnect()
  await expect.poll(other, eventually).toBe(0)
})

test('stops with one error if a port is in use', async () => {
  const first = await freePorts(5)
  const server = opened(createServer().listen(first + 1, '127.0.0.1'))
  await once(server, 'listening')
  const { run } = launch('127.0.0.1:1', first)
  expect(await run.exit).toBe(1)
  expect(run.errors().match(/^raftmq: .*/gm)).toEqual([
    expect.stringMatching(/cannot listen on .*\(remotingListenPort\).* in use/),
  ])
})
