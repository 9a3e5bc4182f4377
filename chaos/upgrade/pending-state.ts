/**
 * State that is written before a phase of the upgrade, stays untouched during it, and must reach its consumers
 * afterwards.
 */
import { once } from 'node:events'
import { connect, type MqttClient } from 'mqtt'
import rhea, { type EventContext } from 'rhea'
import type {
  ClientOptions,
  CreateTopicOptions,
  MessageHandler,
  OutgoingMessage,
  PopConsumer,
  Producer,
  PushConsumer,
  SendResult,
  TransactionProducer,
  TransactionState,
} from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock as clock } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { HOST } from '../../src/local-cluster/cluster-plan.ts'
import { decodeOffsetMessageId } from '../../src/message/message-id.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { tierStateOf } from '../../testkit/tier.ts'
import { bodyOf, idFor } from '../../testkit/workloads/bodies.ts'
import { expectRefusal, repeat, until } from '../consumer-round.ts'
import { application, SECOND, type Sites } from '../endurance/sites.ts'
import type { Release } from './releases.ts'

const DAY_MS = 86_400_000
/** The length of a phase is unknown, so a timer is due this often throughout. */
const TIMER_PERIOD_MS = 15_000
const TIMERS = 60
const RESPONSE_TIMEOUT_MS = 20_000
/** Seven of these fill a segment. */
const PADDING = 'x'.repeat(20_000)
/** Of PullSysFlag. */
const HAS_SUBSCRIPTION = 4
const login = { username: application.accessKey, password: application.secretKey }

interface StateDeps {
  readonly sites: Sites
  readonly library: Release['library']
  readonly cleanups: (() => unknown)[]
}

type Check = () => Promise<void>
/** Writes one kind of state, and returns the check of its consumer. */
type Kind = (clients: Clients) => Promise<Check>

/**
 * The clients of one kind of state. Its topic has one queue in the second group, and the same name as its consumer
 * group.
 */
class Clients {
  readonly name: string
  readonly sites: Sites
  readonly library: Release['library']
  readonly options: ClientOptions
  readonly cleanups: (() => unknown)[]

  constructor({ sites, library, cleanups }: StateDeps, name: string) {
    this.name = name
    this.sites = sites
    this.library = library
    this.cleanups = cleanups
    this.options = { ...sites.primary.access, namesrv: sites.primary.namesrv, ...application }
  }

  async create(settings: Omit<CreateTopicOptions, 'topic'> = {}): Promise<void> {
    const admin = new this.library.Admin({ ...this.options, ...this.sites.primary.access })
    await repeat('the topic and the group exist', async () => {
      await admin.createTopic({ topic: this.name, broker: SECOND, queues: 1, ...settings })
      await admin.createGroup(this.name)
    }).finally(() => admin.close())
  }

  /** Closes the producer afterwards. */
  async using<Client extends Producer | TransactionProducer>(
    producer: Client,
    work: (producer: Client) => Promise<unknown>,
  ): Promise<void> {
    await producer.start()
    await closeAfter(producer, work(producer))
  }

  async send(...messages: readonly Omit<OutgoingMessage, 'topic'>[]): Promise<SendResult[]> {
    const results: SendResult[] = []
    await this.using(
      new this.library.Producer({ ...this.options, sendTimeoutMs: RESPONSE_TIMEOUT_MS }),
      async (producer) => {
        for (const message of messages) {
          await repeat('a message is sent', async () =>
            results.push(await producer.send({ topic: this.name, ...message })),
          )
        }
      },
    )
    return results
  }

  #pushConsumer(): PushConsumer {
    return new this.library.PushConsumer({ ...this.options, group: this.name, from: 'first' }).subscribe(this.name)
  }

  /** Holds at most one message. */
  popConsumer(): PopConsumer {
    const options = { group: this.name, from: 'first', concurrency: 1, invisibleMs: 10_000, pollMs: 5_000 } as const
    return new this.library.PopConsumer({ ...this.options, ...options }).subscribe(this.name)
  }

  /** Resolves when the group's offset is at the end of the topic. */
  async consumeAll(handler: MessageHandler): Promise<void> {
    const consumer = this.#pushConsumer()
    await consumer.run(handler)
    const committed = until('the offset is committed', async () => {
      const queues = await this.sites.primary.admin.groupStats(this.name)
      return queues.some(({ queue, lag }) => queue.topic === this.name && lag === 0)
    })
    await closeAfter(consumer, committed)
  }

  /** Expects a new consumer to receive the `expected` bodies, and only those that are allowed when they arrive. */
  async receive(expected: readonly string[], isAllowed = (body: string) => expected.includes(body)): Promise<void> {
    const consumer = this.#pushConsumer()
    const received: string[] = []
    const unexpected: string[] = []
    await consumer.run(({ body }) => void (isAllowed(String(body)) ? received : unexpected).push(String(body)))
    await closeAfter(consumer, arrival(expected, received))
    if (unexpected.length > 0) throw new Error(`the consumer must not receive ${unexpected.join(', ')}`)
  }
}

const arrival = (expected: readonly string[], received: readonly string[]): Promise<void> =>
  until('the consumer has every message', () => {
    const missing = expected.filter((body) => !received.includes(body))
    if (missing.length > 0) throw new Error(`it lacks ${missing.join(', ')}`)
    return true
  })

const timers: Kind = async (clients) => {
  const { name: topic, library, options } = clients
  await clients.create()
  const startMs = Math.floor(clock.nowMs())
  const times = Array.from({ length: TIMERS }, (_, at) => startMs + (at + 1) * TIMER_PERIOD_MS)
  const results = await clients.send(...times.map((ms) => ({ body: String(ms), deliverAt: new Date(ms) })))
  return async () => {
    const due = times.filter((ms) => ms <= clock.nowMs() + TIMER_PERIOD_MS)
    await clients.receive(due.map(String), (body) => Number(body) <= clock.nowMs())
    // The others would keep the log from expiring.
    await clients.using(new library.Producer(options), (producer) =>
      Promise.all(
        results.map(({ recallHandle = '' }, at) =>
          repeat(
            'a timer is recalled',
            async () => (times[at] ?? 0) < clock.nowMs() || producer.recall({ topic, recallHandle }),
          ),
        ),
      ),
    )
  }
}

const transactions: Kind = async (clients) => {
  const { name: topic, library, options } = clients
  const producerThat = (check: (body: string) => TransactionState) =>
    new library.TransactionProducer({
      ...options,
      group: `${topic}-producers`,
      check: ({ body }) => check(String(body)),
    })
  const send = (producer: TransactionProducer, body: string) =>
    repeat('a half message is sent', () => producer.send({ topic, body }, () => 'unknown'))
  await clients.create()
  await clients.using(
    producerThat(() => 'unknown'),
    async (producer) => {
      await send(producer, 'rolled back')
      await send(producer, 'committed')
    },
  )
  return () =>
    clients.using(
      producerThat((body) => (body === 'rolled back' ? 'rollback' : 'commit')),
      async (producer) => {
        // A send registers the producer for the checks.
        await send(producer, 'later')
        await clients.receive(['committed', 'later'])
      },
    )
}

const offsets: Kind = async (clients) => {
  await clients.create()
  await clients.send({ body: 'consumed' })
  await clients.consumeAll(() => {})
  await clients.send({ body: 'unread' })
  return () => clients.receive(['unread'])
}

const deduplication: Kind = async (clients) => {
  const message = { body: 'payment', idempotencyKey: 'payment' }
  await clients.create({ deduplicationWindowMs: DAY_MS })
  await clients.send(message)
  return async () => {
    const [repeated] = await clients.send(message)
    if (repeated?.wasDeduplicated !== true) throw new Error('a repeated message was stored again')
    await clients.receive(['payment'])
  }
}

/**
 * One message waits for its retry. The consumer holds the other one, and returns it after the phase with its old
 * receipt.
 */
const pops: Kind = async (clients) => {
  const bodies = ['first', 'second']
  await clients.create()
  await clients.send(...bodies.map((body) => ({ body })))
  const consumer = clients.popConsumer()
  const phase = Promise.withResolvers<void>()
  const received: string[] = []
  let state: 'new' | 'failed' | 'holding' | 'consuming' = 'new'
  clients.cleanups.push(
    () => consumer.close(),
    () => phase.resolve(),
  )
  await consumer.run(async ({ body }, context) => {
    if (state === 'consuming') return void received.push(String(body))
    if (state === 'new') state = 'failed'
    else {
      await context.extend(DAY_MS / 2)
      state = 'holding'
      await phase.promise
    }
    context.delayLevel = 1
    throw new Error('injected handler failure')
  })
  await until('the consumer holds a message', () => state === 'holding')
  return async () => {
    state = 'consuming'
    phase.resolve()
    await arrival(bodies, received)
    await consumer.close()
  }
}

/** A large batch is stored as one record. */
const batches: Kind = async (clients) => {
  const { name: topic, library, options } = clients
  const bodies = Array.from({ length: 40 }, (_, at) => `member ${at}`)
  const batch = bodies.map((body) => ({ topic, body, properties: { PADDING: PADDING.slice(0, 500) } }))
  await clients.create()
  await clients.using(new library.Producer(options), (one) => repeat('the batch is sent', () => one.sendBatch(batch)))
  return () => clients.receive(bodies)
}

/** The Node.js consumers need a route, which a light message queue lacks. */
const lightQueues: Kind = async (clients) => {
  const {
    name,
    sites: {
      primary: { connection },
    },
  } = clients
  const topic = `%LMQ%${name}`
  await clients.create()
  await clients.send({ body: 'listed', properties: { INNER_MULTI_DISPATCH: topic } })
  const pull = { consumerGroup: name, topic, queueId: 0, maxMsgNums: 1, subscription: '*', subVersion: 0 }
  const flags = { sysFlag: HAS_SUBSCRIPTION, commitOffset: 0, suspendTimeoutMillis: 0 }
  return () =>
    until('the light message queue has its message', async () => {
      const group = await connection.brokerOf(SECOND)
      const { fields } = await connection.leader(group, {
        code: RequestCode.GET_MIN_OFFSET,
        header: { topic, queueId: 0 },
      })
      const header = { ...pull, ...flags, queueOffset: Number(fields.get('offset')) }
      return (await connection.leader(group, { code: RequestCode.PULL_MESSAGE, header })).body.includes('listed')
    })
}

const deadLetters: Kind = async (clients) => {
  const { name, library, options, sites } = clients
  await clients.create()
  await clients.send({ body: 'dead' })
  await clients.consumeAll((_message, context) => {
    context.delayLevel = -1
    throw new Error('injected handler failure')
  })
  return async () => {
    const administrator = { ...options, ...sites.primary.access }
    const connection = new library.AdminConnection(administrator)
    const letters = new library.DeadLetters(connection, name)
    await clients
      .using(new library.Producer(administrator), (producer) =>
        repeat('the dead letter is resent', () => letters.resend((message) => producer.send(message))),
      )
      .finally(() => connection.close())
    await clients.receive(['dead'])
  }
}

const users: Kind = async (clients) => {
  const { name, library, options, sites } = clients
  const allowed = name
  const denied = `${name}-denied`
  const connection = new library.AdminConnection({ ...options, ...sites.primary.access })
  const access = new library.Access(connection)
  await clients.create()
  await repeat('the users exist', async () => {
    for (const [user, decision] of [
      [allowed, 'Allow'],
      [denied, 'Deny'],
    ] as const) {
      if ((await access.user(user)) === undefined) await access.createUser(user, { password: login.password })
      await access.setAcl(user, [{ resource: `Topic:${name}`, actions: ['Pub'], sourceIps: [], decision }])
    }
  }).finally(() => connection.close())
  const sendAs = (accessKey: string) =>
    clients.using(new library.Producer({ ...options, accessKey }), (one) => one.send({ topic: name, body: accessKey }))
  return async () => {
    await expectRefusal(/has no permission/i, () => sendAs(denied))
    await repeat('the user sends', () => sendAs(allowed))
    await clients.receive([allowed])
  }
}

/** An offline session with a waiting message, and a retained message. */
const mqtt: Kind = async ({ name, sites: { ca, ports } }) => {
  const received: string[] = []
  // The MQTT workload reads the same topic, and verifies every body in it.
  const waiting = String(bodyOf(idFor('waiting', 1, 20)))
  const retained = String(bodyOf(idFor('retained', 1, 20)))
  const withSession = (role: string, work: (client: MqttClient) => Promise<unknown>) =>
    repeat(`the MQTT ${role} has finished`, async () => {
      const session = {
        clientId: `${name}-${role}`,
        clean: false,
        protocolVersion: 4,
        reconnectOnConnackError: true,
      } as const
      const client = connect(`mqtts://${HOST}:${ports.mqtt[0]}`, { ...login, ca, ...session })
      client.on('message', (_topic, payload) => received.push(String(payload))).on('error', () => {})
      try {
        await until('the MQTT client is connected', () => client.connected)
        await work(client)
      } finally {
        await client.endAsync(true)
      }
    })
  await withSession('subscriber', (client) => client.subscribeAsync(`${name}/commands`, { qos: 2 }))
  await withSession('publisher', async (client) => {
    await client.publishAsync(`${name}/commands`, waiting, { qos: 2 })
    await client.publishAsync(`${name}/state`, retained, { qos: 1, retain: true })
  })
  return () =>
    withSession('subscriber', async (client) => {
      await client.subscribeAsync(`${name}/state`, { qos: 1 })
      await arrival([waiting, retained], received)
    })
}

/** A durable subscription without a consumer. One that was lost would start again after the message. */
const jms: Kind = async (clients) => {
  const {
    name,
    sites: { ca, ports },
  } = clients
  const subscribe = (event: 'receiver_open' | 'message') =>
    repeat(`the durable subscription has had the event ${event}`, async () => {
      const container = rhea
        .create_container({ id: name })
        .on('error', () => {})
        .on('disconnected', () => {})
      const server = { host: HOST, port: ports.amqp[0] ?? 0, transport: 'tls', ca, servername: 'localhost' } as const
      const connection = container.connect({ ...login, ...server, reconnect: false })
      const receiver = connection.open_receiver({
        name,
        source: { address: `topic://${name}`, durable: 2 },
        ...(event !== 'message' && { credit_window: 0 }),
      })
      try {
        const [context]: readonly EventContext[] = await once(container, event, {
          signal: AbortSignal.timeout(RESPONSE_TIMEOUT_MS),
        })
        if (!receiver.source?.address) throw new Error('the link was refused')
        if (event === 'message' && context?.message?.body !== 'waiting') throw new Error('it has another message')
      } finally {
        connection.close()
      }
    })
  await clients.create()
  await subscribe('receiver_open')
  await clients.send({ body: 'waiting' })
  return () => subscribe('message')
}

const compacted: Kind = async (clients) => {
  await clients.create({ cleanupPolicy: 'COMPACTION' })
  await clients.send(...['a=1', 'b=1', 'a=2'].map((body) => ({ body, keys: body.charAt(0) })))
  await repeat('the topic is compacted', () => clients.sites.primary.admin.compactTopic(clients.name))
  return () => clients.receive(['b=1', 'a=2'])
}

/** Deletes the log of the second group beyond the first message, on every node. */
const tiered: Kind = async (clients) => {
  const { primary } = clients.sites
  const bodies = Array.from({ length: 16 }, (_, at) => `tiered ${at}`)
  await clients.create({ limits: { maxAgeMs: DAY_MS } })
  const [first] = await clients.send(...bodies.map((body) => ({ body, properties: { PADDING } })))
  const { offset } = decodeOffsetMessageId(present(first, 'a result').offsetMessageId)
  await until('the first message is only in tiered storage', async () => {
    await primary.expireLog()
    const runtimes = primary.groups[1].nodes.map(({ ports }) => primary.admin.runtimeInfo(`${HOST}:${ports.client}`))
    return (await Promise.all(runtimes)).every((runtime) => tierStateOf(runtime).logStart > offset)
  })
  return () => clients.receive(bodies)
}

/** Resolves when all have ended, and names those that failed. */
async function runAll(tasks: readonly (readonly [name: string, run: () => Promise<unknown>])[]): Promise<void> {
  const failures: string[] = []
  await Promise.all(
    tasks.map(([name, run]) => run().catch((error: unknown) => failures.push(`${name}: ${errorMessage(error)}`))),
  )
  if (failures.length > 0) throw new Error(failures.join('; '))
}

/** The first group has the MQTT state, and the check of POP needs its original consumer. */
const NOT_RESTORED: ReadonlySet<string> = new Set(['mqtt', 'pops'])

export class PendingState {
  readonly #deps: StateDeps
  readonly #prefix: string
  readonly #checks: [kind: string, check: Check][] = []

  constructor(deps: StateDeps, prefix: string) {
    this.#deps = deps
    this.#prefix = prefix
  }

  /** Writes compacted and tiered messages, and deletes the log. Other messages that were written before are lost. */
  async archive(): Promise<void> {
    await this.#write({ compacted })
    await this.#write({ tiered })
  }

  write(): Promise<void> {
    return this.#write({
      timers,
      transactions,
      offsets,
      deduplication,
      pops,
      batches,
      lightQueues,
      deadLetters,
      users,
      mqtt,
      jms,
    })
  }

  consume(): Promise<void> {
    return runAll(this.#checks)
  }

  /** For a second group that was restored from a backup between `write` and `consume`. */
  consumeRestored(): Promise<void> {
    return runAll(this.#checks.filter(([kind]) => !NOT_RESTORED.has(kind)))
  }

  #write(kinds: Readonly<Record<string, Kind>>): Promise<void> {
    const write = async (name: string, kind: Kind) =>
      this.#checks.push([name, await kind(new Clients(this.#deps, `${this.#prefix}-${name}`))])
    return runAll(Object.entries(kinds).map(([name, kind]) => [name, () => write(name, kind)]))
  }
}

async function closeAfter(client: { close(): Promise<void> }, work: Promise<unknown>): Promise<void> {
  try {
    await work
  } finally {
    await client.close()
  }
}
