/** Moves of a static queue in simulated time: a power loss on a whole group with async flush, and many consumer groups. */
import { expect, onTestFinished, test } from 'vitest'
import { createHarness } from '../../sim/cluster/harness.ts'
import { senderTo } from '../../sim/cluster/row-kinds.ts'
import { tearDown } from '../../sim/node/harness.ts'
import { addressOf } from '../../sim/node/machine.ts'
import { readQueue } from '../../sim/node/read-queue.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { parseNumbers } from '../../sim/runtime/step-numbers.ts'
import { queryOffset, updateOffset } from '../../src/client/core/broker-client.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { sendHeader } from './scripted-requests.ts'

const topic = 'orders'

/** Starts two groups without workloads, with one static queue in the metadata group. */
async function start(onLine: (line: string) => void = () => {}) {
  const harness = createHarness({ seed: 1, without: parseNumbers('1-9,1041'), trace: onLine })
  const { cluster, host, operator, offsets } = harness
  onTestFinished(() => tearDown({ ...harness, tables: offsets }))
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 60_000, 'a step completes', work)
  const retry = <T>(work: () => Promise<T>): Promise<T> => run(host.retryForever(async () => work()))
  const leaderOf = (group: string) => present(cluster.leaderOf(group), 'a leader')
  await cluster.startNameServers()
  await run(operator.startCluster())
  const home = present((await run(host.admin.describeCluster()))?.metadataGroup, 'the metadata group')
  const other = present(
    operator.groups.find((name) => name !== home),
    'another group',
  )
  await run(host.admin.createStaticTopic(topic, { queueCount: 1, brokerNames: [home] }))
  const [queue, address] = [{ topic, brokerName: home, queueId: 0 }, () => addressOf(leaderOf(home))]
  return {
    ...harness,
    run,
    retry,
    leaderOf,
    home,
    other,
    request: senderTo(host.invoke, address()),
    commit: (group: string, queueOffset: number) => updateOffset(host.invoke, address(), { group, queue, queueOffset }),
    offsetOf: (group: string) => queryOffset(host.invoke, address(), { group, queue }),
  }
}

test('with async flush, a power loss on either side of a move loses nothing that was flushed before', async () => {
  let onMoved: (() => void) | undefined
  const { cluster, host, operator, run, retry, leaderOf, home, other, request, commit, offsetOf } = await start(
    (line) => {
      if (line.includes('moved a static queue')) onMoved?.()
    },
  )
  await run(host.admin.updateConfig(other, { flushDiskType: 'ASYNC_FLUSH' }))
  await run(host.admin.createGroup('readers'))
  const sent: string[] = []
  const send = async (): Promise<void> => {
    const body = `m${sent.length}`
    await retry(() => request({ code: RequestCode.SEND_MESSAGE, header: sendHeader(topic), body: Buffer.from(body) }))
    sent.push(body)
  }
  for (const target of [other, home]) {
    for (let n = 0; n < 5; n++) await send()
    await retry(() => commit('readers', sent.length))
    await cluster.run(cluster.scheduler.nowMs + 1_000)
    let isMoved = false
    onMoved = () => (isMoved = true)
    host.admin.moveQueue(topic, 0, target).catch(() => undefined)
    await cluster.run(cluster.scheduler.nowMs + 5_000, () => isMoved)
    const committed = sent.length
    for (const machine of cluster.machinesOf(other)) cluster.powerLoss(machine, true)
    for (const machine of cluster.machinesOf(other)) cluster.boot(machine)
    await send()
    await run(operator.waitForMoves())
    for (const group of [home, other]) {
      const { messages } = await retry(() => readQueue(host, leaderOf(group), { topic, queueId: 0 }))
      expect(messages.map(({ body }) => String(body))).toEqual(sent)
    }
    expect([isMoved, await retry(() => offsetOf('readers'))]).toEqual([true, committed])
  }
})

test('the pause of a move does not grow with the consumer groups, whose offsets may change meanwhile', async () => {
  const pausesMs: number[] = []
  const { host, operator, run, home, other, request, commit, offsetOf } = await start((line) => {
    const [, pausedMs] = /pausedMs=(\d+)/.exec(line) ?? []
    if (pausedMs !== undefined) pausesMs.push(Number(pausedMs))
  })
  const move = (target: string) => host.admin.moveQueue(topic, 0, target).then(() => operator.waitForMoves())
  await run(move(other).then(() => move(home)))
  const offsets = new Map(Array.from({ length: 1_500 }, (_, n) => [`readers${n}`, n]))
  const create = async ([group, queueOffset]: [string, number]): Promise<void> => {
    await request({ code: RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG, header: { group } })
    await commit(group, queueOffset)
  }
  for (let from = 0; from < offsets.size; from += 250)
    await run(Promise.all([...offsets].slice(from, from + 250).map(create)))

  let isMoving = true
  const keepCommitting = async (): Promise<void> => {
    // oxlint-disable-next-line no-unmodified-loop-condition -- the move ends it
    for (let n = 0; isMoving; n++) {
      await host.retryForever(() => commit(`readers${n}`, 10_000 + n))
      offsets.set(`readers${n}`, 10_000 + n)
    }
  }
  await run(Promise.all([keepCommitting(), move(other).then(() => (isMoving = false))]))
  const checked = [...offsets].filter(([, queueOffset], n) => queueOffset >= 10_000 || n % 50 === 0)
  expect(await run(Promise.all(checked.map(([group]) => offsetOf(group))))).toEqual(checked.map(([, one]) => one))
  const [first = 0, second = 0, withGroups] = pausesMs
  expect(withGroups).toBeLessThan(1.5 * Math.max(first, second))
})
