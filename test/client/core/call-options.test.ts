import { setImmediate as turn } from 'node:timers/promises'
import { afterEach, expect, onTestFinished, test, vi } from 'vitest'
import { Admin } from '../../../src/client/admin/admin.ts'
import { clean } from '../../../src/client/admin/brokers/cleanup.ts'
import { AdminConnection } from '../../../src/client/admin/base/connection.ts'
import { DeadLetters } from '../../../src/client/admin/dead-letters.ts'
import { groupClients } from '../../../src/client/admin/consumer-groups/group-clients.ts'
import { setGroupMode } from '../../../src/client/admin/group-modes.ts'
import { GroupOffsets } from '../../../src/client/admin/consumer-groups/group-offsets.ts'
import { GroupSettings } from '../../../src/client/admin/consumer-groups/group-settings.ts'
import { Messages } from '../../../src/client/admin/messages/messages.ts'
import { NameServers } from '../../../src/client/admin/base/name-servers.ts'
import { queueUnits } from '../../../src/client/admin/topics/queue-units.ts'
import { setRequestMode } from '../../../src/client/admin/consumer-groups/request-modes.ts'
import { PullConsumer } from '../../../src/client/consumer/pull-consumer.ts'
import { PopConsumer } from '../../../src/client/consumer/pop-consumer.ts'
import { Producer } from '../../../src/client/producer/producer.ts'
import { FakeCluster } from '../../support/fake-broker.ts'

const open: { close(): Promise<void> | void }[] = []
afterEach(async () => {
  for (const one of open.splice(0).toReversed()) await one.close()
})

/** Calls a method without type checking. */
async function callUntyped(of: object, method: string, ...input: readonly unknown[]): Promise<unknown> {
  const run: unknown = Reflect.get(of, method)
  if (typeof run !== 'function') throw new Error(`no method ${method}`)
  return Reflect.apply(run, of, input)
}

const message = { topic: 'T', body: 'x' }
const QUEUE = 'must be an object with topic, brokerName and queueId'
const NO_QUEUE = `queue ${QUEUE}, got undefined`

test.each<[string, readonly unknown[], code: string, message: string]>([
  ['send', [message, { signals: 1 }], 'CLIENT_OPTION', 'unknown send option "signals"; did you mean "signal"?'],
  [
    'send',
    [message, new AbortController().signal],
    'CLIENT_OPTION',
    'send options must be { signal }, got a bare AbortSignal',
  ],
  ['send', [message, 1000], 'CLIENT_OPTION', 'send options must be an object, got 1000'],
  ['send', [message, { signal: true }], 'CLIENT_OPTION', 'signal must be an AbortSignal, got true'],
  ['send', [message, null], 'CLIENT_OPTION', 'send options must be an object, got null'],
  ['sendBatch', [[message], { timeoutMs: 1 }], 'CLIENT_OPTION', 'unknown sendBatch option "timeoutMs"'],
  ['sendBatch', [undefined], 'CLIENT_MESSAGE_ILLEGAL', 'a batch must be an array of messages, got undefined'],
  ['sendBatch', ['xy'], 'CLIENT_MESSAGE_ILLEGAL', 'a batch must be an array of messages, got xy'],
  ['sendBatch', [[undefined]], 'CLIENT_MESSAGE_ILLEGAL', 'message must be an object, got undefined'],
  ['sendCallback', [message], 'CLIENT_OPTION', 'done must be a function, got undefined'],
  [
    'request',
    [message, { timeout: 1 }],
    'CLIENT_OPTION',
    'unknown request option "timeout"; did you mean "timeoutMs"?',
  ],
  [
    'request',
    [message, { timeoutMs: '1' }],
    'CLIENT_OPTION',
    "timeoutMs must be an integer from 1 to 3600000, got '1'",
  ],
  ['request', [message, { signal: 1 }], 'CLIENT_OPTION', 'signal must be an AbortSignal, got 1'],
  ['recall', [], 'CLIENT_OPTION', 'recall options must be an object, got undefined'],
  [
    'recall',
    [{ topic: 'T', handle: 'x' }],
    'CLIENT_OPTION',
    'unknown recall option "handle"; did you mean "recallHandle"?',
  ],
  ['recall', [{ topic: 'T' }], 'CLIENT_MESSAGE_ILLEGAL', 'invalid recall handle: undefined'],
  ['recall', [{ recallHandle: 'x' }], 'CLIENT_MESSAGE_ILLEGAL', 'topic must be a string, got undefined'],
  ['reply', [undefined, { body: 'x' }], 'CLIENT_MESSAGE_ILLEGAL', 'reply() requires a message received by a consumer'],
  ['queues', [], 'CLIENT_MESSAGE_ILLEGAL', 'topic must be a string, got undefined'],
  ['close', [{ timeoutMs: 1 }], 'CLIENT_OPTION', 'unknown close option "timeoutMs"'],
])('Producer rejects invalid arguments: %s %j', async (method, input, code, message) => {
  const fake = await FakeCluster.start()
  open.push(fake)
  fake.createTopic('T')
  const producer = new Producer({ namesrv: fake.namesrv, group: 'P' })
  await producer.start()
  open.push({ close: () => producer.close({ signal: AbortSignal.abort() }) })
  await expect(callUntyped(producer, method, ...input)).rejects.toMatchObject({ code, message })
  expect(producer.inFlight).toBe(0)
})

test.each<[string, readonly unknown[], string]>([
  ['assign', [], 'queues must be an array, got undefined'],
  ['assign', [[{ topic: 'T', brokerName: 'a' }]], `queues.0 ${QUEUE}, got an object`],
  ['assign', [[undefined]], `queues.0 ${QUEUE}, got undefined`],
  ['seek', [undefined, 1], NO_QUEUE],
  ['seekToTime', [{ topic: 'T', brokerName: 'a', queueId: 0 }, 7], 'time must be a Date, got 7'],
  ['pause', ['T'], `queues.0 ${QUEUE}, got 'T'`],
  ['resume', [undefined], `queues.0 ${QUEUE}, got undefined`],
  ['committed', [], NO_QUEUE],
  ['position', [], NO_QUEUE],
  ['poll', [null], 'poll options must be an object, got null'],
  ['poll', [{ signal: true }], 'signal must be an AbortSignal, got true'],
])('PullConsumer rejects invalid arguments: %s %j', async (method, input, message) => {
  const consumer = new PullConsumer({ namesrv: '127.0.0.1:1', group: 'g' })
  open.push(consumer)
  await expect(callUntyped(consumer, method, ...input)).rejects.toMatchObject({ code: 'CLIENT_OPTION', message })
})

test('PopConsumer closes when the run signal aborts', async () => {
  const consumer = new PopConsumer({ namesrv: '127.0.0.1:1', group: 'g' }).subscribe('T')
  await consumer.run(() => undefined, { signal: AbortSignal.abort() })
  await expect(consumer.run(() => undefined)).rejects.toMatchObject({ message: 'the consumer is closed' })
})

const admin = (): Admin => new Admin(connection())
function connection(): AdminConnection {
  const at = new AdminConnection({ namesrv: '127.0.0.1:1' })
  open.push(at)
  return at
}
const queue = { topic: 'T', brokerName: 'a', queueId: 0 }

test.each<[string, () => Promise<unknown>, string]>([
  ['createTopic', () => callUntyped(admin(), 'createTopic'), 'createTopic options must be an object, got undefined'],
  [
    'createTopic',
    () => callUntyped(admin(), 'createTopic', { topic: 'T', queue: 8 }),
    'unknown createTopic option "queue"; did you mean "queues"?',
  ],
  [
    'createTopic',
    () => callUntyped(admin(), 'createTopic', { topic: 'T', permission: 'wr' }),
    "permission must be one of r, w, rw, got 'wr'",
  ],
  [
    'createTopic',
    () => callUntyped(admin(), 'createTopic', { topic: 'T', queues: Number.NaN }),
    'queues must be an integer from 0 to 2147483647, got NaN',
  ],
  ['createGroup', () => callUntyped(admin(), 'createGroup'), 'group must be a string, got undefined'],
  ['deleteGroup', () => callUntyped(admin(), 'deleteGroup'), 'group must be a string, got undefined'],
  ['groupStats', () => callUntyped(admin(), 'groupStats', {}), 'group must be a string, got [object Object]'],
  ['runtimeInfo', () => callUntyped(admin(), 'runtimeInfo'), 'address must be a string, got undefined'],
  [
    'acceptUntrustedVotes',
    () => callUntyped(admin(), 'acceptUntrustedVotes'),
    'address must be a string, got undefined',
  ],
  ['updateConfig', () => callUntyped(admin(), 'updateConfig', 'a', { x: 1 }), 'properties.x must be a string, got 1'],
  ['updateConfig', () => callUntyped(admin(), 'updateConfig', undefined, {}), 'broker must be a string, got undefined'],
  [
    'transferLeader',
    () => callUntyped(admin(), 'transferLeader', { to: 'n1' }),
    'broker must be a string, got undefined',
  ],
  [
    'transferLeader',
    () => callUntyped(admin(), 'transferLeader', { broker: 'a' }),
    'to must be a string, got undefined',
  ],
  [
    'transferLeader',
    () => callUntyped(admin(), 'transferLeader', { brokerName: 'a', to: 'n1' }),
    'unknown transferLeader option "brokerName"; did you mean "broker"?',
  ],
  ['members', () => callUntyped(admin(), 'members'), 'broker must be a string, got undefined'],
  [
    'changeMembers',
    () => callUntyped(admin(), 'changeMembers', 'a', { change: 'grow', id: 'n4' }),
    "change must be one of add, move, promote, remove, replace, got 'grow'",
  ],
  [
    'changeMembers',
    () => callUntyped(admin(), 'changeMembers', 'a', { change: 'add', id: 'n4' }),
    'peerAddress must be a string, got undefined',
  ],
  [
    'changeMembers',
    () => callUntyped(admin(), 'changeMembers', 'a', { change: 'remove', id: 'n4', by: 'n5' }),
    'unknown remove option "by"',
  ],
  [
    'Messages.byKey',
    () => callUntyped(new Messages(connection()), 'byKey', { topic: 'T' }),
    'key must be a string, got undefined',
  ],
  [
    'Messages.byKey',
    () => callUntyped(new Messages(connection()), 'byKey', { topic: 'T', key: 'k', limit: 1 }),
    'unknown byKey option "limit"',
  ],
  [
    'Messages.byTag',
    () => callUntyped(new Messages(connection()), 'byTag', { topic: 'T' }),
    'tag must be a string, got undefined',
  ],
  ['Messages.byId', () => callUntyped(new Messages(connection()), 'byId'), 'id must be a string, got undefined'],
  ['Messages.byOffset', () => callUntyped(new Messages(connection()), 'byOffset'), NO_QUEUE],
  [
    'GroupOffsets.reset',
    () => callUntyped(new GroupOffsets(connection()), 'reset', { group: 'g', topic: 'T', from: 'first' }),
    'unknown reset option "from"',
  ],
  [
    'GroupOffsets.commit',
    () => callUntyped(new GroupOffsets(connection()), 'commit', 'g', { queue }),
    'queueOffset must be an integer of at least 0, got undefined',
  ],
  [
    'GroupOffsets.clone',
    () => callUntyped(new GroupOffsets(connection()), 'clone', 'g'),
    'group must be a string, got undefined',
  ],
  [
    'GroupSettings.change',
    () => callUntyped(new GroupSettings(connection()), 'change', 'g', undefined),
    'changes must be an object with string values, got undefined',
  ],
  [
    'GroupSettings.get',
    () => callUntyped(new GroupSettings(connection()), 'get', 'g', { brokerName: 'a' }),
    'unknown get option "brokerName"; did you mean "broker"?',
  ],
  [
    'setRequestMode',
    async () => setRequestMode(connection(), Object({ group: 'g', topic: 'T', mode: 'PUSH' })),
    "mode must be one of POP, PULL, got 'PUSH'",
  ],
  [
    'setGroupMode',
    async () => setGroupMode(admin(), 'a', Object({ flush: 'no' })),
    "flush must be one of sync, async, got 'no'",
  ],
  [
    'groupClients',
    async () => groupClients(connection(), Object({ group: 'g', stacks: true })),
    'unknown groupClients option "stacks"; did you mean "withStacks"?',
  ],
  ['queueUnits', async () => queueUnits(connection(), Object({ from: 0, count: 1 })), NO_QUEUE],
  [
    'clean',
    async () => clean(connection(), JSON.parse('"disk"')),
    "target must be one of log, queues, topics, got 'disk'",
  ],
  [
    'DeadLetters.resend',
    () => callUntyped(new DeadLetters(connection(), 'g'), 'resend'),
    'send must be a function, got undefined',
  ],
  [
    'NameServers.get',
    () => callUntyped(new NameServers(connection()), 'get', 'n'),
    'pair.key must be a string, got undefined',
  ],
])('administration rejects invalid arguments before sending a request: %s', async (_, call, message) => {
  await expect(call()).rejects.toMatchObject({ code: 'CLIENT_OPTION', message })
})

test('sends can share a signal without a listener leak warning', async () => {
  const fake = await FakeCluster.start()
  fake.createTopic('T')
  const producer = new Producer({ namesrv: fake.namesrv })
  open.push(fake, producer)
  await producer.start()
  const warnings: string[] = []
  const take = ({ name }: Error): unknown => warnings.push(name)
  process.on('warning', take)
  const { signal } = new AbortController()
  try {
    await Promise.all(Array.from({ length: 20 }, () => producer.send(message, { signal })))
    await turn()
    // Clients from other tests may emit unrelated warnings.
    expect(warnings).not.toContain('MaxListenersExceededWarning')
  } finally {
    process.off('warning', take)
  }
})

/** Mimics a DOM test polyfill whose signal is not a Node EventTarget. */
class ForeignController {
  readonly #listeners = new Set<() => void>()
  readonly signal = {
    aborted: false,
    addEventListener: (_: string, run: () => void): unknown => this.#listeners.add(run),
    removeEventListener: (_: string, run: () => void): unknown => this.#listeners.delete(run),
  }

  abort(): void {
    this.signal.aborted = true
    for (const run of this.#listeners) run()
  }
}

test('works with a polyfilled AbortController', async () => {
  vi.stubGlobal('AbortController', ForeignController)
  onTestFinished(() => void vi.unstubAllGlobals())
  const fake = await FakeCluster.start()
  fake.createTopic('T')
  const producer = new Producer({ namesrv: fake.namesrv })
  open.push(fake, producer)
  await producer.start()
  expect(await producer.send(message)).toMatchObject({ status: 'SEND_OK' })
  await producer.close()
})
