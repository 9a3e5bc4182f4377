/** Popped messages stay with their consumer until their invisible time has passed on a monotonic clock. */
import { describe, expect, test } from 'vitest'
import { callAsGateway } from '../../sim/node/features/gateway-call.ts'
import type { Machine } from '../../sim/node/machine.ts'
import type { PopRecipient } from '../../src/broker/foundation/api/shapes.ts'
import { subscriptionGroup } from '../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../src/broker/foundation/metadata/topics.ts'
import { present } from '../../src/lib/assert.ts'
import type { OperationName, RequestOf } from '../../testkit/operations.ts'
import { idleGroup } from './scripted-requests.ts'

const INVISIBLE_MS = 20_000
const HOUR_MS = 3_600_000
const STEP_MS = 500
const queue = { topic: 'keys', group: 'readers', queueId: 0 }
const renewal = { invisibleMs: INVISIBLE_MS, maxAgeMs: HOUR_MS }

type Kind = 'ordered' | 'lite' | 'unordered'

/** A consumer holds the only message. */
async function holding(kind: Kind, nodes: number, holder?: PopRecipient) {
  const group = await idleGroup({ nodes })
  const { cluster, host, run, wait } = group
  const { topic } = queue
  async function call<Name extends OperationName>(name: Name, request: RequestOf<Name>) {
    while (cluster.leader === undefined) await wait(100)
    return run(callAsGateway(host, cluster.leader, name, request))
  }
  const isLite = kind === 'lite'
  await call('updateTopics', {
    topics: [topicConfig(topic, { attributes: isLite ? { '+message.type': 'LITE' } : {} })],
  })
  const properties = isLite ? '__LITE_TOPIC\u0001key\u0002' : ''
  await call('send', { topic, queueId: 0, body: Buffer.from('x'), properties, bornMs: 0 })
  const attributes = isLite ? { '+lite.bind.topic': topic, '+lite.sub.wildcard': 'true' } : {}
  await call('updateGroups', { groups: [subscriptionGroup(queue.group, { attributes })] })
  const ordered = kind === 'ordered'

  async function pop(more: Pick<RequestOf<'pop'>, 'holder'> = {}) {
    const request = { ...queue, maxCount: 1, invisibleMs: INVISIBLE_MS, ...more }
    if (isLite) {
      const { popTimeMs, deliveries } = await call('popLite', { ...request, clientId: 'client' })
      return { popTimeMs, failures: deliveries[0]?.reconsumeTimes }
    }
    const { popTimeMs, queues } = await call('pop', { ...request, ordered })
    return { popTimeMs, failures: queues[0] && (queues[0].counts?.[0] ?? 0) }
  }
  const { popTimeMs, failures } = await pop({ holder })
  expect(failures).toBe(0)
  const message = { ...queue, queueOffset: 0, invisibleMs: INVISIBLE_MS }
  let heldMs = cluster.scheduler.nowMs
  return {
    ...group,
    leader: (): Machine => present(cluster.leader, 'a leader'),
    async extend(): Promise<void> {
      await (isLite
        ? call('changeLiteInvisibility', { ...message, liteTopic: 'key', popTimeMs })
        : call('changeInvisibility', { ...message, receipt: { start: 0, popTimeMs, ordered } }))
      heldMs = cluster.scheduler.nowMs
    },
    report: (report: RequestOf<'keepOrderedPops'>) => call('keepOrderedPops', report),
    /** Pops as another consumer until that gets the message. Times count from the pop or the last `extend`. */
    async takeover(meanwhile?: (afterMs: number) => unknown) {
      for (let afterMs = 0; afterMs < 10 * INVISIBLE_MS; afterMs = cluster.scheduler.nowMs - heldMs) {
        await meanwhile?.(afterMs)
        const popped = await pop()
        if (popped.failures !== undefined) return { afterMs: cluster.scheduler.nowMs - heldMs, ...popped }
        await wait(STEP_MS)
      }
      throw new Error('the message is never delivered again')
    },
  }
}

type Group = Awaited<ReturnType<typeof holding>>

function step({ cluster }: Group, byMs: number, machines = cluster.machines): void {
  for (const machine of machines) {
    machine.clockErrorMs = byMs + (machine.clockErrorMs ?? 0)
    machine.process?.clock.jump(byMs)
  }
}

/** The node loads a snapshot if it has had the time to save one, and otherwise replays its log. */
async function restart({ cluster, leader, wait }: Group, afterMs: number): Promise<void> {
  const machine = leader()
  await wait(afterMs)
  cluster.kill(machine)
  cluster.boot(machine)
}

function expectBetween(afterMs: number, minMs: number, maxMs: number): void {
  expect(afterMs).toBeGreaterThanOrEqual(minMs)
  expect(afterMs).toBeLessThan(maxMs + 4 * STEP_MS)
}

describe.each(['ordered', 'lite', 'unordered'] as const)('%s messages', (kind) => {
  describe.each([8, -8])('and a clock step of %i hours', (hours) => {
    const byMs = hours * HOUR_MS

    test('in a one-node group', async () => {
      const group = await holding(kind, 1)
      step(group, byMs)
      expectBetween((await group.takeover()).afterMs, INVISIBLE_MS, INVISIBLE_MS)
    })

    test('on a majority, which then elects another leader', async () => {
      const group = await holding(kind, 3)
      const leader = group.leader()
      await group.wait(5_000)
      step(group, byMs)
      await group.wait(5_000)
      group.cluster.kill(leader)
      const lateMs = kind === 'unordered' && hours < 0 ? 12_000 : 0
      expectBetween((await group.takeover()).afterMs, INVISIBLE_MS, INVISIBLE_MS + lateMs)
    })

    test.each([0, 15_000])('before an extension, and a restart %i ms later', async (upMs) => {
      const group = await holding(kind, 1)
      step(group, byMs)
      await group.wait(10_000)
      await group.extend()
      step(group, byMs)
      await restart(group, upMs)
      expectBetween((await group.takeover()).afterMs, INVISIBLE_MS, upMs + INVISIBLE_MS + 2_000)
    })
  })
})

describe.each(['ordered', 'lite'] as const)('%s messages of a push consumer', (kind) => {
  const holder = { response: 'response', consumer: 'consumer' }
  const confirmed = async (nodes: number) => {
    const group = await holding(kind, nodes, holder)
    await group.report({ alive: [], received: ['response'] })
    return group
  }
  const report = { alive: ['consumer'], received: [], renewal }

  test('stay for their invisible time although no gateway reports it', async () => {
    const { afterMs, failures } = await (await confirmed(1)).takeover()
    expectBetween(afterMs, INVISIBLE_MS, INVISIBLE_MS)
    expect(failures).toBe(1)
  })

  test('are renewed by any gateway, through an election and a gap between gateways', async () => {
    const group = await confirmed(3)
    const first = group.leader()
    const { afterMs } = await group.takeover(async (atMs) => {
      if (atMs > 30_000 && first.process !== undefined) group.cluster.kill(first)
      if (atMs < 25_000 || (atMs > 40_000 && atMs < 70_000)) await group.report(report)
    })
    expectBetween(afterMs, 69_000 + (5 / 6) * INVISIBLE_MS, 70_000 + INVISIBLE_MS)
  })

  test('are not renewed beyond the longest time', async () => {
    const group = await confirmed(1)
    const { afterMs } = await group.takeover(() =>
      group.report({ ...report, renewal: { ...renewal, maxAgeMs: 30_000 } }),
    )
    expectBetween(afterMs, 30_000, 30_000 + INVISIBLE_MS)
  })

  test('are not renewed, and use up no attempt, if their response was lost', async () => {
    const group = await holding(kind, 1, holder)
    const { afterMs, failures } = await group.takeover(() => group.report(report))
    expectBetween(afterMs, INVISIBLE_MS, INVISIBLE_MS)
    expect(failures).toBe(0)
  })

  test('reappear at the time that the consumer has chosen', async () => {
    const group = await confirmed(1)
    await group.extend()
    expectBetween((await group.takeover(() => group.report(report))).afterMs, INVISIBLE_MS, INVISIBLE_MS)
  })
})
