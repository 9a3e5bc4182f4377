import { once } from 'node:events'
import { expect, test } from 'vitest'
import { FailureReporter } from '../../../src/client/core/failure-reporter.ts'
import { clientErrors } from '../../../src/client/core/errors.ts'
import { warningLog } from '../../../src/client/core/options.ts'
import { systemClock, type Clock } from '../../../src/lib/clock.ts'
import { childLog, silentLog } from '../../../src/lib/log.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { PopConsumer, PullConsumer, PushConsumer, sql } from '../../../src/client/index.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { opened } from '../../support/open.ts'
import { RecordedLog } from '../../support/recorded-log.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'
import { startCluster } from '../../support/cluster.ts'

test('logs the first failure at debug level and warns once if failures persist', () => {
  const clock = new ManualClock()
  const logged: string[] = []
  const log = {
    ...silentLog,
    debug: (_: object, text: string) => void logged.push(`debug ${text}`),
    warn: (_: object, text: string) => void logged.push(`warn ${text}`),
  }
  const reporter = new FailureReporter({ clock, log }, 'operation failed')
  const failFor = (seconds: number): void => {
    for (let second = 0; second < seconds; second++) {
      reporter.report(new Error('no'), {})
      clock.advance(1_000)
    }
  }
  failFor(4)
  reporter.reset()
  failFor(9)
  expect(logged).toEqual(['debug operation failed', 'debug operation failed', 'warn operation failed; retrying'])
})

test('does not warn about separate failovers with a successful long poll between them', () => {
  const clock = new ManualClock()
  const logged: string[] = []
  const reporter = new FailureReporter(
    { clock, log: { ...silentLog, warn: (_, text) => void logged.push(text) } },
    'operation failed',
  )
  const lost = clientErrors.create('CLIENT_CONNECTION_LOST', 'ended by the peer')
  for (let failover = 0; failover < 3; failover++) {
    const requestedAtMs = clock.monotonicMs()
    clock.advance(9_000)
    reporter.report(lost, {}, requestedAtMs)
  }
  expect(logged).toEqual([])
})

test('warns once per failing broker, not once per queue', async () => {
  const fake = await clusterWithTopic()
  const pulls: number[] = []
  fake.fault = ({ code }) => {
    if (code !== RequestCode.PULL_MESSAGE) return undefined
    pulls.push(code)
    return { code: 1, remark: 'no' }
  }
  let clockOffsetMs = 0
  const clock: Clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + clockOffsetMs }
  const log = new RecordedLog()
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', clock, log }))
  await consumer.subscribe('T').run(() => undefined)
  const pulledAgain = async (): Promise<void> => {
    const before = pulls.length
    await until('each queue is pulled twice', () => pulls.length >= before + 2 * consumer.assigned.length)
  }
  await until('queues are assigned', () => consumer.assigned.length === 5)
  await pulledAgain()
  clockOffsetMs = 10_000
  await pulledAgain()
  const fields = { group: 'G', queue: expect.anything(), forSeconds: expect.any(Number), error: expect.any(String) }
  expect(log.warnings).toEqual([{ message: 'failed to pull from broker-a; retrying', fields }])
})

test('the default logger emits process warnings', async () => {
  const warned = once(process, 'warning')
  childLog({ group: 'g' }, warningLog).warn({ topic: 'T' }, 'operation failed')
  expect((await warned)[0]).toMatchObject({
    name: 'RaftmqWarning',
    message: 'operation failed {"group":"g","topic":"T"}',
  })
})

test('the default logger prints a stack trace on separate lines', async () => {
  const warned = once(process, 'warning')
  warningLog.warn({ queueOffset: 7, error: 'TypeError: no\n    at handle' }, 'a handler failed')
  expect((await warned)[0]).toMatchObject({
    message: 'a handler failed {"queueOffset":7}\nTypeError: no\n    at handle',
  })
})

test('an invalid SQL filter fails startup and closes the consumer', async () => {
  const { namesrv } = opened(await startCluster({ nodes: 1 }))
  const filter = sql('amount >> 2')
  const rejected = { code: 'CLIENT_REJECTED', message: expect.stringContaining('column 9') }
  const options = { namesrv, group: 'g' }
  const push = new PushConsumer(options).subscribe('BenchmarkTest', filter)
  await expect(push.run(() => undefined)).rejects.toMatchObject(rejected)
  await expect(push.run(() => undefined)).rejects.toMatchObject({ code: 'CLIENT_CLOSED' })
  const pop = new PopConsumer(options).subscribe('BenchmarkTest', filter)
  await expect(pop.run(() => undefined)).rejects.toMatchObject(rejected)
  const pull = new PullConsumer(options).subscribe('BenchmarkTest', filter)
  await expect(pull.poll()).rejects.toMatchObject(rejected)
})
