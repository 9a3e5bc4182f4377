/** Runs set-ups that are written for apache/rocketmq on our image, with Compose, Testcontainers and `docker run`. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { runJava } from '../../testkit/java/jvm.ts'
import { programClassPath } from '../../testkit/java/maven.ts'
import { commandsOf } from '../docs/pages.ts'
import { eventually, repository, run, sandbox, shell } from './tools.ts'

const IMAGE = `raftmq:${JSON.parse(readFileSync(join(repository, 'package.json'), 'utf8')).version}`
const FILES = join(repository, 'test/deploy/rocketmq-image')
const STORE = '/home/rocketmq/store'

const compose = (line: string): Promise<string> => shell(`docker compose -f ${FILES}/compose.yaml ${line}`, { IMAGE })

/** The bodies that the stock consumer of ImageTest.java has received. */
async function java(...args: string[]): Promise<string[]> {
  const classPath = await programClassPath('testcontainers-2', join(FILES, 'ImageTest.java'))
  // Without any of these, Testcontainers may pull an image.
  const environment = {
    TESTCONTAINERS_RYUK_DISABLED: 'true',
    TESTCONTAINERS_CHECKS_DISABLE: 'true',
    TESTCONTAINERS_HOST_OVERRIDE: 'localhost',
  }
  const options = { classPath, main: 'ImageTest', arguments: args, environment, home: sandbox('SCRATCH') }
  const { code, stdout, stderr } = await runJava(options, 600_000)
  expect(code, stderr).toBe(0)
  return stdout.match(/(?<=^received ).*/gm) ?? []
}

/** Starts a container, and returns its output once the broker has started or the container has exited. */
async function startBroker(options: string, command = 'sh mqbroker'): Promise<{ id: string; output: string }> {
  const id = (await shell(`docker run -d ${options} ${IMAGE} ${command}`)).trim()
  onTestFinished(async () => void (await shell(`docker rm -f ${id}`)))
  const output = await eventually(async () => {
    const text = await shell(`docker logs ${id} 2>&1`)
    expect(text).toMatch(/The broker.*boot success|^raftmq: /m)
    return text
  })
  return { id, output }
}

/** A directory of the host, prepared by a script that runs in it. */
const directory = async (script: string): Promise<string> =>
  (await shell(`cd "$(mktemp -d -p ${sandbox('SCRATCH')})"; chmod 755 .; ${script}; pwd`)).trim()

beforeAll(async () => {
  if (process.env['DEPLOY_USES_DIST'] === undefined) await shell(`docker build -f deploy/Dockerfile -t ${IMAGE} .`)
})

test("the guide's commands start a broker and create a topic", async () => {
  onTestFinished(async () => void (await shell('docker rm -f rocketmq')))
  await shell(commandsOf('rocketmq-image.md', "Replace RocketMQ's image").join('\n'))
  expect(await java('exchange', '127.0.0.1:9876', 'orders', 'guide')).toEqual(['guide'])
})

test('a Compose file serves remoting and gRPC clients, and keeps its messages in its volume', async () => {
  onTestFinished(async () => void (await compose('down --volumes')))
  await compose('up -d').catch(async (error: Error) => expect.fail(`${error.message}\n${await compose('logs')}`))
  expect(await java('exchange', '127.0.0.1:9876', 'orders', 'first')).toEqual(['first'])
  const script = `
    const { Producer, SimpleConsumer } = require('rocketmq-client-nodejs')
    const options = { endpoints: '127.0.0.1:8081', namespace: '', logger: console }
    const producer = new Producer(options)
    const consumer = new SimpleConsumer({ ...options, consumerGroup: 'billing', subscriptions: new Map([['payments', '*']]), awaitDuration: 5000 })
    Promise.all([producer.startup(), consumer.startup()]).then(async () => {
      await consumer.receive(1)
      await producer.send({ topic: 'payments', body: Buffer.from('gRPC') })
      for (;;) for (const { body } of await consumer.receive(1)) process.stdout.write('received ' + body, () => process.exit(0))
    })`
  const node = ['90', process.execPath, '--input-type=commonjs', '--eval', script]
  expect(await eventually(() => run('timeout', node))).toContain('received gRPC')
  expect(await compose('exec -T broker cat /proc/1/status')).toMatch(/^Uid:\t1000\t/m)

  await compose('down')
  expect(await shell(`docker run --rm -v shop_logs:/logs ${IMAGE} cat /logs/rocketmqlogs/broker.log`)).toContain(
    '"stopped"',
  )
  await compose('up -d namesrv broker')
  await eventually(() => compose('exec -T broker sh mqadmin topicRoute -t orders'))
  expect(await java('exchange', '127.0.0.1:9876', 'orders', 'second')).toEqual(['first', 'second'])
})

test.each(['ports', 'log'])('Testcontainers waits for the %s, and publishes the mapped port', async (wait) => {
  expect(await java(wait, IMAGE)).toEqual(['mapped'])
})

test.each([
  ['sh mqbroker', '1000'],
  ['sh mqbroker', '0'],
  ['--verbose broker', '1000'],
])("%s as user %s refuses RocketMQ's store and leaves it untouched", async (command, user) => {
  const store = await directory('mkdir commitlog consumequeue; touch lock checkpoint; chown -R 3000:3000 .')
  const state = `find ${store} -printf '%p %m %U %T@ %C@\\n'`
  const before = await shell(state)
  const { output } = await startBroker(`-u ${user} -v ${store}:${STORE}`, command)
  expect(output).toMatch(/belongs to a RocketMQ store.*raftmq migrate/)
  expect(await shell(state)).toBe(before)
})

test("a volume of RocketMQ's user works as that user, and the error says so", async () => {
  const volume = `-v ${await directory('chown 3000:3000 .')}:${STORE}`
  expect((await startBroker(volume)).output).toContain('user 3000:3000')
  expect((await startBroker(`${volume} -u 3000:3000`)).output).toContain('boot success')
})

test('a script may give a volume to the user rocketmq, and switch to that user', async () => {
  const script = `chown -R rocketmq:rocketmq ${STORE} && exec runuser -u rocketmq -- sh mqbroker`
  const { output } = await startBroker(`-u 0 -v ${await directory('true')}:${STORE}`, `sh -c '${script}'`)
  expect(output).toContain('boot success')
})

test("RocketMQ's command `broker` reads the default file of any version", async () => {
  const file = `-v ${FILES}/broker.conf:/home/rocketmq/rocketmq-5.1.4/conf/broker.conf`
  expect((await startBroker(file, 'broker --enable-proxy')).output).toContain('The broker[shop-a, ')
})

test.each(['broker', 'mqbroker'])('%s keeps its data in /var/lib/raftmq, with a read-only root', async (command) => {
  const data = await directory('chown 1000 .')
  const { output } = await startBroker(`--read-only --cap-drop ALL -v ${data}:/var/lib/raftmq`, command)
  expect(output).toContain('boot success')
  await shell(`test -f ${data}/store/identity`)
})

test("raftmq commands run in /var/lib/raftmq, and do not read RocketMQ's default files", async () => {
  const data = await directory('echo brokerName=relative >my.conf')
  const raftmq = (line: string): Promise<string> => shell(`docker run --rm -v ${data}:/var/lib/raftmq ${IMAGE} ${line}`)
  expect(await raftmq('broker -c my.conf -p')).toContain('relative')
  expect(await raftmq('proxy -n localhost:9876 -p')).not.toContain('DefaultCluster')
})
