/** Transactional and timer messages through the stock client. */
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import type { Driver, Received, Sent } from '../support/driver.ts'
import { linesOf, startJava, stop } from '../../../testkit/java/jvm.ts'
import { classPath } from '../../../testkit/java/maven.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { type Context, pause, type Scenario, until } from '../support/scenario.ts'

const release = 'client-5.5'
/** Checks run every 30 s, for half messages that are at least 6 s old. */
const CHECKED_WITHIN_MS = 120_000

interface Fixture {
  readonly driver: Driver
  readonly topic: string
  received(): readonly Received[]
  /** Bodies of the half messages that the broker checked back on. */
  checked(): readonly string[]
}

async function begin(context: Context, prefix: string): Promise<Fixture> {
  const topic = context.name(prefix)
  const driver = await context.driver({ release })
  await driver.call('producer', { id: 'p', group: context.name(`p-${prefix}`), transactions: 1 })
  await driver.send('p', { topic, body: 'first' })
  await driver.call('push', { id: 'c', group: context.name(`c-${prefix}`), topic })
  await until(
    'the first message',
    () => driver.received('c').length > 0,
    () => 0,
  )
  return {
    driver,
    topic,
    received: () => driver.received('c').filter(({ body }) => body !== 'first'),
    checked: () => driver.received('p').map(({ body }) => body ?? ''),
  }
}

function transact(fixture: Fixture, body: string, first: string, checked: string): Promise<Sent> {
  return fixture.driver.call<Sent>('transaction', {
    id: 'p',
    topic: fixture.topic,
    body,
    'prop.first': first,
    'prop.asked': checked,
  })
}

const bodies = (received: readonly Received[]): string[] => received.map(({ body }) => body ?? '').sort()

export const timed: readonly Scenario[] = [
  {
    name: 'transactions are committed, rolled back and resolved by check-back',
    timeoutMs: 180_000,
    async run(context) {
      const fixture = await begin(context, 'transaction')
      const sent = await transact(fixture, 'committed', 'COMMIT_MESSAGE', 'ROLLBACK_MESSAGE')
      assert.equal(sent.state, 'COMMIT_MESSAGE')
      await transact(fixture, 'rolled back', 'ROLLBACK_MESSAGE', 'COMMIT_MESSAGE')
      await transact(fixture, 'unknown, then committed', 'UNKNOW', 'COMMIT_MESSAGE')
      await transact(fixture, 'unknown, then rolled back', 'UNKNOW', 'ROLLBACK_MESSAGE')
      await until(
        'the committed one',
        () => bodies(fixture.received()).includes('committed'),
        () => fixture.received(),
      )
      await until(
        'two check-backs and one more delivery',
        () => fixture.received().length >= 2 && fixture.checked().length >= 2,
        () => [fixture.checked(), fixture.received()],
        CHECKED_WITHIN_MS,
      )
      await pause(3_000)
      assert.deepEqual(bodies(fixture.received()), ['committed', 'unknown, then committed'])
      assert.deepEqual([...fixture.checked()].sort(), ['unknown, then committed', 'unknown, then rolled back'])
      const checked = fixture.driver.received('p').map(({ properties }) => properties['TRANSACTION_CHECK_TIMES'])
      assert.deepEqual(checked, ['1', '1'])
      assert.equal(fixture.received().find(({ body }) => body === 'committed')?.queueId, sent.queueId)
    },
  },
  {
    name: 'timer messages do not arrive early with setDelayTimeMs, setDelayTimeSec and setDeliverTimeMs',
    timeoutMs: 60_000,
    async run(context) {
      const fixture = await begin(context, 'timer')
      const { driver, topic } = fixture
      const wanted: readonly (readonly [body: string, set: string, value: number, afterMs: number])[] = [
        ['ms', 'setDelayTimeMs', 2_500, 2_500],
        ['sec', 'setDelayTimeSec', 4, 4_000],
        ['at', 'setDeliverTimeMs', Date.now() + 6_000, 0],
      ]
      const sentAt = new Map<string, number>()
      for (const [body, set, value, afterMs] of wanted) {
        sentAt.set(body, afterMs === 0 ? value : Date.now() + afterMs)
        const [sent] = await driver.send('p', { topic, body, [set]: value })
        assert.equal(sent?.status, 'SEND_OK')
        assert.ok((sent?.recallHandle ?? '') !== '', 'a timer message has a recall handle')
      }
      await until(
        'all three',
        () => fixture.received().length >= 3,
        () => fixture.received(),
      )
      // RocketMQ rounds to a second and RaftMQ does not. Neither may deliver early.
      for (const message of fixture.received()) {
        const late = message.t - (sentAt.get(message.body ?? '') ?? 0)
        context.note(`${message.body}: ${late} ms late`)
        assert.ok(late > -50, `${message.body} is ${late} ms late`)
      }
      assert.deepEqual(bodies(fixture.received()), ['at', 'ms', 'sec'])
    },
  },
  {
    name: 'a timer message is recalled by its handle',
    timeoutMs: 60_000,
    skip: ({ name }) => (name === 'stock' ? 'recallMessageEnable is off in the stock broker' : undefined),
    async run(context) {
      const fixture = await begin(context, 'recall')
      const { driver, topic } = fixture
      const [taken] = await driver.send('p', { topic, body: 'recalled', setDelayTimeMs: 12_000 })
      await driver.send('p', { topic, body: 'not recalled', setDelayTimeMs: 12_000 })
      const handle = taken?.recallHandle ?? ''
      assert.equal(await driver.call('recall', { id: 'p', topic, handle }), taken?.msgId)
      await until(
        'the other one',
        () => fixture.received().length > 0,
        () => 0,
      )
      await pause(2_000)
      assert.deepEqual(bodies(fixture.received()), ['not recalled'])
      await assert.rejects(driver.call('recall', { id: 'p', topic, handle }), /InvocationTarget/)
    },
  },
  {
    name: 'benchmark TransactionProducer with unknown outcomes sees no unexpected or duplicate checks',
    timeoutMs: 150_000,
    async run(context) {
      const home = temporaryDirectory('transactions')
      const producer = startJava({
        classPath: await classPath(release),
        main: 'org.apache.rocketmq.example.benchmark.TransactionProducer',
        arguments: [
          '-n',
          context.target.namesrv,
          '-t',
          context.name('benchmark-transactions'),
          ...'-w 4 -s 128 -i 20 -su 1.0 -ri 1000'.split(' '),
        ],
        home,
      })
      const reports: string[] = []
      linesOf(producer, (line) => {
        if (line.includes('Send TPS')) reports.push(line)
      })
      const last = (name: string): number =>
        Number(new RegExp(`${name}: (\\d+)`).exec(reports.at(-1) ?? '')?.[1] ?? Number.NaN)
      try {
        await until(
          'checks',
          () => reports.some((line) => /(?<!Unexpected|Duplicated)Check: [1-9]/.test(line)),
          () => reports.slice(-3),
          CHECKED_WITHIN_MS + 20_000,
        )
        await pause(2_000)
        context.note(reports.at(-1) ?? '')
        // A stall of 3 s fails one send in each of the 4 threads.
        assert.ok(last('Send Failed') <= 2 * 4, reports.at(-1))
        assert.equal(last('UnexpectedCheck'), 0)
        assert.equal(last('DuplicatedCheck'), 0)
      } finally {
        await stop(producer)
        rmSync(home, { recursive: true, force: true })
      }
    },
  },
]

export const timedFailover: readonly Scenario[] = [
  {
    name: 'kill -9 of the leader: transactions and timer messages are stored exactly once',
    timeoutMs: 240_000,
    skip: ({ nodes }) => (nodes < 3 ? 'needs at least three nodes' : undefined),
    async run(context) {
      const fixture = await begin(context, 'timed-failover')
      const { driver, topic } = fixture
      const expected: string[] = []
      for (let i = 0; i < 20; i++) {
        expected.push(`committed ${i}`, `checked ${i}`, `timer ${i}`)
        await transact(fixture, `checked ${i}`, 'UNKNOW', 'COMMIT_MESSAGE')
        await transact(fixture, `dropped ${i}`, 'UNKNOW', 'ROLLBACK_MESSAGE')
        await driver.send('p', { topic, body: `timer ${i}`, setDelayTimeMs: 4_000 + i * 100 })
        await transact(fixture, `committed ${i}`, 'COMMIT_MESSAGE', 'COMMIT_MESSAGE')
      }
      await context.target.killLeader()
      const distinct = (): Set<string> => new Set(bodies(fixture.received()))
      await until(
        'everything that was committed',
        () => distinct().size >= expected.length,
        () => expected.filter((body) => !distinct().has(body)),
        2 * CHECKED_WITHIN_MS,
      )
      await pause(5_000)
      assert.deepEqual([...distinct()].sort(), expected.toSorted())
      // A consumer may see duplicates, but the broker must have stored each message only once.
      const positions = new Map<string, Set<string>>()
      for (const { body, queueId, queueOffset } of fixture.received()) {
        const seen = positions.get(body ?? '') ?? new Set()
        positions.set(body ?? '', seen.add(`${queueId}/${queueOffset}`))
      }
      const twice = [...positions].filter(([, seen]) => seen.size > 1).map(([body]) => body)
      assert.deepEqual(twice, [])
    },
  },
]
