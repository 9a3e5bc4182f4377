/** Moves of a static queue in simulated time: a power loss on a whole group with async flush, and many consumer groups. */
import { expect, test } from 'vitest'
import { readQueue } from '../../sim/node/read-queue.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { sendHeader } from './scripted-requests.ts'
import { topic, twoGroups } from './two-groups.ts'

test('with async flush, a power loss on either side of a move loses nothing that was flushed before', async () => {
  let onMoved: (() => void) | undefined
  const { cluster, host, operator, run, retry, leaderOf, home, other, request, commit, offsetOf } = await twoGroups(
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
  const { host, operator, run, home, other, request, commit, offsetOf } = await twoGroups((line) => {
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
