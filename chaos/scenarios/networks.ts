/** Partitions, latency, limited bandwidth and one-way links, injected through Toxiproxy. */
import { Admin } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock } from '../../src/lib/clock.ts'
import type { NodeProcess } from '../../src/local-cluster/node-process.ts'
import { limitElections } from '../elections.ts'
import type { Proxies, Toxic } from '../proxies.ts'
import { FAILOVER_MS, type FaultContext, type Heal, type Scenario } from '../scenario.ts'

type Base = Omit<Scenario, 'fault' | 'maxGapMs' | 'name' | 'number' | 'hypothesis'>

const base: Base = { family: 'network', usesProxies: true, holdMs: 5_000, recoverWithinMs: 30_000 }

/** Disables slow-disk leadership transfers, which a busy machine could trigger independently of the fault. */
const anyDisk: Base = { ...base, properties: () => [['slowDiskLimitMs', '60000']] }

const proxiesOf = (context: FaultContext): Proxies => present(context.proxies, 'proxies')

const heal = (context: FaultContext): Heal => {
  return () => proxiesOf(context).heal()
}

async function isolate(context: FaultContext, id: string): Promise<void> {
  for (const other of context.cluster.nodes) if (other.id !== id) await proxiesOf(context).disconnect(id, other.id)
}

async function addToxicToAll(context: FaultContext, toxic: Toxic): Promise<Heal> {
  context.note(JSON.stringify(toxic))
  for (const from of context.cluster.nodes) {
    for (const to of context.cluster.nodes) {
      if (from.id !== to.id) await proxiesOf(context).addToxic(from.id, to.id, toxic)
    }
  }
  return heal(context)
}

/**
 * Partitions the leader until it has an uncommitted tail and a successor, then heals the links. It is about to truncate
 * its log.
 */
async function deposeLeader(context: FaultContext): Promise<NodeProcess> {
  const old = await context.cluster.waitForLeader()
  context.note(`isolate ${old.id}`)
  await isolate(context, old.id)
  await nextAfter(context, old, leads)
  await proxiesOf(context).heal()
  return old
}

/** Uses async replication for a while, and returns to sync replication under the same leader. */
async function deposeAfterAsync(context: FaultContext): Promise<Heal> {
  const { plan } = await context.cluster.waitForLeader()
  const admin = new Admin({ namesrv: context.cluster.namesrv })
  try {
    for (const raftReplication of ['async', 'sync']) {
      context.note(`${raftReplication} replication`)
      await admin.updateConfig(plan.broker, { raftReplication })
      await context.acknowledged(200)
    }
  } finally {
    admin.close()
  }
  await deposeLeader(context)
  return heal(context)
}

/** Waits for a node other than `old` that satisfies `isNext`. */
async function nextAfter(
  context: FaultContext,
  old: NodeProcess,
  isNext: (node: NodeProcess) => boolean,
): Promise<NodeProcess> {
  const endMs = systemClock.monotonicMs() + 10_000
  for (;;) {
    const next = context.cluster.nodes.find((node) => node !== old && isNext(node))
    if (next !== undefined) return next
    if (systemClock.monotonicMs() > endMs) throw new Error('no other leader was elected within 10 s')
    await context.sleep(5)
  }
}

const leads = ({ status }: NodeProcess): boolean => status?.role === 'leader' && status.isReady

const isolated = (
  name: string,
  holdMs: number,
): Pick<Scenario, 'name' | 'number' | 'hypothesis' | 'fault' | 'holdMs'> => ({
  name,
  number: '15',
  hypothesis: `A follower that was partitioned for ${holdMs / 1_000} s rejoins without causing an election.`,
  holdMs,
  fault: limitElections(0, async (context) => {
    const follower = present(context.cluster.followers[0], 'a follower')
    context.note(`isolate ${follower.id}`)
    await isolate(context, follower.id)
    return heal(context)
  }),
})

const flapping = (
  name: string,
  forMs: number,
): Pick<Scenario, 'name' | 'number' | 'hypothesis' | 'fault' | 'holdMs'> => ({
  name,
  number: '16',
  hypothesis: `A link to the leader that flaps for ${forMs / 1_000} s causes no loss.`,
  holdMs: 0,
  fault: async (context) => {
    for (let elapsedMs = 0; elapsedMs < forMs;) {
      const leader = await context.cluster.waitForLeader()
      const other = present(context.cluster.followers[0], 'a follower')
      context.note(`disconnect ${leader.id} from ${other.id}`)
      await proxiesOf(context).disconnect(leader.id, other.id)
      const downMs = context.random.integer(300, 1_200)
      const upMs = context.random.integer(300, 1_200)
      await context.sleep(downMs)
      await proxiesOf(context).heal()
      await context.sleep(upMs)
      elapsedMs += downMs + upMs
    }
    return heal(context)
  },
})

const TEN_MINUTES_MS = 600_000

interface Ending {
  readonly type: Toxic['type']
  readonly attribute: string
  readonly range: readonly [number, number]
}

const midResponse: Ending = { type: 'limit_data', attribute: 'bytes', range: [1_000, 50_000] }

/** Ways to break client connections: in the middle of a response, by a reset, and with a delayed close. */
const endings: readonly (readonly Ending[])[] = [
  [midResponse],
  [{ type: 'reset_peer', attribute: 'timeout', range: [0, 100] }],
  [midResponse, { type: 'slow_close', attribute: 'delay', range: [50, 250] }],
]

const latency = (ms: number): Scenario => ({
  ...anyDisk,
  name: `latency-${ms}ms`,
  number: '18',
  hypothesis: `${ms} ms of one-way latency with 50% jitter causes no election and no loss.`,
  fault: limitElections(0, (context) =>
    addToxicToAll(context, { type: 'latency', attributes: { latency: ms, jitter: ms / 2 } }),
  ),
  maxGapMs: 3_000,
})

export const networkScenarios: readonly Scenario[] = [
  {
    ...base,
    name: 'partition-leader',
    number: '7',
    hypothesis:
      'A partitioned leader that clients can still reach acknowledges nothing, and the majority elects a new one.',
    fault: async (context) => {
      const leader = await context.cluster.waitForLeader()
      context.note(`isolate ${leader.id}`)
      await isolate(context, leader.id)
      return heal(context)
    },
    maxGapMs: 3_000,
  },
  {
    ...base,
    name: 'short-terms',
    number: '3',
    hypothesis:
      'Leaders that are partitioned right after their election commit nothing that a later leader overwrites (figure 8 of the Raft paper).',
    fault: async (context) => {
      const proxies = proxiesOf(context)
      let old = await context.cluster.waitForLeader()
      let { term } = present(old.status, "the leader's status")
      await isolate(context, old.id)
      for (let terms = 0; terms < 8; terms++) {
        // The partitioned node still reports itself as the leader of its old term for a while.
        const next = await nextAfter(context, old, ({ status }) => status?.role === 'leader' && status.term > term)
        term = present(next.status, "the leader's status").term
        await context.sleep(context.random.integer(0, 150))
        context.note(`isolate ${next.id}, reconnect ${old.id}`)
        await isolate(context, next.id)
        for (const { id } of context.cluster.nodes) {
          if (id !== old.id && id !== next.id) await proxies.reconnect(old.id, id)
        }
        old = next
      }
      return heal(context)
    },
    holdMs: 0,
    // None of the eight leaders need commit anything.
    maxGapMs: 8 * 3_000 + FAILOVER_MS,
  },
  { ...base, ...isolated('partition-follower', 5_000), maxGapMs: 1_500 },
  { ...base, ...isolated('partition-follower-10min', TEN_MINUTES_MS), maxGapMs: 1_500, isLong: true },
  {
    ...base,
    name: 'pause-while-truncating',
    number: '6',
    hypothesis:
      'A deposed leader that is paused while truncating its log and resumes in a later term corrupts nothing.',
    fault: async (context) => {
      const old = await deposeLeader(context)
      await context.sleep(context.random.integer(0, 60))
      const pid = present(old.pid, 'a running node')
      context.note(`SIGSTOP ${old.id}`)
      process.kill(pid, 'SIGSTOP')
      await context.acknowledged(200)
      const leader = present(context.cluster.nodes.find(leads), 'a leader')
      const next = present(
        context.cluster.nodes.find((node) => node !== old && node !== leader),
        'a third node',
      )
      const admin = new Admin({ namesrv: context.cluster.namesrv })
      context.note(`leadership moves to ${next.id}, and ${old.id} resumes`)
      await admin.transferLeader({ broker: next.plan.broker, to: next.id }).catch(() => undefined)
      admin.close()
      process.kill(pid, 'SIGCONT')
      return heal(context)
    },
    holdMs: 500,
    maxGapMs: 6_000,
    silentMs: 6_000,
  },
  {
    ...base,
    name: 'kill-while-truncating',
    number: '29',
    hypothesis: 'A deposed leader that is killed while truncating its log recovers completely.',
    fault: async (context) => {
      const old = await deposeLeader(context)
      await context.sleep(context.random.integer(0, 60))
      context.note(`kill -9 ${old.id}`)
      await old.kill()
      return () => {
        old.start()
        return Promise.resolve()
      }
    },
    holdMs: 500,
    maxGapMs: 6_000,
  },
  {
    ...anyDisk,
    name: 'one-way',
    number: '13',
    hypothesis: 'A follower that can send but not receive does not raise the term.',
    fault: limitElections(0, async (context) => {
      const follower = present(context.cluster.followers[0], 'a follower')
      context.note(`nothing reaches ${follower.id}`)
      for (const other of context.cluster.nodes) {
        if (other.id === follower.id) continue
        // Each node sends on the connections that it dialled, so block only the incoming ones.
        const toxic = { type: 'timeout', attributes: { timeout: 0 }, stream: 'upstream' } as const
        await proxiesOf(context).addToxic(other.id, follower.id, toxic)
      }
      return heal(context)
    }),
    maxGapMs: 3_000,
  },
  {
    ...anyDisk,
    name: 'bridge',
    number: '14',
    hypothesis: 'Two nodes that can reach only the third keep one stable leader.',
    fault: limitElections(0, async (context) => {
      const [one, , three] = context.cluster.nodes
      const first = present(one, 'a node').id
      const last = present(three, 'a node').id
      context.note(`disconnect ${first} from ${last}`)
      await proxiesOf(context).disconnect(first, last)
      return heal(context)
    }),
    maxGapMs: 5_000,
  },
  { ...base, ...flapping('flapping', 6_000), maxGapMs: 6_000 },
  { ...base, ...flapping('flapping-10min', TEN_MINUTES_MS), maxGapMs: 6_000, isLong: true },
  latency(2),
  latency(50),
  latency(200),
  {
    ...base,
    name: 'narrow-follower',
    number: '19',
    hypothesis: 'A follower limited to 10 KB/s with fragmented packets does not slow down the group.',
    fault: async (context) => {
      const leader = await context.cluster.waitForLeader()
      const follower = present(context.cluster.followers[0], 'a follower')
      context.note(`10 KB/s between ${leader.id} and ${follower.id}`)
      for (const [from, to] of [
        [leader.id, follower.id],
        [follower.id, leader.id],
      ] as const) {
        await proxiesOf(context).addToxic(from, to, { type: 'bandwidth', attributes: { rate: 10 } })
        await proxiesOf(context).addToxic(from, to, {
          type: 'slicer',
          attributes: { average_size: 512, size_variation: 64, delay: 100 },
        })
      }
      return heal(context)
    },
    maxGapMs: 1_500,
  },
  {
    ...base,
    name: 'half-open',
    number: '19',
    hypothesis: 'Half-open connections to the leader are detected, and another node takes over.',
    fault: async (context) => {
      const leader = await context.cluster.waitForLeader()
      context.note(`the links of ${leader.id} drop all data`)
      for (const other of context.cluster.nodes) {
        if (other.id === leader.id) continue
        const toxic = { type: 'timeout', attributes: { timeout: 0 } } as const
        await proxiesOf(context).addToxic(leader.id, other.id, toxic)
        await proxiesOf(context).addToxic(other.id, leader.id, toxic)
      }
      return heal(context)
    },
    maxGapMs: 8_000,
  },
  {
    ...base,
    usesProxies: false,
    name: 'peer-bit-flips',
    number: '26',
    hypothesis: 'Frames that are damaged between peers are dropped, so nothing wrong is stored or delivered.',
    fault: async ({ cluster }) => {
      await Promise.all(cluster.nodes.map((node) => node.setFaults({ network: { peerBitFlipRate: 0.01 } })))
      return async () => void (await Promise.all(cluster.nodes.map((node) => node.setFaults({}))))
    },
    maxGapMs: 5_000,
  },
  {
    ...base,
    name: 'clients-cut-from-leader',
    number: '7, 35',
    hypothesis: 'Clients that cannot reach the leader lose nothing; only sends with an unknown outcome are duplicated.',
    fault: async (context) => {
      const leader = await context.cluster.waitForLeader()
      context.note(`clients do not reach ${leader.id}`)
      await proxiesOf(context).disconnectClients(leader.id)
      return heal(context)
    },
    holdMs: 2_000,
    maxGapMs: 2_000 + FAILOVER_MS,
  },
  {
    ...base,
    name: 'clients-reset-by-peer',
    number: '35',
    hypothesis: 'Resetting client connections in the middle of a response causes unknown outcomes, never wrong ones.',
    fault: async (context) => {
      const leader = await context.cluster.waitForLeader()
      for (let times = 0; times < 6; times++) {
        for (const toxic of endings[times % endings.length] ?? []) {
          context.note(`connections of clients to ${leader.id}: ${toxic.type}`)
          const attributes = { [toxic.attribute]: context.random.integer(...toxic.range) }
          await proxiesOf(context).addToxic('clients', leader.id, {
            type: toxic.type,
            attributes,
            stream: 'downstream',
          })
        }
        await context.sleep(300)
        await proxiesOf(context).heal()
        await context.sleep(300)
      }
      return heal(context)
    },
    holdMs: 0,
    maxGapMs: 5_000,
  },
  {
    ...anyDisk,
    name: 'isolate-after-async',
    number: '39',
    hypothesis: 'A leader that has returned from async to sync replication declares no loss when it is isolated.',
    mode: { flush: 'sync', replication: 'sync' },
    fault: deposeAfterAsync,
    holdMs: 500,
    maxGapMs: FAILOVER_MS,
  },
]
