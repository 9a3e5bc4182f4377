/** The interval of a declared loss contains every lost acknowledgement, and little else. In simulated time. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { addressOf, type Machine } from '../../sim/node/machine.ts'
import { LossDeclaration } from '../../src/broker/foundation/group/loss-declaration.ts'
import type { Mode } from '../../src/broker/foundation/config/mode.ts'
import { readStatus } from '../../src/client/admin/base/node-statuses.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { bodiesOf, idleGroup, sendHeader } from './scripted-requests.ts'

const TOPIC = 'Orders'
const FAST: Mode = { flush: 'async', replication: 'async' }
const ASYNC_FLUSH: Mode = { flush: 'async', replication: 'sync' }
const ASYNC_REPLICATION: Mode = { flush: 'sync', replication: 'async' }

/** A group that has acknowledged a message some seconds ago, and one just now. */
async function groupIn(modes: Mode, { nodes = 3 } = {}) {
  const group = await idleGroup({ nodes, modes })
  const { cluster, host, run, wait, sendRequest } = group
  const leader = (): Machine => present(cluster.leader, 'a leader')
  const acknowledged = new Map<string, number>()

  async function send(body: string, to = leader()): Promise<void> {
    const request = { code: RequestCode.SEND_MESSAGE, header: sendHeader(TOPIC), body: Buffer.from(body) }
    const response = await host.invoke(addressOf(to), request).catch(() => undefined)
    if (response?.code === 0) acknowledged.set(body, host.nowMs)
  }

  /** Sends a message that no disk has flushed, and cuts the power of every machine. */
  async function blackOut(body: string): Promise<void> {
    for (const { disk } of cluster.machines) disk.faults = { ...disk.faults, slowSyncRate: 1, slowSyncMs: 5_000 }
    await run(send(body))
    await powerCycle()
  }

  async function powerCycle(): Promise<void> {
    for (const machine of cluster.machines) cluster.powerLoss(machine, true)
    for (const { disk } of cluster.machines) disk.faults = { ...disk.faults, slowSyncRate: 0 }
    await wait(10_000)
    for (const machine of cluster.machines) cluster.boot(machine)
    await wait(5_000)
    // The clients notice that a connection has broken only when they use it.
    for (const machine of cluster.machines) {
      await run(host.retryForever(() => host.admin.runtimeInfo(addressOf(machine))))
      await run(host.retryForever(() => host.invoke(addressOf(machine), { code: RequestCode.GET_BROKER_CONFIG })))
    }
  }

  const losses = async () => (await run(readStatus(host.admin, addressOf(leader())))).losses

  /** The acknowledged messages that are lost, and those that the declared intervals contain. */
  async function outcome() {
    const queue = { consumerGroup: 'readers', topic: TOPIC, queueId: 0, queueOffset: 0, maxMsgNums: 32 }
    const rest = { sysFlag: 4, subscription: '*', commitOffset: 0, suspendTimeoutMillis: 0, subVersion: 0 }
    const first = await sendRequest(RequestCode.PULL_MESSAGE, { ...queue, ...rest })
    // The first pull may end before a message that is not flushed yet.
    const queueOffset = Number(first.fields.get('nextBeginOffset'))
    const stored = [first, await sendRequest(RequestCode.PULL_MESSAGE, { ...queue, ...rest, queueOffset })].flatMap(
      bodiesOf,
    )
    const declared = await losses()
    const isReported = (atMs: number): boolean =>
      declared.some((loss) => atMs >= (loss.acknowledgedFromMs ?? Infinity) && atMs <= (loss.acknowledgedUntilMs ?? 0))
    return {
      lost: [...acknowledged.keys()].filter((body) => !stored.includes(body)),
      reported: [...acknowledged].flatMap(([body, atMs]) => (isReported(atMs) ? body : [])),
    }
  }

  await run(send('old'))
  await wait(3_000)
  await run(send('last kept'))
  await wait(3_000)
  return { ...group, leader, send, blackOut, powerCycle, losses, outcome }
}

test.each([
  ['three nodes with async flush', ASYNC_FLUSH, 3],
  ['three nodes in both async modes', FAST, 3],
  ['a single node', ASYNC_FLUSH, 1],
])('a power loss of %s reports the time from the last surviving entry to the election', async (_name, mode, nodes) => {
  const { blackOut, send, run, outcome } = await groupIn(mode, { nodes })
  await blackOut('lost')
  await run(send('new'))
  expect(await outcome()).toEqual({ lost: ['lost'], reported: ['last kept', 'lost'] })
})

test('the interval reaches back over a leader that failed before it could declare', async () => {
  const { blackOut, powerCycle, losses, outcome } = await groupIn(ASYNC_FLUSH)
  const declare = vi.spyOn(LossDeclaration.prototype, 'declare').mockReturnValue()
  onTestFinished(() => declare.mockRestore())
  await blackOut('lost')
  expect(await losses()).toEqual([])
  declare.mockRestore()
  await powerCycle()
  expect(await outcome()).toEqual({ lost: ['lost'], reported: ['last kept', 'lost'] })
})

test('the interval does not reach back over an election that lost nothing', async () => {
  const { cluster, leader, blackOut, send, run, wait, outcome } = await groupIn(ASYNC_FLUSH)
  const first = leader()
  cluster.kill(first)
  cluster.boot(first)
  await wait(5_000)
  await run(send('kept by the next leader'))
  await wait(3_000)
  await blackOut('lost')
  expect(await outcome()).toEqual({ lost: ['lost'], reported: ['kept by the next leader', 'lost'] })
})

test('the interval contains what an isolated leader acknowledges, even if it never returns', async () => {
  const { cluster, leader, send, wait, outcome } = await groupIn(ASYNC_REPLICATION)
  const former = leader()
  cluster.network.partitions.isolate(former.host, cluster.hosts)
  for (let at = 0; at < 30; at++) {
    void send(`isolated ${at}`, former)
    await wait(50)
  }
  cluster.kill(former)
  await wait(3_000)
  const { lost, reported } = await outcome()
  expect(lost).toContain('isolated 3')
  expect(reported).toEqual(['last kept', ...lost])
})

test('a leader that resumes after its successor was elected acknowledges nothing early', async () => {
  const { cluster, leader, send, wait, outcome } = await groupIn(ASYNC_REPLICATION)
  const former = leader()
  former.process?.clock.stall(10_000)
  cluster.network.partitions.isolate(former.host, cluster.hosts)
  await wait(9_900)
  void send('after the pause', former)
  await wait(3_000)
  cluster.kill(former)
  expect((await outcome()).lost).toEqual([])
})

test('the interval is on the clock of the majority', async () => {
  const { leader, blackOut, send, run, wait, outcome } = await groupIn(ASYNC_FLUSH)
  leader().process?.clock.jump(3_600_000)
  await run(send('stamped by a wrong clock'))
  await wait(3_000)
  await blackOut('lost')
  expect(await outcome()).toEqual({ lost: ['lost'], reported: ['stamped by a wrong clock', 'lost'] })
})

test('the interval is unknown if the clock was set back', async () => {
  const { leader, blackOut, send, run, wait, losses } = await groupIn(ASYNC_FLUSH, { nodes: 1 })
  leader().process?.clock.jump(3_600_000)
  await run(send('stamped in the future'))
  await wait(3_000)
  await blackOut('lost')
  expect(await losses()).toMatchObject([{ isUnclean: true, acknowledgedFromMs: null, acknowledgedUntilMs: null }])
})
