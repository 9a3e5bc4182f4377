/** Uses V8's coverage to find the files that run for a send and a pull on a node that has all features. */
import { Session } from 'node:inspector/promises'
import { expect, onTestFinished, test } from 'vitest'
import { Admin, Producer } from '../../../src/client/index.ts'
import { type Clock, systemClock, type Timer } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { systemRandom } from '../../../src/lib/prng.ts'
import { localNamesrvOptions } from '../../../src/local-cluster/cluster-directory.ts'
import { startNamesrv } from '../../../src/process/start-namesrv.ts'
import { startBroker } from '../../../src/server/main.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { remotingDriver } from '../../gateway/contract/drivers.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { nodeConfiguration } from '../../support/cluster.ts'

/**
 * During a measurement, it holds back the earlier timers of extensions and tasks: their background work is not part of
 * a send or a pull.
 */
class MeasuringClock {
  #held: Set<() => void> | undefined
  readonly clock: Clock = {
    ...systemClock,
    after: (delayMs, run) => this.#set((guarded) => systemClock.after(delayMs, guarded), run),
    every: (periodMs, run) => this.#set((guarded) => systemClock.every(periodMs, guarded), run),
  }

  #set(start: (run: () => void) => Timer, run: () => void): Timer {
    if (!/\/src\/broker\/(extensions|foundation\/tasks)\//.test(new Error('a timer').stack ?? '')) return start(run)
    const measurement = this.#held
    const timer = start(() => (this.#held === undefined || this.#held === measurement ? run() : this.#held.add(run)))
    return {
      cancel: () => {
        timer.cancel()
        this.#held?.delete(run)
      },
    }
  }

  /** The functions under `src/broker` that run during `work`, each after the path of its file. */
  async functionsRunBy(work: () => Promise<void>): Promise<string[]> {
    const session = new Session()
    session.connect()
    let held = new Set<() => void>()
    this.#held = held
    try {
      // A first round looks up routes and connects. Meanwhile the tasks that are already running come to an end.
      await work()
      held = new Set(held)
      this.#held = held
      await session.post('Profiler.enable')
      await session.post('Profiler.startPreciseCoverage', { callCount: true })
      await session.post('Profiler.takePreciseCoverage')
      await work()
      const { result } = await session.post('Profiler.takePreciseCoverage')
      return result.flatMap(({ url, functions }) => {
        const file = /\/src\/broker\/(.+)/.exec(url)?.[1]
        const names = functions.flatMap(({ functionName, ranges }) => (ranges[0]?.count === 0 ? [] : functionName))
        return file === undefined ? [] : names.map((name) => `${file} ${name}`)
      })
    } finally {
      session.disconnect()
      for (const run of held) run()
      this.#held = undefined
    }
  }
}

const extensionsIn = (functions: readonly string[]): string[] =>
  functions.filter((one) => one.startsWith('extensions/'))

test('a plain send and pull run no file of an extension that their topic does not use', async () => {
  const directory = temporaryDirectory()
  const names = opened(await startNamesrv(localNamesrvOptions(directory, 0), silentLog))
  const namesrv = `127.0.0.1:${names.port}`
  const port = await freePorts(2)
  const properties = {
    brokerName: 'broker-a',
    storePathRootDir: `${directory}/broker`,
    namesrvAddr: namesrv,
    brokerIP1: '127.0.0.1',
    bindAddress: '127.0.0.1',
    listenPort: port,
    haListenPort: port + 1,
    vipChannel: false,
  }
  const measuring = new MeasuringClock()
  const parts = { log: silentLog, clock: measuring.clock, random: systemRandom, pid: process.pid }
  const node = await startBroker(nodeConfiguration(properties), parts)
  onTestFinished(() => node.close())
  await until('the node is ready', () => node.status.isReady)
  const admin = opened(new Admin({ namesrv }))
  await admin.createTopic({ topic: 'orders', queues: 1 })
  await admin.createTopic({ topic: 'orders-limited', queues: 1, limits: { backlogMessages: 1_000 } })
  const producer = opened(new Producer({ namesrv }))
  await producer.start()
  const stock = opened(remotingDriver(node, ''))
  await stock.createGroup('billing')

  const sendAndPull = (topic: string) => async (): Promise<void> => {
    const queue = { topic, group: 'billing' }
    const { queueOffset } = await stock.send(topic, 'single')
    await Promise.all(['a', 'b'].map((body) => producer.send({ topic, body })))
    await until('the messages are readable', async () => (await stock.pull(queue, queueOffset)).length === 3)
    await stock.commitOffset(queue, queueOffset + 3)
  }
  const functions = await measuring.functionsRunBy(sendAndPull('orders'))
  expect(functions).toEqual(
    expect.arrayContaining(['messaging/produce/write-path.ts write', 'messaging/consume/pull.ts pull']),
  )
  expect(extensionsIn(functions)).toEqual([])
  expect(extensionsIn(await measuring.functionsRunBy(sendAndPull('orders-limited')))).toContain(
    'extensions/topic-limits/gates.ts admit',
  )
})
