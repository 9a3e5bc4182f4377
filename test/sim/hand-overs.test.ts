/**
 * With async flush, a whole group loses power just after another group has relied on it. Only its own flush window may
 * be lost. The groups are at the previous feature level, where that loss includes commits.
 */
import { expect, onTestFinished, test, vi } from 'vitest'
import { call, senderTo } from '../../sim/cluster/row-kinds.ts'
import { callAsGateway } from '../../sim/node/features/gateway-call.ts'
import { addressOf } from '../../sim/node/machine.ts'
import { readQueue } from '../../sim/node/read-queue.ts'
import { NEVER } from '../../src/broker/extensions/mqtt/table.ts'
import { MINIMUM_LEVEL } from '../../src/domain/feature-levels.ts'
import { GroupCalls } from '../../src/gateway/routing/group-calls.ts'
import { MQTT_TOPIC } from '../../src/message/topic-name.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { atLevel, sendHeader } from './scripted-requests.ts'
import { topic as staticTopic, twoGroups } from './two-groups.ts'

const BODIES = ['m0', 'm1', 'm2']

/** `home` is the metadata group. */
async function withVictim(side: 'home' | 'other') {
  const all = await twoGroups(undefined, [atLevel(MINIMUM_LEVEL)])
  const { cluster, host, run, retry, leaderOf } = all
  const wait = (ms: number) => cluster.run(cluster.scheduler.nowMs + ms)
  const to = (group: string) => senderTo(host.invoke, addressOf(leaderOf(group)))
  expect(await run(call(to(all[side]), 'describeUpgrade', {}))).toMatchObject({ level: MINIMUM_LEVEL })
  await run(host.admin.updateConfig(all[side], { flushDiskType: 'ASYNC_FLUSH' }))
  return {
    ...all,
    wait,
    ask: (group: string, operation: string, request: object = {}) => call(to(group), operation, request),
    send: async (group: string, topic: string, properties = '') => {
      const header = { ...sendHeader(topic), properties }
      for (const body of BODIES) {
        await run(to(group)({ code: RequestCode.SEND_MESSAGE, header, body: Buffer.from(body) }))
      }
    },
    bodiesIn: async (group: string, topic: string) => {
      const { messages } = await retry(() => readQueue(host, leaderOf(group), { topic, queueId: 0 }))
      return messages.map(({ body }) => String(body))
    },
    /**
     * Starts `action` once everything is flushed, and cuts the victim's power when `step` has returned to the calling
     * group.
     */
    cutPowerAfter: async (step: string, action: () => Promise<unknown>) => {
      await wait(2_000)
      const calls = vi.spyOn(GroupCalls.prototype, 'call')
      onTestFinished(() => calls.mockRestore())
      const hasReturned = (): boolean =>
        calls.mock.calls.some(
          ([, { name }], at) => name === step && calls.mock.settledResults[at]?.type === 'fulfilled',
        )
      action().catch(() => undefined)
      expect(await cluster.run(cluster.scheduler.nowMs + 5_000, hasReturned)).toBe(true)
      for (const machine of cluster.machinesOf(all[side])) cluster.powerLoss(machine, true)
      for (const machine of cluster.machinesOf(all[side])) cluster.boot(machine)
    },
  }
}

test.each(['home', 'other'] as const)('a drain moves each timer once if the %s group loses power', async (side) => {
  const { host, run, home, other, send, ask, wait, bodiesIn, cutPowerAfter } = await withVictim(side)
  await run(host.admin.createTopic({ topic: 'tasks', queues: 1 }))
  await send(other, 'tasks', 'TIMER_DELAY_SEC\x018')
  await cutPowerAfter('receiveHandOver', () => ask(home, 'drainBrokerGroup', { brokerName: other }))
  await wait(8_000)
  expect([...(await bodiesIn(home, 'tasks')), ...(await bodiesIn(other, 'tasks'))].sort()).toEqual(BODIES)
})

test.each([
  ['other', 'copyPlacedMessages'],
  ['other', 'completePlacementMove'],
  ['home', 'completePlacementMove'],
] as const)('the MQTT state moves completely if the %s group loses power after %s', async (side, step) => {
  const { host, run, leaderOf, home, other, send, ask, wait, bodiesIn, cutPowerAfter } = await withVictim(side)
  const session = { gateway: 'test', clientId: 'meter', isClean: false, expirySeconds: NEVER }
  const connect = (group: string, token: number) =>
    run(callAsGateway(host, leaderOf(group), 'mqttConnect', { token, ...session }))
  await connect(home, 1)
  await send(home, MQTT_TOPIC)
  await cutPowerAfter(step, () => ask(home, 'drainBrokerGroup', { brokerName: home, force: true }))
  await wait(8_000)
  expect(await connect(other, 2)).toMatchObject({ isResumed: true })
  expect(await bodiesIn(other, MQTT_TOPIC)).toEqual(BODIES)
  await expect(connect(home, 3)).rejects.toMatchObject({ code: 'BROKER_NOT_HOLDER' })
})

test('a group that has handed over the metadata does not take it back after a power loss', async () => {
  const { cluster, retry, home, other, ask, wait, cutPowerAfter } = await withVictim('home')
  await cutPowerAfter('readMetadataChanges', () => ask(home, 'moveMetadata', { to: other }))
  const others = cluster.machinesOf(other).map(({ host }) => host)
  for (const { host } of cluster.machinesOf(home)) cluster.network.partitions.isolate(host, others)
  await wait(3_000)
  for (const group of [home, other]) {
    expect(await retry(() => ask(group, 'describeCluster'))).toMatchObject({ metadataGroup: other })
  }
})

test.each([
  ['home', 'openQueueCopy'],
  ['home', 'activateQueue'],
  ['other', 'activateQueue'],
] as const)('a static queue keeps its messages if the %s group loses power after %s', async (side, step) => {
  const { host, operator, run, home, other, send, bodiesIn, cutPowerAfter } = await withVictim(side)
  await send(home, staticTopic)
  await cutPowerAfter(step, () => host.admin.moveQueue(staticTopic, 0, other))
  await run(operator.waitForGroups().then(() => operator.waitForMoves()))
  for (const group of [home, other]) expect(await bodiesIn(group, staticTopic)).toEqual(BODIES)
})
