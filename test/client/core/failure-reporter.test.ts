import { once } from 'node:events'
import { expect, test } from 'vitest'
import { FailureReporter } from '../../../src/client/core/failure-reporter.ts'
import { clientErrors } from '../../../src/client/core/errors.ts'
import { warningLog } from '../../../src/client/core/warning-log.ts'
import { systemClock, type Clock } from '../../../src/lib/clock.ts'
import { logAbout, silentLog } from '../../../src/lib/log.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { PopConsumer, PullConsumer, PushConsumer, sql } from '../../../src/client/index.ts'
import { startCluster } from '../../../src/index.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { opened } from '../../support/open.ts'
import { RecordedLog } from '../../support/recorded-log.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

test('what fails now and then is said quietly, what lasts is said aloud once, until it is over', () => {
  const clock = new ManualClock()
  const said: string[] = []
  const log = {
    ...silentLog,
    debug: (_: object, text: string) => void said.push(`debug ${text}`),
    warn: (_: object, text: string) => void said.push(`warn ${text}`),
  }
  const trouble = new FailureReporter({ clock, log }, 'it fails')
  const failFor = (seconds: number): void => {
    for (let second = 0; second < seconds; second++) {
      trouble.met(new Error('no'), {})
      clock.advance(1_000)
    }
  }
  failFor(4)
  trouble.over()
  failFor(9)
  expect(said).toEqual(['debug it fails', 'debug it fails', 'warn it fails, and is tried again'])
})

test('two failovers with a quiet time between them, in which a broker held the pull, are no trouble that lasts', () => {
  const clock = new ManualClock()
  const said: string[] = []
  const trouble = new FailureReporter(
    { clock, log: { ...silentLog, warn: (_, text) => void said.push(text) } },
    'it fails',
  )
  const lost = clientErrors.create('CLIENT_CONNECTION_LOST', 'ended by the peer')
  for (let failover = 0; failover < 3; failover++) {
    const askedMs = clock.monotonicMs()
    clock.advance(9_000)
    trouble.met(lost, {}, askedMs)
  }
  expect(said).toEqual([])
})

test('a broker that gives nothing for long is warned of once, and not for each of its queues', async () => {
  const fake = await clusterWithTopic()
  const pulls: number[] = []
  fake.fault = ({ code }) => {
    if (code !== RequestCode.PULL_MESSAGE) return undefined
    pulls.push(code)
    return { code: 1, remark: 'no' }
  }
  let laterMs = 0
  const clock: Clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + laterMs }
  const log = new RecordedLog()
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', clock, log }))
  await consumer.subscribe('T').run(() => undefined)
  const askedAgain = async (): Promise<void> => {
    const before = pulls.length
    await until('each queue is asked for twice', () => pulls.length >= before + 2 * consumer.assigned.length)
  }
  await until('its queues', () => consumer.assigned.length === 5)
  await askedAgain()
  laterMs = 10_000
  await askedAgain()
  const fields = { group: 'G', queue: expect.anything(), forSeconds: expect.any(Number), error: expect.any(String) }
  expect(log.warnings).toEqual([{ message: 'pulling from broker-a fails, and is tried again', fields }])
})

test('a client without a log warns by Node’s warnings', async () => {
  const warned = once(process, 'warning')
  logAbout({ group: 'g' }, warningLog).warn({ topic: 'T' }, 'it fails')
  expect((await warned)[0]).toMatchObject({ name: 'RaftmqWarning', message: 'it fails {"group":"g","topic":"T"}' })
})

test('the stack of what a handler threw is read in lines, not in one', async () => {
  const warned = once(process, 'warning')
  warningLog.warn({ queueOffset: 7, error: 'TypeError: no\n    at handle' }, 'a handler failed')
  expect((await warned)[0]).toMatchObject({
    message: 'a handler failed {"queueOffset":7}\nTypeError: no\n    at handle',
  })
})

test('a consumer whose SQL filter brokers do not understand says so when it starts, and is closed', {
  timeout: 60_000,
}, async () => {
  const { namesrv } = opened(await startCluster({ nodes: 1 }))
  const filter = sql('amount >> 2')
  const refused = { code: 'CLIENT_REFUSED', message: expect.stringContaining('column 9') }
  const options = { namesrv, group: 'g' }
  const push = new PushConsumer(options).subscribe('BenchmarkTest', filter)
  await expect(push.run(() => undefined)).rejects.toMatchObject(refused)
  await expect(push.run(() => undefined)).rejects.toMatchObject({ code: 'CLIENT_CLOSED' })
  const pop = new PopConsumer(options).subscribe('BenchmarkTest', filter)
  await expect(pop.run(() => undefined)).rejects.toMatchObject(refused)
  const pull = new PullConsumer(options).subscribe('BenchmarkTest', filter)
  await expect(pull.poll()).rejects.toMatchObject(refused)
})
