/** The stock Qpid JMS client and Spring JMS (`java/JmsApp.java`), against a cluster of their own. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { Producer, PullConsumer } from '../../../src/client/index.ts'
import { linesOf, runJava, startJava, stop } from '../../../testkit/java/jvm.ts'
import { programClassPath } from '../../../testkit/java/maven.ts'
import { javaSources, temporaryDirectory } from '../../../testkit/paths.ts'
import { raftmqUp, type UpCluster } from '../../../testkit/raftmq-up.ts'
import { runCommands } from '../support/guide.ts'
import type { Scenario } from '../support/scenario.ts'
import { certificatePath } from '../support/tls-servers.ts'
import { TOLERATE_STALLS_LINES } from '../../support/tolerate-stalls.ts'

const CHECKS = 15
const BODIES = [Buffer.from('héllo'), Buffer.of(0, 255)] as const
const TIMEOUT_MS = 300_000

const ROOT = { accessKey: 'root', secretKey: 'root-secret' }
const SECURED = [
  'authenticationEnabled=true',
  'authorizationEnabled=true',
  `initAuthenticationUser=${JSON.stringify({ username: ROOT.accessKey, password: ROOT.secretKey })}`,
  `tls.server.certPath=${certificatePath('node.pem')}`,
  `tls.server.keyPath=${certificatePath('node.key')}`,
]
const USERS = `
raftmq user create app --password app-secret
raftmq user create other --password other-secret
raftmq acl set app 'Topic:jms%2E*' 'Topic:kill%2E*' 'Topic:spring%2E*' 'Topic:JMS_TEMP_*' Topic:ToJms Topic:FromJms --actions Pub,Sub
raftmq acl set app 'Topic:%DLQ%JMS_Q_jms%2E*' --actions Sub
raftmq acl set other Topic:jms_private --actions Pub,Sub
`

export const jms: readonly Scenario[] = [false, true].map((isSecured) => ({
  name: `JMS${isSecured ? ' with TLS and ACLs' : ''}: Qpid JMS and Spring use every feature, and lose nothing in a leader kill`,
  skip: ({ name }) => (name === 'raftmq' ? undefined : 'RocketMQ has no AMQP port'),
  timeoutMs: 2 * TIMEOUT_MS,
  async run() {
    const dir = temporaryDirectory('jms')
    const settings = [...TOLERATE_STALLS_LINES, 'amqpLeaseMs=20000', ...(isSecured ? SECURED : [])]
    const cluster = await raftmqUp({ dir, settings, args: ['--amqp', '--no-console', '--no-grpc'] })
    try {
      const { namesrv } = cluster
      const environment = {
        NAMESRV_ADDR: namesrv,
        RAFTMQ_ACCESS_KEY: ROOT.accessKey,
        RAFTMQ_SECRET_KEY: ROOT.secretKey,
      }
      await (isSecured ? runCommands(USERS, dir, environment) : runExample(cluster))
      await sendFromRocketMq(cluster)
      await runChecks(cluster, isSecured)
      await receiveInRocketMq(cluster)
    } finally {
      await cluster.stop()
      rmSync(dir, { recursive: true, force: true })
    }
  },
}))

async function runExample({ amqp = '' }: UpCluster): Promise<void> {
  const classPath = await programClassPath('qpid-jms', join(javaSources, '../../../examples/jms/JmsExample.java'))
  const shown = await runJava({ classPath, main: 'JmsExample', arguments: [amqp] }, TIMEOUT_MS)
  assert.equal(shown.stdout.trim(), 'shipped: a bicycle', shown.stderr)
}

async function runChecks(cluster: UpCluster, isSecured: boolean): Promise<void> {
  const classPath = await programClassPath('qpid-jms', join(javaSources, 'JmsApp.java'))
  const properties = isSecured ? { authority: certificatePath('authority.pem') } : {}
  const addresses = cluster.amqp?.split(';') ?? []
  const leader = cluster.nodes.findIndex(({ role }) => role === 'leader')
  addresses.unshift(...addresses.splice(leader, 1))
  const app = startJava({ classPath, main: 'interop.JmsApp', arguments: addresses, properties })
  const timer = setTimeout(() => void stop(app), TIMEOUT_MS)
  const results: string[] = []
  let stderr = ''
  app.stderr?.on('data', (chunk: Buffer) => {
    stderr += chunk.toString()
  })
  linesOf(app, (line) => {
    results.push(line)
    if (line !== 'kill') return
    const pid = cluster.nodes[leader]?.pid
    if (pid !== undefined) process.kill(pid, 'SIGKILL')
    app.stdin?.end()
  })
  await once(app, 'close')
  clearTimeout(timer)
  const passed = results.filter((line) => line.startsWith('ok '))
  assert.equal(passed.length, CHECKS + Number(isSecured), `${results.join('\n')}\n${stderr.slice(0, 8_000)}`)
}

async function sendFromRocketMq({ namesrv }: UpCluster): Promise<void> {
  const producer = new Producer({ namesrv, credentials: () => ROOT, group: 'jms-interchange', sendTimeoutMs: 60_000 })
  await producer.start()
  try {
    for (const body of BODIES) await producer.send({ topic: 'ToJms', body, tag: 'tag', properties: { n: '7' } })
  } finally {
    await producer.close()
  }
}

async function receiveInRocketMq({ namesrv }: UpCluster): Promise<void> {
  const consumer = new PullConsumer({ namesrv, credentials: () => ROOT, group: 'jms-interchange', from: 'first' })
  try {
    consumer.assign(await consumer.queues('FromJms'))
    const received: unknown[] = []
    for (let polls = 0; received.length < BODIES.length && polls < 60; polls++) {
      const messages = await consumer.poll({ timeoutMs: 1_000 })
      received.push(...messages.map((message) => [message.body, message.tag, message.property('n')]))
    }
    assert.deepEqual(
      received,
      BODIES.map((body) => [body, 'tag', '7']),
    )
  } finally {
    await consumer.close()
  }
}
