/** With default settings, one FIFO key has one consumer, and the next one takes over when that has crashed. */
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { grpcOptions } from '../../../src/broker/foundation/config/options-grpc.ts'
import { Admin } from '../../../src/client/index.ts'
import { stop } from '../../../testkit/java/jvm.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { raftmqUp, runRaftmq, spawnRaftmq } from '../../../testkit/raftmq-up.ts'
import { goSkipReason } from '../../../testkit/sdks/go-client.ts'
import { pythonSkipReason } from '../../../testkit/sdks/python-client.ts'
import { prepareSdk, type Sdk, SdkDriver, SDKS } from '../../../testkit/sdks/sdk-driver.ts'
import { TOLERATE_STALLS_LINES } from '../../support/tolerate-stalls.ts'
import { pause, type Scenario, until } from '../support/scenario.ts'

const missing = (await goSkipReason()) ?? (await pythonSkipReason())

const INVISIBLE_MS = grpcOptions.defaultInvisibleTimeMills.default
const RESTART_MS = 5_000
const HOUR_MS = 3_600_000
const BODIES = Array.from({ length: 10 }, (_, at) => `key ${at}`)

/** The first member has all messages of a key and never finishes one. The second would finish them at once. */
async function startGroup(sdk: Sdk, namesrv: string, start: () => Promise<SdkDriver>) {
  const topic = `${sdk}-fifo`
  const admin = new Admin({ namesrv, requestTimeoutMs: 30_000 })
  await admin.createTopic({ topic, queues: 1, messageType: 'FIFO' }).finally(() => admin.close())
  await runRaftmq(['group', 'create', topic, '-n', namesrv])
  await runRaftmq(['group', 'set', topic, 'consumeMessageOrderly=true', '-n', namesrv])
  const first = await start()
  const second = await start()
  await first.run('produce', topic)
  for (const body of BODIES) await first.run('send', topic, body)
  const begun: string[] = []
  const taken: { readonly body: string; readonly atMs: number }[] = []
  await first.consume(topic, HOUR_MS, (body) => begun.push(body))
  await until(
    `${sdk} has its messages`,
    () => begun.length > 0,
    () => begun,
  )
  await second.consume(topic, 0, (body) => taken.push({ body, atMs: performance.now() }))
  return { sdk, first, begun, taken }
}

export const fifoTakeover: readonly Scenario[] = [
  {
    name: 'FIFO takeover: a key stays with its Java, Node.js, Go or Python consumer through a proxy restart, until it crashes',
    skip: ({ name }) => missing ?? (name === 'raftmq' ? undefined : 'it starts its own RaftMQ cluster'),
    timeoutMs: 500_000,
    isLong: true,
    async run(context) {
      for (const sdk of SDKS) await prepareSdk(sdk)
      const dir = temporaryDirectory('takeover')
      const cleanups: (() => unknown)[] = [() => rmSync(dir, { recursive: true, force: true })]
      try {
        const cluster = await raftmqUp({ dir, settings: TOLERATE_STALLS_LINES, nodes: 1 })
        cleanups.push(() => cluster.stop())
        const port = await freePorts(2)
        const startProxy = async () => {
          const ports = ['--grpc-port', String(port), '--remoting-port', String(port + 1)]
          const settings = [
            '--set',
            'bindAddress=127.0.0.1',
            '--set',
            `clusterSecretFile=${join(dir, 'cluster.secret')}`,
          ]
          const proxy = spawnRaftmq(['proxy', '-n', cluster.namesrv, '--workers', '1', ...ports, ...settings])
          cleanups.push(() => stop(proxy.child))
          await until('the proxy', () => proxy.stderr().includes('proxy is ready'), proxy.stderr)
          return proxy.child
        }
        const proxy = await startProxy()
        const groups: Awaited<ReturnType<typeof startGroup>>[] = []
        for (const sdk of SDKS) {
          const start = async (): Promise<SdkDriver> => {
            const driver = await SdkDriver.start(sdk, `127.0.0.1:${port}`)
            cleanups.push(() => driver.kill())
            return driver
          }
          groups.push(await startGroup(sdk, cluster.namesrv, start))
        }

        await stop(proxy)
        await pause(RESTART_MS)
        await startProxy()
        await pause(INVISIBLE_MS + RESTART_MS)
        const overtaken = groups.filter(({ taken, begun }) => taken.length > 0 || new Set(begun).size < begun.length)
        assert.deepEqual(
          overtaken.map(({ sdk }) => sdk),
          [],
          `the key was delivered again while its handler ran: ${overtaken.map(({ sdk }) => sdk).join(', ')}`,
        )

        const crashedMs = performance.now()
        for (const { first } of groups) first.kill()
        for (const { sdk, taken } of groups) {
          await until(
            `the second ${sdk} consumer takes over`,
            () => taken.length >= BODIES.length,
            () => taken,
          )
          assert.deepEqual(
            taken.map(({ body }) => body),
            BODIES,
          )
          context.note(`${sdk}: takeover after ${(((taken[0]?.atMs ?? 0) - crashedMs) / 1_000).toFixed(1)} s`)
        }
      } finally {
        for (const cleanup of cleanups.toReversed()) await cleanup()
      }
    },
  },
]
