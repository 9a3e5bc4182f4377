/** Tests the installed package: modules, types, CLI and OpenTelemetry integration. */
import assert from 'node:assert/strict'
import { type Compiler, InstalledPackage } from '../support/installed-package.ts'
import type { Scenario } from '../support/scenario.ts'

/** Application code that must type-check against the published declarations. */
const typed = `
import { Producer, PullConsumer, PushConsumer, TypedTopic, json, sql, type ReceivedMessage, type SendResult } from 'raftmq/client'
import { startCluster, type Cluster } from 'raftmq'

const producer: Producer = new Producer({ namesrv: 'a:1', group: 'g' })
export const sent: Promise<SendResult> = producer.send({ topic: 'T', body: 'x', delayMs: 1_000 })
export const orders: TypedTopic<{ id: number }> = new TypedTopic('T', json((value) => ({ id: Number(value) })))
const push = new PushConsumer({ namesrv: 'a:1', group: 'g' }).subscribe('T', sql('a > 1'))
void push.run((message: ReceivedMessage) => message.body.toString())
void new PullConsumer({ namesrv: 'a:1', group: 'g' }).poll({ timeoutMs: 1 })
export const cluster: Promise<Cluster> = startCluster({ nodes: 1 })

// @ts-expect-error -- namesrv is required
new Producer({ group: 'g' })
// @ts-expect-error -- invalid message model
new PushConsumer({ namesrv: 'a:1', group: 'g', model: 'sometimes' })
`

const compilers: readonly Compiler[] = [
  { module: 'node16', moduleResolution: 'node16' },
  { module: 'esnext', moduleResolution: 'bundler' },
  { module: 'node16', moduleResolution: 'node16', isOldest: true },
  { module: 'esnext', moduleResolution: 'bundler', isOldest: true },
]

const T = 'ExampleTracedOrders'
/** The spans of the example, ordered by end time. */
const spans = [
  `send ${T} (producer) in order`,
  'order (internal)',
  `bake (internal) in process ${T}`,
  `process ${T} (consumer) in send ${T}`,
  `audit (internal) in process ${T}`,
  `process ${T} (consumer) in send ${T}`,
  'traces: 1',
]

export const packed: readonly Scenario[] = [
  {
    name: 'the installed package provides its modules, CLI and types, and traces a message end to end',
    timeoutMs: 180_000,
    async run(context) {
      const installed = await InstalledPackage.withExample('opentelemetry')
      try {
        const output = await installed.run('main.mjs', context.target.namesrv)
        assert.deepEqual(output.trim().split('\n'), spans)
        installed.write(
          'modules.mjs',
          `for (const name of ['raftmq', 'raftmq/client', 'raftmq/raft']) console.log(Object.keys(await import(name)).length > 0)`,
        )
        assert.equal(await installed.run('modules.mjs'), 'true\n'.repeat(3))
        const command = 'node_modules/raftmq/dist/cli/main.js'
        assert.match(await installed.run(command, 'topic', 'list', '-n', context.target.namesrv), new RegExp(T))
        installed.write('typed.mts', typed)
        for (const how of compilers) assert.equal(await installed.typeErrors('typed.mts', how), '', JSON.stringify(how))
      } finally {
        installed.remove()
      }
    },
  },
]
