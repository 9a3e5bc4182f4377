/** Moves of a static queue and of the MQTT state to a group that cannot take them. */
import { expect, test } from 'vitest'
import { senderTo } from '../../sim/cluster/row-kinds.ts'
import { callAsGateway } from '../../sim/node/features/gateway-call.ts'
import { addressOf } from '../../sim/node/machine.ts'
import { staticTopicOperations } from '../../src/broker/extensions/static-topics/operations.ts'
import { type AnyFeature, defineFeature } from '../../src/broker/foundation/api/feature.ts'
import { intercept } from '../../src/broker/foundation/api/operation.ts'
import { brokerError } from '../../src/broker/foundation/common/errors.ts'
import { MQTT_TOPIC } from '../../src/message/topic-name.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { sendHeader } from './scripted-requests.ts'
import { topic, twoGroups } from './two-groups.ts'

const placement = (fields: object) => ({
  placements: expect.arrayContaining([expect.objectContaining({ name: 'mqtt', ...fields })]),
})

async function setUp(moreFeatures: readonly AnyFeature[] = []) {
  const groups = await twoGroups(undefined, moreFeatures)
  const { cluster, host, run, leaderOf, other } = groups
  const wait = (ms: number) => cluster.run(cluster.scheduler.nowMs + ms)
  return {
    ...groups,
    wait,
    send(this: void, to: string, group: string) {
      const request = senderTo(host.invoke, addressOf(leaderOf(group)))
      return run(request({ code: RequestCode.SEND_MESSAGE, header: sendHeader(to), body: Buffer.from('m') }))
    },
    async setTargetFull(this: void, isFull: boolean): Promise<void> {
      // With this option, a group refuses sends at 90%, and still has room for everything else.
      await run(host.admin.updateConfig(other, { cleanFileForciblyEnable: 'true' }))
      for (const { disk } of cluster.machinesOf(other)) disk.faults.foreignRatio = isFull ? 0.95 : 0
      await wait(15_000)
    },
  }
}

test.each([0, 3])('MQTT state with %i messages moves only once the disks of the target have room', async (count) => {
  const { host, run, retry, leaderOf, home, other, wait, send, setTargetFull } = await setUp()
  await retry(() => callAsGateway(host, leaderOf(home), 'mqttPoll', { gateway: 'sim', waitMs: 0 }))
  for (let n = 0; n < count; n++) await send(MQTT_TOPIC, home)
  await setTargetFull(true)
  await retry(() => host.admin.call(home, 'place', { name: 'mqtt', brokerName: other }))
  await wait(3_000)

  const problem = expect.stringContaining(`the disks of ${other} are nearly full`)
  expect(await run(host.admin.call(home, 'listPlacements'))).toEqual(placement({ brokerName: home, problem }))
  await send(MQTT_TOPIC, home)

  await setTargetFull(false)
  expect(await run(host.admin.call(home, 'listPlacements'))).toEqual(placement({ brokerName: other }))
  await send(MQTT_TOPIC, other)
})

test.each([0, 3])(
  'a static queue with %i messages moves only once the disks of the target have room',
  async (count) => {
    const { host, operator, run, home, other, wait, send, setTargetFull } = await setUp()
    for (let n = 0; n < count; n++) await send(topic, home)
    await setTargetFull(true)
    await run(host.admin.moveQueue(topic, 0, other))
    await wait(3_000)

    const problem = expect.stringContaining(`the disks of ${other} are nearly full`)
    expect(await run(host.admin.queueMoves())).toMatchObject([{ topic, queueId: 0, problem }])
    await send(topic, home)

    await setTargetFull(false)
    await run(operator.waitForMoves())
    await send(topic, other)
  },
)

test('a move that is refused while its queue is closed stays listed, and closes the queue ever more rarely', async () => {
  let isRefusing = true
  let refusals = 0
  const refusing = defineFeature({
    directory: 'extensions/refusing',
    interceptors: () => [
      intercept(staticTopicOperations.copyQueueState, (next) => (request, context, done) => {
        if (!isRefusing) return next(request, context, done)
        refusals++
        throw brokerError('BROKER_LIMIT_EXCEEDED', 'no room')
      }),
    ],
  })
  const { host, operator, run, home, other, wait, send } = await setUp([refusing])
  await send(topic, home)
  await run(host.admin.moveQueue(topic, 0, other))
  for (let second = 0; second < 20; second++) {
    await wait(1_000)
    expect(await run(host.admin.queueMoves())).toMatchObject([{ topic, problem: expect.stringContaining('no room') }])
  }
  expect(refusals).toBe(6)

  isRefusing = false
  await run(operator.waitForMoves())
  await send(topic, other)
})
