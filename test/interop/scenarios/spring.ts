/**
 * Applications that use rocketmq-spring-boot-starter (`java/SpringApp.java`) and Spring Cloud Stream
 * (`java/StreamApp.java`), and the template of an old starter (`java/OldSpringSender.java`).
 */
import assert from 'node:assert/strict'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Admin } from '../../../src/client/index.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { localTarget } from '../../../src/tools/faults/local.ts'
import { programClassPath } from '../../../testkit/java/maven.ts'
import { javaSources, temporaryDirectory } from '../../../testkit/paths.ts'
import { raftmqUp, type UpCluster } from '../../../testkit/raftmq-up.ts'
import { readTopic } from '../../../testkit/read-topic.ts'
import { runAndRead } from '../support/printed.ts'
import { pause, type Scenario, until } from '../support/scenario.ts'
import { createTopic } from '../support/topics.ts'

const ORDERED_COUNT = 10
const ISOLATION_MS = 4_000

/** Cuts the leader off from its peers while the old template sends. Resolves with the number of acknowledged sends. */
async function sendThroughIsolation(cluster: UpCluster, dir: string, classPath: string): Promise<number> {
  const { namesrv } = cluster
  const topic = 'Payments'
  const stop = join(dir, 'stop')
  const admin = new Admin({ namesrv })
  const faults = localTarget(dir)
  const stored = async (): Promise<number> => (await admin.topicStats(topic).catch(() => []))[0]?.maxOffset ?? 0
  const storesMore = async (): Promise<void> => {
    const before = await stored()
    await until('200 more messages', async () => (await stored()) > before + 200, stored)
  }
  const isolateLeader = async (): Promise<void> => {
    await storesMore()
    const { broker, id, address, pid } = (await cluster.status()).find(({ role }) => role === 'leader') ?? {}
    assert.ok(broker !== undefined && id !== undefined && address !== undefined && pid !== undefined, 'no leader')
    await faults.inject('isolate', [{ broker, id, address, pid }])
    await pause(ISOLATION_MS)
    await faults.heal()
    await storesMore()
  }
  try {
    await admin.createTopic({ topic, queues: 1 })
    const properties = { 'app.namesrv': namesrv, 'app.topic': topic, 'app.stop': stop }
    const [printed] = await Promise.all([
      runAndRead({ classPath, main: 'interop.OldSpringSender', properties }),
      isolateLeader().finally(() => writeFileSync(stop, '')),
    ])
    const delivered = new Set<string>()
    await readTopic({
      namesrv,
      clock: systemClock,
      topic,
      group: 'audit',
      onMessage: ({ body }) => delivered.add(String(body)),
    })
    const acknowledged = printed('SEND_OK')
    const lost = acknowledged.filter((body) => !delivered.has(body))
    assert.equal(lost.length, 0, `${lost.length} of ${acknowledged.length} sends with SEND_OK were not delivered`)
    const tried = new Set(printed('tried'))
    assert.deepEqual(
      [...delivered].filter((body) => !tried.has(body)),
      [],
    )
    return acknowledged.length
  } finally {
    faults.close()
    admin.close()
  }
}

export const spring: readonly Scenario[] = [
  {
    name: 'Spring Boot: sync, async, ordered, delayed, transactional and request-reply sends to NORMAL topics',
    timeoutMs: 300_000,
    async run(context) {
      const prefix = context.name('spring')
      for (const name of ['events', 'ordered', 'requests']) {
        await createTopic(context, `${prefix}-${name}`, '+message.type=NORMAL')
      }
      const properties = {
        'app.prefix': prefix,
        'rocketmq.name-server': context.target.namesrv,
        'rocketmq.producer.group': `${prefix}-producer`,
        'rocketmq.producer.send-message-timeout': '30000',
        'logging.level.root': 'warn',
      }
      const classPath = await programClassPath('spring-2.3', join(javaSources, 'SpringApp.java'))
      const printed = await runAndRead({ classPath, main: 'interop.SpringApp', properties })
      const kinds = ['rollback', 'commit', 'sync', 'other-tag', 'async', 'delay-level', 'timer', 'ordered']
      assert.deepEqual(
        [...new Set(printed('sent'))],
        kinds.map((kind) => `${kind} SEND_OK`),
      )
      assert.deepEqual(printed('received').sort(), ['async', 'commit', 'delay-level', 'sync', 'timer'])
      assert.deepEqual(
        printed('ordered'),
        Array.from({ length: ORDERED_COUNT }, (_, index) => `step-${index}`),
      )
      assert.deepEqual(printed('reply'), ['ping-pong'])
    },
  },
  {
    name: 'Spring Boot starter 2.2.0: every send with SEND_OK is delivered although the leader is cut off from its peers',
    skip: ({ name }) => (name === 'raftmq' ? undefined : 'it needs a Raft group'),
    timeoutMs: 400_000,
    async run(context) {
      const classPath = await programClassPath('spring-2.2', join(javaSources, 'OldSpringSender.java'))
      // The shared cluster has longer election timeouts, with which the leader would keep its term.
      const dir = temporaryDirectory('old-spring')
      const cluster = await raftmqUp({ dir })
      try {
        context.note(`${await sendThroughIsolation(cluster, dir, classPath)} sends with SEND_OK`)
      } finally {
        await cluster.stop()
        rmSync(dir, { recursive: true, force: true })
      }
    },
  },
  {
    name: 'Spring Cloud Stream: the binder sends and receives tagged and delayed messages with their headers',
    isLong: true,
    timeoutMs: 300_000,
    async run(context) {
      const topic = context.name('stream')
      await createTopic(context, topic)
      const stream = {
        'rocketmq.binder.name-server': context.target.namesrv,
        'bindings.out.destination': topic,
        'rocketmq.bindings.out.producer.group': `${topic}-producer`,
        'rocketmq.bindings.out.producer.send-msg-timeout': '30000',
        'bindings.events-in-0.destination': topic,
        'bindings.events-in-0.group': `${topic}-consumer`,
        'rocketmq.bindings.events-in-0.consumer.subscription': 'A',
      }
      const properties = {
        ...Object.fromEntries(Object.entries(stream).map(([key, value]) => [`spring.cloud.stream.${key}`, value])),
        'spring.cloud.function.definition': 'events',
        'logging.level.root': 'warn',
      }
      const classPath = await programClassPath('spring-cloud-2023', join(javaSources, 'StreamApp.java'))
      const printed = await runAndRead({ classPath, main: 'interop.StreamApp', properties })
      assert.deepEqual(printed('sent'), ['other-tag true', 'plain true', 'delayed true'])
      assert.deepEqual(printed('received').sort(), ['delayed red', 'plain red'])
    },
  },
]
