/** What the diagnosis blames and advises, with the production intervals of consumers and the default limit. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { BROKER } from '../../sim/node/machine.ts'
import type { Settlement } from '../../src/broker/extensions/jms/shapes.ts'
import { diagnoseGroup, problemAndFix, skipMessage } from '../../src/client/admin/consumer-groups/group-diagnoses.ts'
import { groupClients } from '../../src/client/admin/consumer-groups/group-clients.ts'
import { checkNoMembers, groupMembers } from '../../src/client/admin/consumer-groups/group-members.ts'
import { GroupSettings } from '../../src/client/admin/consumer-groups/group-settings.ts'
import { DeadLetters } from '../../src/client/admin/dead-letters.ts'
import { AdminConnection, LiteConsumer, PushConsumer, type ReceivedMessage } from '../../src/client/index.ts'
import { auditContracts } from '../../src/domain/contracts/audit.ts'
import type { Stuck } from '../../src/domain/group-diagnosis.ts'
import { gatewayContext } from '../../src/gateway/routing/holder-client.ts'
import { present } from '../../src/lib/assert.ts'
import { sleep } from '../../src/lib/clock.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { recordQueueId, recordQueueOffset } from '../../src/message/record.ts'
import { callAsync, type OperationName, type RequestOf } from '../../testkit/operations.ts'
import { consumerGroup, TOPIC } from './consumer-group.ts'

/** The limit, and the periods of commits and of the broker's samples. */
const NOTICED_MS = 75_000

const fail = (): never => {
  throw new Error('simulated failure')
}
const hang = (): Promise<never> => Promise.withResolvers<never>().promise
const isPoison = ({ body }: ReceivedMessage): boolean => String(body).startsWith('poison')

async function application(nodes = 1) {
  const harness = await consumerGroup(nodes)
  const { host, run, wait } = harness
  const connection = new AdminConnection(host.options())
  onTestFinished(() => connection.close())
  async function diagnosis(group = 'g') {
    const { state, findings } = await run(diagnoseGroup(connection, { group }))
    const stuck = findings.filter((finding) => finding.code === 'stuck')
    const text = findings.map((finding) => Object.values(problemAndFix(group, finding)).join(' ')).join('\n')
    return {
      state,
      findings,
      text,
      causes: stuck.map(({ cause }) => cause),
      named: stuck.filter((one) => one.messageId),
    }
  }
  const skip = ({ topic, broker, queueId, queueOffset }: Stuck) =>
    run(skipMessage(connection, { group: 'g', topic, broker, queueId, queueOffset }).catch(errorMessage))
  async function deadLetters(): Promise<number> {
    await wait(2_000)
    const queues = await run(host.admin.topicStats('%DLQ%g').catch(() => []))
    return queues.reduce((sum, { messages }) => sum + messages, 0)
  }
  async function consume(consumer: PushConsumer | LiteConsumer, handle: (message: ReceivedMessage) => unknown) {
    onTestFinished(() => run(consumer.close()))
    await run(consumer.run(handle))
    return consumer
  }
  return { ...harness, connection, diagnosis, skip, deadLetters, consume }
}

describe('a handler that hangs on one message', () => {
  test('and blocks the whole client gets only that message named, and no other queue a skip', async () => {
    const { send, join, wait, diagnosis, producer, run } = await application()
    await join('push', { concurrency: 1, handle: (message) => isPoison(message) && hang() })
    await wait(5_000)
    const { messageId } = await run(producer.send({ topic: TOPIC, body: 'poison' }))
    await wait(1_000)
    await send(['good'], 64)
    await wait(NOTICED_MS)
    const { causes, named, text } = await diagnosis()
    expect(causes).toEqual(['held', 'blocked', 'blocked', 'blocked'])
    expect(named).toMatchObject([{ messageId }])
    expect([text.match(/group skip/g)?.length, text.match(/is blocked/g)?.length]).toEqual([1, 3])
  })

  test('is named within about a minute, while the other handlers work through a backlog', async () => {
    const { send, join, wait, diagnosis, options } = await application()
    await send(['poison'], 1)
    await send(['good'], 3_000)
    await join('push', {
      handle: (message) => (isPoison(message) ? hang() : sleep(present(options().clock, 'a clock'), 2_000)),
    })
    await wait(NOTICED_MS)
    expect(await diagnosis()).toMatchObject({ state: 'stuck', causes: ['held'], named: [{ queueOffset: 0 }] })
  })

  test('is named in a `for await` loop too', async () => {
    const { send, wait, diagnosis, options, run } = await application()
    await send(['poison'], 1)
    const consumer = new PushConsumer({ ...options(), group: 'g', from: 'first' }).subscribe(TOPIC)
    onTestFinished(() => run(consumer.close()))
    await run(consumer[Symbol.asyncIterator]().next())
    await send(['good'], 64)
    await wait(NOTICED_MS)
    expect((await diagnosis()).causes).toEqual(['held', 'blocked', 'blocked', 'blocked'])
  })

  test('of a batch is not named', async () => {
    const { send, wait, diagnosis, options, run } = await application()
    await send(['poison', 'good'], 1)
    const consumer = new PushConsumer({ ...options(), group: 'g', from: 'first' }).subscribe(TOPIC)
    onTestFinished(() => run(consumer.close()))
    await run(consumer.runBatches(hang))
    await wait(NOTICED_MS)
    expect(await diagnosis()).toMatchObject({ causes: ['blocked'], named: [] })
  })
})

describe('an outage blames no message', () => {
  test.each(['push', 'ordered', 'pull'] as const)('if the handlers of a %s consumer all hang', async (kind) => {
    const { send, join, wait, diagnosis } = await application()
    await send(['good'], 64)
    await join(kind, { handle: hang })
    await wait(2 * NOTICED_MS)
    const { state, causes, text } = await diagnosis()
    expect([state, new Set(causes)]).toEqual(['stuck', new Set(['blocked'])])
    expect(text).not.toContain('group skip')
  })

  test.each(['ordered', 'ordered pop'] as const)('if an %s consumer fails on everything', async (kind) => {
    const { send, join, wait, diagnosis, expectArrived } = await application()
    let isDown = false
    await join(kind, { handle: () => isDown && fail() })
    await expectArrived(await send(['good'], 64))
    isDown = true
    await send(['good'], 64)
    await wait(NOTICED_MS)
    const { state, findings, text } = await diagnosis()
    expect([state, findings]).toMatchObject(['failing', [{ queues: 4 }]])
    expect(text).toMatch(/\d{2,} attempts have failed .* at attempt \d\d\./)
    isDown = false
    await wait(15_000)
    expect((await diagnosis()).state).toBe('keepingUp')
  })
})

test('a slow consumer whose queues take turns is never stuck', async () => {
  const { send, join, wait, diagnosis, options } = await application()
  await send(['good'], 64)
  await join('push', { concurrency: 1, handle: () => sleep(present(options().clock, 'a clock'), 25_000) })
  for (let step = 0; step < 30; step++) {
    await wait(10_000)
    expect((await diagnosis()).causes).toEqual([])
  }
})

describe('skipping', () => {
  test.each(['push', 'ordered', 'ordered pop'] as const)(
    'keeps the message of a %s consumer as a dead letter, which can be resent',
    async (kind) => {
      const app = await application(3)
      const { send, join, wait, diagnosis, expectArrived, run } = app
      let isFixed = false
      const handled: string[] = []
      const handle = (message: ReceivedMessage): unknown =>
        isPoison(message) && !isFixed ? (kind === 'push' ? hang() : fail()) : handled.push(String(message.body))
      const [poison] = await send(['poison'], 1)
      const later = await send(['good'], 16)
      await join(kind, { handle })
      await wait(NOTICED_MS)
      const stuck = present((await diagnosis()).named[0], 'a named message')
      expect(await app.skip({ ...stuck, queueOffset: 1 })).toContain('is not at offset 1')
      expect(await app.skip(stuck)).toEqual({ messageId: stuck.messageId })
      expect(await app.skip(stuck)).toContain('nothing was changed')
      await expectArrived(later, 60_000)
      await wait(30_000)
      expect([(await diagnosis()).state, await app.deadLetters()]).toEqual(['keepingUp', 1])

      isFixed = true
      await run(new DeadLetters(app.connection, 'g').resend((message) => app.producer.send(message), {}))
      await wait(60_000)
      expect(handled).toContain(poison)
    },
  )

  test('is not applied by halves if the leader fails meanwhile', async () => {
    const { send, join, wait, diagnosis, cluster, skip, deadLetters } = await application(3)
    await send(['poison'], 1)
    await join('ordered', { handle: fail })
    await wait(NOTICED_MS)
    const stuck = present((await diagnosis()).named[0], 'a named message')
    const leader = present(cluster.leader, 'a leader')
    for (const { disk } of cluster.machines) disk.faults.hangs = 'syncs'
    expect(await skip(stuck)).toContain('timed out')
    cluster.kill(leader)
    for (const { disk } of cluster.machines) delete disk.faults.hangs
    await wait(2 * NOTICED_MS)
    expect((await deadLetters()) + (await diagnosis()).named.length).toBe(1)
  })
})

test('a broadcasting member that hangs is named with its message, and nothing is skipped for the others', async () => {
  const { send, wait, diagnosis, options, consume, skip } = await application()
  const member = () =>
    new PushConsumer({ ...options(), group: 'g', from: 'first', model: 'broadcast' }).subscribe(TOPIC)
  await consume(member(), () => undefined)
  const { clientId } = await consume(member(), (message) => isPoison(message) && hang())
  await send(['poison'], 1)
  await send(['good'], 16)
  await wait(NOTICED_MS + 10_000)
  const { state, named, text } = await diagnosis()
  expect([state, named]).toMatchObject(['stuck', [{ client: clientId, queueOffset: 0, isSkippable: false }]])
  expect(text).toContain('Fix or restart that client.')
  expect(await skip(present(named[0], 'a named message'))).toContain('do not share one offset')
})

async function liteApplication(handle: (message: ReceivedMessage) => unknown) {
  const app = await application()
  const topic = 'sessions'
  await app.run(app.host.admin.createTopic({ topic, queues: 2, messageType: 'LITE' }))
  await app.run(new GroupSettings(app.connection).bind('g', { topic, mode: 'wildcard' }))
  await app.wait(2_000)
  await app.consume(new LiteConsumer({ ...app.options(), group: 'g', topic }), handle)
  const sendTo = (liteTopic: string, body: string) => app.run(app.producer.send({ topic, liteTopic, body }))
  return { ...app, sendTo }
}

describe('a lite group', () => {
  test('is stuck at the message of one key until that is skipped', async () => {
    const handled: string[] = []
    const app = await liteApplication((message) => (isPoison(message) ? fail() : handled.push(String(message.body))))
    const { messageId } = await app.sendTo('a', 'poison')
    await app.sendTo('a', 'later')
    await app.sendTo('b', 'other')
    await app.wait(NOTICED_MS)
    const { state, named } = await app.diagnosis()
    expect([state, named]).toMatchObject(['stuck', [{ messageId, messages: 2, isSkippable: true }]])
    expect(await app.skip(present(named[0], 'a named message'))).toEqual({ messageId })
    expect([await app.deadLetters(), handled]).toEqual([1, ['other', 'later']])
    expect((await app.diagnosis()).causes).toEqual([])
  })

  test('that fails on every key is failing', async () => {
    const app = await liteApplication(fail)
    for (const key of ['a', 'b', 'c']) await app.sendTo(key, 'good')
    await app.wait(NOTICED_MS)
    expect(await app.diagnosis()).toMatchObject({ state: 'failing', causes: [] })
  })
})

describe('a JMS queue', () => {
  const group = `JMS_Q_${TOPIC}`
  const lease = 'lease-0123456789abcdef'
  const consumer = 'consumer-0123456789abcdef'

  async function jmsApplication(selector: string) {
    const app = await application()
    const { api } = present(app.cluster.leader?.process?.broker, 'a leader')
    const call = <Name extends OperationName>(name: Name, request: RequestOf<Name>) =>
      app.run(callAsync(api, name, gatewayContext(), request))
    const definition = {
      topic: TOPIC,
      address: TOPIC,
      kind: 'queue',
      name: '',
      isShared: true,
      selector,
      excludedOrigin: '',
    } as const
    await app.send(['good'], 1)
    await call('openLease', { lease, clientId: 'billing', replaces: false, durationMs: 600_000, waitedMs: 0 })
    await call('openConsumer', { lease, consumer, definition, waitedMs: 0 })
    const take = (attempt: number, received: number) =>
      call('takeDeliveries', { consumer, topic: TOPIC, attempt, received, maxCount: 10 })
    async function settle(attempt: number, outcome: Settlement['outcome'], messages: readonly { record: Buffer }[]) {
      const settlements = messages.map(({ record }) => {
        const position = { topic: TOPIC, queueId: recordQueueId(record, 0), queueOffset: recordQueueOffset(record, 0) }
        return { ...position, consumer, attempt, outcome }
      })
      await call('settleDeliveries', { settlements })
    }
    return { ...app, call, take, settle }
  }

  test('is stuck while its consumer acknowledges nothing, without a message to blame', async () => {
    const { take, settle, wait, diagnosis } = await jmsApplication('')
    const { messages } = await take(1, 0)
    expect((await diagnosis(group)).state).toBe('keepingUp')
    await wait(NOTICED_MS + 10_000)
    expect(await diagnosis(group)).toMatchObject({
      state: 'stuck',
      findings: [{ cause: 'blocked', client: 'billing' }],
    })
    await settle(1, 'accept', messages)
    expect((await diagnosis(group)).state).toBe('keepingUp')
  })

  test('lists its consumers as members, which protect it from deletion', async () => {
    const { run, connection } = await jmsApplication('')
    expect(await run(groupMembers(connection, group))).toEqual([
      { clientId: 'billing', address: 'JMS', language: 'OTHER' },
    ])
    expect(await run(checkNoMembers(connection, group).catch(errorMessage))).toContain('(billing at JMS)')
  })

  test('keeps its dead letters from a resend to its retries, also without consumers', async () => {
    const { take, settle, call, run, wait, connection } = await jmsApplication('')
    await settle(1, 'reject', (await take(1, 0)).messages)
    await wait(5_000)
    const letters = new DeadLetters(connection, group)
    const resend = () => run(letters.resend(async () => ({ status: 'SEND_OK' })).catch(errorMessage))
    expect(await resend()).toMatch('--to-topic')
    await call('closeLease', { lease })
    expect(await resend()).toMatch('--to-topic')
  })

  test('is failing if its consumer returns everything', async () => {
    const { take, settle, wait, diagnosis } = await jmsApplication('')
    for (let attempt = 1; attempt <= 5; attempt++) {
      await settle(attempt, 'fail', (await take(attempt, attempt - 1)).messages)
    }
    await wait(15_000)
    expect((await diagnosis(group)).state).toBe('failing')
  })

  test('names the selectors that pass a message over', async () => {
    const { take, wait, diagnosis } = await jmsApplication("color = 'red'")
    for (const attempt of [1, 2]) await take(attempt, 0)
    await wait(NOTICED_MS + 10_000)
    expect(await diagnosis(group)).toMatchObject({ state: 'behind', causes: ['unselected'] })
  })
})

async function limitedTo(retryMaxTimes: number) {
  const app = await application()
  await app.run(app.host.admin.createGroup('g'))
  await app.run(new GroupSettings(app.connection).change('g', { retryMaxTimes: String(retryMaxTimes) }))
  return app
}

describe("the group's maximum retries", () => {
  test.each([
    ['push', undefined, 2],
    ['pop', undefined, 2],
    ['push', 3, 4],
    ['pop', 0, 1],
  ] as const)('of 1 give a %s consumer whose own limit is %s %i deliveries', async (kind, limit, deliveries) => {
    const { send, join, wait, bodies, deadLetters, run, connection } = await limitedTo(1)
    await send(['poison'], 1)
    await join(kind, { handle: fail, ...(limit !== undefined && { maxReconsumeTimes: limit }) })
    await wait(150_000)
    expect([bodies.length, await deadLetters()]).toEqual([deliveries, 1])
    expect(await run(groupClients(connection, { group: 'g' }))).toMatchObject([{ maxRetries: limit }])
  })

  test('end the state `failing` two minutes after the last dead letter', async () => {
    const { send, join, wait, diagnosis } = await limitedTo(0)
    await send(['poison'], 8)
    await join('push', { handle: fail })
    await wait(30_000)
    expect((await diagnosis()).state).toBe('failing')
    await wait(110_000)
    expect((await diagnosis()).state).toBe('keepingUp')
  })
})

test.each(['push', 'pop'] as const)(
  'a %s group is failing between its retries, and no longer once they succeed',
  async (kind) => {
    const { send, join, wait, diagnosis, bodies } = await application()
    let isDown = true
    await send(['good'], 4)
    await join(kind, { handle: () => isDown && fail() })
    await wait(30_000)
    // The last pauses are three and four minutes long.
    while (bodies.length < 4 * 6) {
      expect((await diagnosis()).state).toBe('failing')
      await wait(10_000)
    }
    isDown = false
    while (bodies.length < 4 * 7) await wait(5_000)
    await wait(30_000)
    expect((await diagnosis()).state).toBe('keepingUp')
  },
)

test('a leadership transfer that times out has an unknown outcome, also in the audit log', async () => {
  const { cluster, host, run, wait, connection } = await application(3)
  const leader = present(cluster.leader, 'a leader')
  const target = present(
    cluster.machines.find((machine) => machine !== leader),
    'a follower',
  )
  // Its vote for itself waits for the disk.
  target.disk.faults.hangs = 'syncs'
  const transfer = run(host.admin.transferLeader({ broker: BROKER, to: target.id }).catch((error: unknown) => error))
  expect(await transfer).toMatchObject({
    code: 'CLIENT_OUTCOME_UNKNOWN',
    message: expect.stringContaining(`${target.id} may still become the leader`),
  })
  delete target.disk.faults.hangs
  await wait(10_000)
  const { entries } = await run(connection.call(BROKER, auditContracts.listAuditEntries, { limit: 100 }))
  expect(entries.filter(({ action }) => action === 'transferLeadership')).toMatchObject([{ outcome: 'unknown' }])
})
