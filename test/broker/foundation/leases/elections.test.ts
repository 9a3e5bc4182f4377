/** Every kind of lease through repeated elections. */
import { describe, expect, test } from 'vitest'
import { ForwardedSession } from '../../../../src/broker/foundation/api/context.ts'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../../../src/broker/foundation/metadata/topics.ts'
import { callAsync, type OperationName, type RequestOf } from '../../../../testkit/operations.ts'
import { createHarness } from '../../../gateway/remoting/bindings/harness.ts'

const context = { principal: { username: '' }, session: new ForwardedSession('127.0.0.1', 1) }
const queues = [{ topic: 'T', brokerName: 'broker-a', queueId: 0 }]

function setUp() {
  const harness = createHarness({
    options: {
      liteSubscriptionCheckTimeoutMills: 30_000,
      mqttNodeTimeoutMs: 6_000,
      mqttMaxSessionExpirySeconds: 60,
      maxInFlightBytes: 2 ** 20,
    },
  })
  const { leadership, clock, log } = harness
  harness.topics.apply('create', [topicConfig('T', { readQueueNums: 1, writeQueueNums: 1 })], { timestampMs: 1 })
  const call = async <Name extends OperationName>(name: Name, request: RequestOf<Name>) => {
    const result = callAsync(harness.broker, name, context, request)
    await Promise.race([result, harness.turn(20)])
    return result
  }
  const wait = async (ms: number): Promise<void> => {
    for (let passedMs = 0; passedMs < ms; passedMs += 250) {
      clock.advance(250)
      await harness.turn(2)
    }
  }
  return {
    harness,
    call,
    wait,
    lock: async (clientId: string) => (await call('lockQueues', { group: 'G', clientId, queues })).length === 1,
    /** The next leader knows only what the tables hold. */
    elect: async (leaderlessMs = 0): Promise<void> => {
      leadership.isReady = false
      harness.elected()
      for (const name of ['queueLocks', 'leaseSilences']) {
        const table = log.tables.get(name)
        table?.load(structuredClone([...table.rows()]))
      }
      await wait(leaderlessMs)
      leadership.term++
      leadership.isReady = true
      harness.elected()
    },
  }
}

type Group = ReturnType<typeof setUp>

interface Kind {
  readonly timeoutMs: number
  open(group: Group): Promise<unknown>
  renew(group: Group): Promise<unknown>
  exists(group: Group): boolean
}

const lease = 'L'.repeat(32)
const lite = { topic: 'P', group: 'LG', clientId: 'c', liteTopics: ['key'] }
const kinds: Record<string, Kind> = {
  'a queue lock': {
    timeoutMs: 60_000,
    open: ({ lock }) => lock('holder'),
    renew: ({ lock }) => lock('holder'),
    exists: ({ harness }) => [...harness.locks.rows()].length > 0,
  },
  'a JMS connection': {
    timeoutMs: 8_000,
    open: ({ call }) => call('openLease', { lease, clientId: '', replaces: false, durationMs: 8_000, waitedMs: 0 }),
    renew: ({ call }) => call('renewLease', { lease }),
    exists: ({ harness }) => harness.jmsTable.leases.has(lease),
  },
  'a lite subscriber': {
    timeoutMs: 30_000,
    open({ harness: { topics, groups }, call }) {
      const parent = topicConfig('P', { attributes: { 'message.type': 'LITE' } })
      topics.apply('create', [parent], { timestampMs: 1 })
      groups.apply('create', [subscriptionGroup('LG', { attributes: { 'lite.bind.topic': 'P' } })], { timestampMs: 1 })
      return call('syncLiteSubscription', { ...lite, action: 'add' })
    },
    renew: ({ call }) => call('syncLiteSubscription', { ...lite, action: 'replace' }),
    exists: ({ harness }) => [...harness.liteSubscriptions.all()].length > 0,
  },
  'the gateway of an MQTT session': {
    timeoutMs: 6_000,
    open: ({ call }) =>
      call('mqttConnect', { gateway: 'gateway', token: 1, clientId: 'c', isClean: true, expirySeconds: 0 }),
    // A gateway does not wait for the log.
    renew: ({ call, harness }) => call('mqttPoll', { gateway: 'gateway', waitMs: 0 }).then(() => harness.turn()),
    exists: ({ harness }) => harness.mqttTable.gateways.has('gateway'),
  },
}

describe.each(Object.entries(kinds))('the lease of %s', (_name, kind) => {
  const { timeoutMs } = kind

  test.each([0.75, 0.25])('expires although every term lasts only %f of its timeout', async (share) => {
    const group = setUp()
    await kind.open(group)
    let silentMs = 0
    for (; kind.exists(group) && silentMs < 4 * timeoutMs; silentMs += 250) {
      if (silentMs > 0 && silentMs % (share * timeoutMs) === 0) await group.elect()
      await group.wait(250)
    }
    expect(silentMs).toBeGreaterThan(timeoutMs)
    expect(silentMs).toBeLessThanOrEqual(2 * timeoutMs)
    await group.wait(2_000)
    expect([...(group.harness.log.tables.get('leaseSilences')?.rows() ?? [])]).toEqual([])
  })

  test('is kept by a holder that renews late in every term, however long the elections take', async () => {
    const group = setUp()
    await kind.open(group)
    for (let term = 0; term < 3; term++) {
      await group.elect(1.25 * timeoutMs)
      await group.wait(0.75 * timeoutMs)
      expect(kind.exists(group)).toBe(true)
      await kind.renew(group)
    }
  })
})

test('an election does not revive an expired lock', async () => {
  const { lock, wait, elect } = setUp()
  await lock('dead')
  await wait(62_000)
  await elect()
  expect(await lock('next')).toBe(true)
})

test('the renewal of a lock is not confirmed while the log still says that its holder is silent', async () => {
  const { harness, lock, wait } = setUp()
  await lock('holder')
  await wait(50_000)
  harness.log.isHolding = true
  let isRenewed: boolean | undefined
  const renewing = lock('holder').then((isHeld) => {
    isRenewed = isHeld
    return isHeld
  })
  await harness.turn(40)
  expect(isRenewed).toBeUndefined()
  harness.log.release()
  expect(await renewing).toBe(true)
})

test('a lock that its holder takes again while it is being released stays with that holder', async () => {
  const { harness, lock, wait } = setUp()
  await lock('holder')
  await wait(59_000)
  harness.log.isHolding = true
  await wait(3_000)
  const locking = lock('holder')
  await wait(3_000)
  harness.log.isHolding = false
  harness.log.release()
  await harness.turn(20)
  expect(await locking).toBe(true)
  await wait(3_000)
  expect(await lock('other')).toBe(false)
})

test('a group counts as locked only after a member acquires or renews a lock on this leader', async () => {
  const { harness, lock, elect } = setUp()
  await lock('holder')
  await elect()
  expect(harness.locks.isGroupLocked('G')).toBe(false)
  await lock('holder')
  expect(harness.locks.isGroupLocked('G')).toBe(true)
})
