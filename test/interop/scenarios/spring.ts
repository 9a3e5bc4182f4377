/** A Spring Boot application that uses rocketmq-spring-boot-starter (`java/SpringApp.java`). */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { runJava } from '../../../testkit/java/jvm.ts'
import { programClassPath } from '../../../testkit/java/maven.ts'
import { javaSources } from '../../../testkit/paths.ts'
import type { Scenario } from '../support/scenario.ts'
import { createTopic } from '../support/topics.ts'

const ORDERED_COUNT = 10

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
      const { code, stdout, stderr } = await runJava({ classPath, main: 'interop.SpringApp', properties }, 240_000)
      assert.equal(code, 0, stdout.slice(-2_000) + stderr.slice(-4_000))

      const printed = (label: string): string[] =>
        stdout.split(/\r?\n/).flatMap((line) => (line.startsWith(`${label} `) ? [line.slice(label.length + 1)] : []))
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
]
