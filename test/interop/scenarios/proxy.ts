/** RocketMQ 5 gRPC clients through the unmodified RocketMQ proxy. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { runJava } from '../../../testkit/java/jvm.ts'
import { parseJson } from '../../../testkit/json.ts'
import { programClassPath } from '../../../testkit/java/maven.ts'
import { runNpmClient } from '../support/npm-client.ts'
import { javaSources } from '../../../testkit/paths.ts'
import { type Proxy, startProxy } from '../support/proxy.ts'
import { leaderAddress } from '../support/raftmq.ts'
import type { Context, Scenario } from '../support/scenario.ts'
import { createTopic } from '../support/topics.ts'

const COUNT = 30

async function withProxy(context: Context, use: (proxy: Proxy) => Promise<void>): Promise<void> {
  const proxy = await startProxy(context.target)
  try {
    await use(proxy)
  } catch (error) {
    throw new Error(`${String(error)}\nProxy output:\n${proxy.output().slice(-4_000)}`, { cause: error })
  } finally {
    await proxy.close()
  }
}

const numbered = (prefix: string): string[] => Array.from({ length: COUNT }, (_, at) => `${prefix}-${at}`)

/** Groups the output lines of java/GrpcClient.java by their first word. */
function linesByPrefix(stdout: string): (word: string) => string[] {
  const lines = stdout.trim().split('\n')
  return (word) => lines.filter((line) => line.startsWith(`${word} `)).map((line) => line.slice(word.length + 1))
}

export const proxy: readonly Scenario[] = [
  {
    name: 'Java gRPC client through the proxy: push, simple, ordered, delayed, recalled, transactions with check-back',
    timeoutMs: 300_000,
    async run(context) {
      const prefix = context.name('grpc')
      const types = { normal: 'NORMAL', fifo: 'FIFO', delay: 'DELAY', transaction: 'TRANSACTION' }
      for (const [name, type] of Object.entries(types)) {
        await createTopic(context, `${prefix}-${name}`, `+message.type=${type}`)
      }
      const ordered = JSON.stringify({ groupName: `${prefix}-fifo`, consumeMessageOrderly: true })
      assert.equal((await sendRaw(await leaderAddress(context.target.namesrv), 200, {}, ordered)).code, 0)
      await withProxy(context, async ({ endpoint }) => {
        const classPath = await programClassPath('grpc-5.2', join(javaSources, 'GrpcClient.java'))
        const options = { classPath, main: 'GrpcClient', arguments: [endpoint, prefix, String(COUNT)] }
        const { code, stdout, stderr } = await runJava(options, 240_000)
        assert.equal(code, 0, stdout.slice(-2_000) + stderr.slice(-4_000))
        const lines = linesByPrefix(stdout)
        const taken = new Map(
          lines('received').map((line) => {
            const [body = '', ...rest] = line.split(' ')
            return [body, rest] as const
          }),
        )
        assert.deepEqual([...taken.keys()].sort(), numbered('normal').toSorted())
        assert.deepEqual(taken.get('normal-3'), ['odd', 'key-3', '2'])
        assert.deepEqual(taken.get('normal-4'), ['even', 'key-4', '1'])
        const simple = new Set(lines('simple'))
        const even = numbered('normal').filter((_, at) => at % 2 === 0)
        assert.deepEqual([...simple].sort(), even.map((body) => `${body} ${body === 'normal-4' ? 2 : 1}`).toSorted())
        for (let shard = 0; shard < 3; shard++) {
          const steps = lines('ordered').filter((line) => line.startsWith(`shard${shard} `))
          assert.deepEqual(
            steps.map((line) => Number(line.split(' ')[1])),
            Array.from({ length: COUNT / 3 }, (_, at) => at),
          )
        }
        assert.deepEqual(lines('recalled'), [])
        const [lateMs = Number.NaN] = lines('delayed').map(Number)
        assert.ok(lateMs >= 0 && lateMs < 3_000, `${lateMs} ms late`)
        assert.deepEqual(lines('settled').sort(), ['committed', 'forgotten'])
        assert.deepEqual([...new Set(lines('checked'))], ['forgotten'])
        context.note(`delayed message ${lateMs} ms late`)
      })
    },
  },
  {
    name: 'Node.js gRPC client through the proxy: produce, push with a retry, simple with a tag',
    timeoutMs: 240_000,
    async run(context) {
      const topic = context.name('grpc-node')
      await createTopic(context, topic)
      await withProxy(context, async ({ endpoint }) => {
        const group = context.name('grpc-node-group')
        const printed = await runNpmClient('rocketmq-client-nodejs', endpoint, topic, group, String(COUNT))
        // The output of node/grpc.mjs.
        const { sent, pushed, redelivered, simple } = parseJson<{
          sent: string[]
          pushed: { body: string; tag: string; key: string }[]
          redelivered: number
          simple: string[]
        }>(printed)
        assert.equal(new Set(sent).size, COUNT)
        assert.deepEqual([...new Set(pushed.map(({ body }) => body))].sort(), numbered('node').toSorted())
        assert.deepEqual(
          pushed.find(({ body }) => body === 'node-4'),
          { body: 'node-4', tag: 'even', key: 'key-4' },
        )
        assert.ok(redelivered >= 1)
        const odd = numbered('node').filter((_, at) => at % 2 === 1)
        assert.deepEqual([...simple].sort(), odd.toSorted())
      })
    },
  },
]
