/** The jobs of producers and consumers. Each handles `size` messages, queues or keys. */
import * as c from '../../src/client/index.ts'
import { type Fixtures, given, type Job, LITE, range, timed, WIDE } from './fixtures.ts'

const MESSAGE = { topic: 'topic0', body: 'x' }

const times = (f: Fixtures, step: (n: number) => unknown): Promise<unknown> => Promise.all(range(f.size).map(step))

function closedAfterwards<Client extends { close(): Promise<void> }>(f: Fixtures, client: Client): Client {
  f.afterwards(() => client.close())
  return client
}

async function transactional(f: Fixtures): Promise<c.TransactionProducer> {
  const producer = new c.TransactionProducer({ ...f.options, group: f.name(), check: () => 'commit' })
  await closedAfterwards(f, producer).start()
  return producer
}

async function groupOptions(f: Fixtures) {
  const group = f.groupName()
  await f.admin.createGroup(group)
  return { ...f.options, group }
}

const delivering = {
  async PushConsumer(f: Fixtures) {
    const topic = await f.topic()
    return closedAfterwards(f, new c.PushConsumer({ ...(await groupOptions(f)), from: 'first' }).subscribe(topic))
  },
  async PopConsumer(f: Fixtures) {
    const topic = await f.topic()
    return closedAfterwards(f, new c.PopConsumer({ ...(await groupOptions(f)), from: 'first' }).subscribe(topic))
  },
  async LiteConsumer(f: Fixtures) {
    const consumer = await liteConsumer(f)
    await consumer.subscribe(keysOf(f), { from: 'first' })
    return consumer
  },
}
type Delivering = Awaited<ReturnType<(typeof delivering)[keyof typeof delivering]>>

const keysOf = (f: Fixtures): string[] => range(f.size).map((n) => `key${n}`)

async function liteConsumer(f: Fixtures): Promise<c.LiteConsumer> {
  const group = f.groupName()
  await new c.GroupSettings(f.connection).bind(group, { topic: LITE, mode: 'shared' })
  return closedAfterwards(f, new c.LiteConsumer({ ...f.options, group, topic: LITE }))
}

/** Resolves when `start` has reported `size` messages. */
async function counting(f: Fixtures, start: (count: (messages: number) => void) => Promise<void>): Promise<void> {
  const all = Promise.withResolvers<void>()
  let left = f.size
  await start((messages) => {
    left -= messages
    if (left <= 0) all.resolve()
  })
  await all.promise
}

const handling = (consumer: Delivering, f: Fixtures) => counting(f, (count) => consumer.run(() => count(1)))

async function iterating(consumer: Delivering, f: Fixtures, handle: (message: c.ReceivedMessage) => unknown) {
  let left = f.size
  await consumer.start()
  for await (const message of consumer) {
    await handle(message)
    if (--left === 0) break
  }
}

const deliveringJobs = Object.entries(delivering).flatMap(([name, make]): [string, Job][] => {
  const job = (run: (consumer: Delivering, f: Fixtures) => unknown): Job => given<Promise<Delivering>>(make, run)
  return [
    [`${name}.run`, job(handling)],
    [
      `${name}.runBatches`,
      job((consumer, f) => counting(f, (count) => consumer.runBatches((all) => count(all.length)))),
    ],
    [`${name}.retry`, job((consumer, f) => iterating(consumer, f, (message) => consumer.retry(message)))],
    [`${name}.deadLetter`, job((consumer, f) => iterating(consumer, f, (message) => consumer.deadLetter(message)))],
    [`${name}.checkHealth`, job((consumer) => consumer.start().then(() => consumer.checkHealth()))],
  ]
})

async function pulling(f: Fixtures, topic: string) {
  const consumer = new c.PullConsumer({ ...(await groupOptions(f)), from: 'first', autoCommit: false })
  await closedAfterwards(f, consumer.subscribe(topic)).start()
  return consumer
}

/** Polls until `size` messages have come, and handles each poll's messages before the next. */
const polling = (
  handle: (consumer: c.PullConsumer, messages: readonly c.ReceivedMessage[]) => unknown,
  maxMessages = 32,
): Job =>
  given(
    async (f) => pulling(f, await f.topic()),
    async (consumer, f) => {
      for (let left = f.size; left > 0;) {
        const messages = await consumer.poll({ maxMessages, timeoutMs: 1_000 })
        await handle(consumer, messages)
        left -= messages.length
      }
    },
  )

const inEachQueue = (step: (consumer: c.PullConsumer, queue: c.MessageQueue) => unknown): Job =>
  given(
    async (f) => {
      const consumer = closedAfterwards(f, new c.PullConsumer(await groupOptions(f)))
      const queues = (await f.connection.requireRoute(WIDE)).readQueues
      await consumer.assign(queues).start()
      return { consumer, queues }
    },
    ({ consumer, queues }) => Promise.all(queues.map((queue) => step(consumer, queue))),
  )

/** A topic whose consumer replies to every request. */
async function replying(f: Fixtures): Promise<string> {
  const topic = await f.topic()
  const consumer = new c.PushConsumer({ ...(await groupOptions(f)), from: 'first' }).subscribe(topic)
  await closedAfterwards(f, consumer).run(async (message) => {
    if (message.body.toString() === 'request') await f.producer.reply(message, { body: 'reply' })
  })
  return topic
}
const requests = given(replying, (topic, f) =>
  times(f, () => f.producer.request({ topic, body: 'request' }, { timeoutMs: 30_000 })),
)

export const messagingJobs: Readonly<Record<string, Job>> = {
  'Producer.send': timed((f) => times(f, () => f.producer.send(MESSAGE))),
  'Producer.sendCallback': timed((f) =>
    times(
      f,
      () =>
        new Promise((resolve, reject) =>
          f.producer.sendCallback(MESSAGE, (error) => (error ? reject(error) : resolve(0))),
        ),
    ),
  ),
  'Producer.sendOneway': timed((f) => times(f, () => f.producer.sendOneway(MESSAGE))),
  'Producer.sendBatch': timed((f) => f.producer.sendBatch(range(f.size).map(() => MESSAGE))),
  'Producer.request': requests,
  'Producer.reply': requests,
  'Producer.register': timed((f) => times(f, (n) => f.producer.register(`topic${n}`))),
  'Producer.recall': given(
    (f) => Promise.all(range(f.size).map(() => f.producer.send({ ...MESSAGE, delayMs: 3_600_000 }))),
    (sent, f) =>
      Promise.all(sent.map(({ recallHandle = '' }) => f.producer.recall({ topic: MESSAGE.topic, recallHandle }))),
  ),
  'Producer.queues': timed((f) => f.producer.queues(WIDE)),
  'Producer.checkHealth': timed((f) => f.producer.checkHealth()),
  'TransactionProducer.send': given(transactional, (producer, f) =>
    times(f, () => producer.send(MESSAGE, () => 'commit')),
  ),
  'TransactionProducer.checkHealth': given(transactional, (producer) => producer.checkHealth()),
  ...Object.fromEntries(deliveringJobs),
  'PushConsumer.commit': given(
    async (f) => {
      const consumer = await delivering.PushConsumer(f)
      await handling(consumer, f)
      return consumer
    },
    (consumer) => consumer.commit(),
  ),
  'LiteConsumer.subscribe': given(liteConsumer, async (consumer, f) => {
    await consumer.run(() => {})
    await consumer.subscribe(keysOf(f))
  }),
  'LiteConsumer.unsubscribe': given(
    (f) => delivering.LiteConsumer(f),
    async (consumer, f) => {
      await consumer.run(() => {})
      await consumer.unsubscribe(keysOf(f))
    },
  ),
  'PullConsumer.poll': polling(() => {}),
  'PullConsumer.commit': polling((consumer) => consumer.commit(), 1),
  'PullConsumer.retry': polling((consumer, messages) => Promise.all(messages.map((one) => consumer.retry(one)))),
  'PullConsumer.deadLetter': polling((consumer, messages) =>
    Promise.all(messages.map((one) => consumer.deadLetter(one))),
  ),
  'PullConsumer.queues': given(
    (f) => pulling(f, WIDE),
    (consumer) => consumer.queues(WIDE),
  ),
  'PullConsumer.checkHealth': given(
    (f) => pulling(f, WIDE),
    (consumer) => consumer.checkHealth(),
  ),
  'PullConsumer.seek': inEachQueue((consumer, queue) => consumer.seek(queue, 1)),
  'PullConsumer.seekToTime': inEachQueue((consumer, queue) => consumer.seekToTime(queue, new Date(0))),
  'PullConsumer.seekToBegin': inEachQueue((consumer, queue) => consumer.seekToBegin(queue)),
  'PullConsumer.seekToEnd': inEachQueue((consumer, queue) => consumer.seekToEnd(queue)),
  'PullConsumer.committed': inEachQueue((consumer, queue) => consumer.committed(queue)),
}
