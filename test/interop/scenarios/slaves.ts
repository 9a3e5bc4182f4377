import assert from 'node:assert/strict'
import { ask } from '../support/ask.ts'
import type { Sent } from '../support/driver.ts'
import { type Context, pause, type Scenario } from '../support/scenario.ts'
import { makePair, type MasterRole, PAIR, type Pair } from '../support/slaves.ts'
import { mqadmin } from '../support/stock.ts'

const release = 'client-5.5'
const ROOMS_BROKER = 'room@broker-c'

/**
 * A stock consumer that starts while its client's first heartbeat is under way is in none until the next, 30 seconds later,
 * and shares queues out 20 seconds after it found itself unknown.
 */
const CONSUMER_STARTS_MS = 90_000

/** Tries until it holds: the pair comes, goes and is noticed in its own time. */
async function comes<T>(what: string, pair: Pair, look: () => Promise<T | undefined>, withinMs = 30_000): Promise<T> {
  for (let tries = 0; tries < withinMs / 200; tries++) {
    const found = await look().catch(() => undefined)
    if (found !== undefined) return found
    await pause(200)
  }
  throw new Error(`it never came: ${what}\n${pair.said()}`)
}

interface Kind {
  readonly masterRole: MasterRole
  readonly broker?: string
}

async function withPair(
  context: Context,
  { masterRole, broker }: Kind,
  use: (pair: Pair) => Promise<void>,
): Promise<void> {
  const pair = await makePair({ namesrv: context.target.namesrv, masterRole, broker })
  try {
    await use(pair)
  } finally {
    await pair.close()
  }
}

/** The master's own topic is there once it takes requests. */
async function leads({ target }: Context, pair: Pair, broker: string): Promise<void> {
  pair.master.start()
  await comes('the master is registered', pair, async () => {
    const answer = await ask(target.namesrv, 105, { topic: broker })
    return answer.code === 0 ? true : undefined
  })
}

const statuses = (sent: readonly Sent[]): readonly string[] => [...new Set(sent.map(({ status }) => status))]

async function makeTopic({ target }: Context, { master }: Pair, topic: string): Promise<void> {
  await mqadmin(target.namesrv, 'updateTopic', '-b', master.address, '-t', topic, '-r', '4', '-w', '4')
}

/** The master dies, and a consumer that begins then gets what was sent. */
async function readsWithoutMaster(
  context: Context,
  pair: Pair,
  topic: string,
  expected: readonly string[],
): Promise<void> {
  pair.master.signal('SIGKILL')
  await comes('the name server unregisters the master', pair, async () => {
    const answer = await ask(context.target.namesrv, 105, { topic })
    return answer.body.toString().includes(pair.master.address) ? undefined : true
  })
  const reader = await context.driver({ release })
  await reader.call('push', { id: 'c', group: context.name('c-slaves'), topic })
  const isAllThere = async (): Promise<true | undefined> => {
    const bodies = new Set(reader.received('c').map(({ body }) => body))
    return expected.every((body) => bodies.has(body)) ? true : undefined
  }
  await comes('everything is read from the slave', pair, isAllThere, CONSUMER_STARTS_MS)
}

export const slaves: readonly Scenario[] = [
  {
    name: 'RocketMQ’s 2m-2s-sync: a stock producer is told whether the slave has its message, and consumers read on without the master',
    timeoutMs: 180_000,
    run: (context) =>
      withPair(context, { masterRole: 'SYNC_MASTER' }, async (pair) => {
        const { slave } = pair
        const { namesrv } = context.target
        const topic = context.name('slaves')
        await leads(context, pair, PAIR)
        await makeTopic(context, pair, topic)
        const driver = await context.driver({ release })
        await driver.call('producer', { id: 'p', group: context.name('p-slaves') })
        const send = async (body: string, count = 10): Promise<readonly string[]> =>
          statuses(await driver.send('p', { topic, body, count }))
        const answers = (status: string, body: string): Promise<true> =>
          comes(`a send that is answered ${status}`, pair, async () =>
            (await send(body, 1)).join() === status ? true : undefined,
          )

        assert.deepEqual(await send('alone'), ['SLAVE_NOT_AVAILABLE'])
        slave.start()
        await answers('SEND_OK', 'coming')
        assert.deepEqual(await send('both', 50), ['SEND_OK'])

        slave.signal('SIGSTOP')
        assert.deepEqual(await send('still', 1), ['FLUSH_SLAVE_TIMEOUT'])
        slave.signal('SIGCONT')
        await answers('SEND_OK', 'going on')

        slave.signal('SIGKILL')
        await answers('SLAVE_NOT_AVAILABLE', 'gone')
        assert.deepEqual(await send('without', 50), ['SLAVE_NOT_AVAILABLE'])
        slave.start()
        await answers('SEND_OK', 'back')
        assert.deepEqual(await send('again', 50), ['SEND_OK'])
        const listed = await mqadmin(namesrv, 'clusterList')
        assert.ok(listed.includes(slave.address), `mqadmin lists the slave: ${listed}`)

        await readsWithoutMaster(context, pair, topic, [
          'alone-0',
          'alone-9',
          'both-49',
          'without-0',
          'without-49',
          'again-49',
        ])
      }),
  },
  {
    name: 'RocketMQ’s 2m-2s-async: a stock producer does not wait for the slave, and consumers read on without the master',
    timeoutMs: 180_000,
    run: (context) =>
      withPair(context, { masterRole: 'ASYNC_MASTER' }, async (pair) => {
        const topic = context.name('slaves-async')
        await leads(context, pair, PAIR)
        await makeTopic(context, pair, topic)
        const driver = await context.driver({ release })
        await driver.call('producer', { id: 'p', group: context.name('p-slaves-async') })
        assert.deepEqual(statuses(await driver.send('p', { topic, body: 'alone', count: 10 })), ['SEND_OK'])
        pair.slave.start()
        await comes('the slave is in the route', pair, async () => {
          const answer = await ask(context.target.namesrv, 105, { topic })
          return answer.body.toString().includes(pair.slave.address) ? true : undefined
        })
        assert.deepEqual(statuses(await driver.send('p', { topic, body: 'both', count: 50 })), ['SEND_OK'])
        // Nobody waited for the slave: it is a moment behind.
        await pause(1_000)
        await readsWithoutMaster(context, pair, topic, ['alone-0', 'alone-9', 'both-0', 'both-49'])
      }),
  },
  {
    name: 'RocketMQ’s 2m-noslave: consumers take the queues of brokers whose names begin with their room',
    run: (context) =>
      withPair(context, { masterRole: 'ASYNC_MASTER', broker: ROOMS_BROKER }, async (pair) => {
        const topic = context.name('rooms')
        await leads(context, pair, ROOMS_BROKER)
        await makeTopic(context, pair, topic)
        const [near, far] = [await context.driver({ release }), await context.driver({ release })]
        await near.call('producer', { id: 'p', group: context.name('p-rooms') })
        // A group each: this strategy counts all members when it shares out, and leaves those of other rooms without a queue.
        const given = { id: 'c', topic, strategy: 'ByMachineRoom' }
        await near.call('push', { ...given, group: context.name('c-near'), room: 'room' })
        await far.call('push', { ...given, group: context.name('c-far'), room: 'elsewhere' })
        assert.deepEqual(statuses(await near.send('p', { topic, body: 'near', count: 20 })), ['SEND_OK'])
        await comes('the consumer of the room has all', pair, async () =>
          near.received('c').length === 20 ? true : undefined,
        )
        assert.equal(far.received('c').length, 0)
      }),
  },
]
