/** Partitions, latency, limited bandwidth and one-way links, injected through Toxiproxy. */
import { Admin } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { systemClock } from '../../src/lib/clock.ts'
import type { NodeProcess } from '../../src/tools/launcher/node-process.ts'
import { electing } from '../elections.ts'
import type { Proxies, Toxic } from '../proxies.ts'
import type { Heal, Scenario, Scene } from '../scenario.ts'

type Base = Omit<Scenario, 'fault' | 'name' | 'number' | 'hypothesis'>

const base: Base = { family: 'network', usesProxies: true, holdMs: 5_000, recoverWithinMs: 30_000 }

/** Disables slow-disk leadership transfers, which a busy machine could trigger independently of the fault. */
const anyDisk: Base = { ...base, properties: () => [['slowDiskLimitMs', '60000']] }

const proxiesOf = (scene: Scene): Proxies => present(scene.proxies, 'proxies')

const heal = (scene: Scene): Heal => {
  return () => proxiesOf(scene).heal()
}

async function cutOff(scene: Scene, id: string): Promise<void> {
  for (const other of scene.cluster.nodes) if (other.id !== id) await proxiesOf(scene).cut(id, other.id)
}

async function poisonAll(scene: Scene, toxic: Toxic): Promise<Heal> {
  scene.note(JSON.stringify(toxic))
  for (const from of scene.cluster.nodes) {
    for (const to of scene.cluster.nodes) {
      if (from.id !== to.id) await proxiesOf(scene).poison(from.id, to.id, toxic)
    }
  }
  return heal(scene)
}

/**
 * Partitions the leader until it has an uncommitted tail and a successor, then heals the links. It is about to truncate
 * its log.
 */
async function leadAlone(scene: Scene): Promise<NodeProcess> {
  const old = await scene.cluster.waitForLeader()
  scene.note(`isolate ${old.id}`)
  await cutOff(scene, old.id)
  await nextAfter(scene, old, leads)
  await proxiesOf(scene).heal()
  return old
}

/** Waits for a node other than `old` that satisfies `isNext`. */
async function nextAfter(scene: Scene, old: NodeProcess, isNext: (node: NodeProcess) => boolean): Promise<NodeProcess> {
  const endMs = systemClock.monotonicMs() + 10_000
  for (;;) {
    const next = scene.cluster.nodes.find((node) => node !== old && isNext(node))
    if (next !== undefined) return next
    if (systemClock.monotonicMs() > endMs) throw new Error('no other leader was elected within 10 s')
    await scene.sleep(5)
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
  fault: electing(0, async (scene) => {
    const follower = present(scene.cluster.followers[0], 'a follower')
    scene.note(`isolate ${follower.id}`)
    await cutOff(scene, follower.id)
    return heal(scene)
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
  fault: async (scene) => {
    for (let goneMs = 0; goneMs < forMs; ) {
      const leader = await scene.cluster.waitForLeader()
      const other = present(scene.cluster.followers[0], 'a follower')
      scene.note(`disconnect ${leader.id} from ${other.id}`)
      await proxiesOf(scene).cut(leader.id, other.id)
      const [cutMs, wholeMs] = [scene.random.integer(300, 1_200), scene.random.integer(300, 1_200)]
      await scene.sleep(cutMs)
      await proxiesOf(scene).heal()
      await scene.sleep(wholeMs)
      goneMs += cutMs + wholeMs
    }
    return heal(scene)
  },
})

const TEN_MINUTES_MS = 600_000

interface Ending {
  readonly type: Toxic['type']
  readonly attribute: string
  readonly range: readonly [number, number]
}

const inAnswers: Ending = { type: 'limit_data', attribute: 'bytes', range: [1_000, 50_000] }

/** Ways to break client connections: in the middle of a response, by a reset, and with a delayed close. */
const endings: readonly (readonly Ending[])[] = [
  [inAnswers],
  [{ type: 'reset_peer', attribute: 'timeout', range: [0, 100] }],
  [inAnswers, { type: 'slow_close', attribute: 'delay', range: [50, 250] }],
]

const latency = (ms: number): Scenario => ({
  ...anyDisk,
  name: `latency-${ms}ms`,
  number: '18',
  hypothesis: `${ms} ms of one-way latency with 50% jitter causes no election and no loss.`,
  fault: electing(0, (scene) => poisonAll(scene, { type: 'latency', attributes: { latency: ms, jitter: ms / 2 } })),
  maxGapMs: 3_000,
})

export const networkScenarios: readonly Scenario[] = [
  {
    ...base,
    name: 'partition-leader',
    number: '7',
    hypothesis:
      'A partitioned leader that clients can still reach acknowledges nothing, and the majority elects a new one.',
    fault: async (scene) => {
      const leader = await scene.cluster.waitForLeader()
      scene.note(`isolate ${leader.id}`)
      await cutOff(scene, leader.id)
      return heal(scene)
    },
    maxGapMs: 3_000,
  },
  {
    ...base,
    name: 'short-terms',
    number: '3',
    hypothesis:
      'Leaders that are partitioned right after their election commit nothing that a later leader overwrites (figure 8 of the Raft paper).',
    fault: async (scene) => {
      const proxies = proxiesOf(scene)
      let old = await scene.cluster.waitForLeader()
      let { term } = present(old.status, "the leader's status")
      await cutOff(scene, old.id)
      for (let reigns = 0; reigns < 8; reigns++) {
        // The partitioned node still reports itself as the leader of its old term for a while.
        const next = await nextAfter(scene, old, ({ status }) => status?.role === 'leader' && status.term > term)
        term = present(next.status, "the leader's status").term
        await scene.sleep(scene.random.integer(0, 150))
        scene.note(`isolate ${next.id}, reconnect ${old.id}`)
        await cutOff(scene, next.id)
        for (const { id } of scene.cluster.nodes) if (id !== old.id && id !== next.id) await proxies.join(old.id, id)
        old = next
      }
      return heal(scene)
    },
    holdMs: 0,
  },
  { ...base, ...isolated('partition-follower', 5_000), maxGapMs: 1_500 },
  { ...base, ...isolated('partition-follower-10min', TEN_MINUTES_MS), maxGapMs: 1_500, isLong: true },
  {
    ...base,
    name: 'pause-while-truncating',
    number: '6',
    hypothesis:
      'A deposed leader that is paused while truncating its log and resumes in a later term corrupts nothing.',
    fault: async (scene) => {
      const old = await leadAlone(scene)
      await scene.sleep(scene.random.integer(0, 60))
      const pid = present(old.pid, 'a running node')
      scene.note(`SIGSTOP ${old.id}`)
      process.kill(pid, 'SIGSTOP')
      await scene.acknowledged(200)
      const leader = present(scene.cluster.nodes.find(leads), 'a leader')
      const next = present(
        scene.cluster.nodes.find((node) => node !== old && node !== leader),
        'a third node',
      )
      const admin = new Admin({ namesrv: scene.cluster.namesrv })
      scene.note(`leadership moves to ${next.id}, and ${old.id} resumes`)
      await admin.transferLeader({ broker: next.plan.broker, to: next.id }).catch(() => undefined)
      admin.close()
      process.kill(pid, 'SIGCONT')
      return heal(scene)
    },
    holdMs: 500,
    maxGapMs: 6_000,
  },
  {
    ...base,
    name: 'kill-while-truncating',
    number: '29',
    hypothesis: 'A deposed leader that is killed while truncating its log recovers completely.',
    fault: async (scene) => {
      const old = await leadAlone(scene)
      await scene.sleep(scene.random.integer(0, 60))
      scene.note(`kill -9 ${old.id}`)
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
    fault: electing(0, async (scene) => {
      const follower = present(scene.cluster.followers[0], 'a follower')
      scene.note(`nothing reaches ${follower.id}`)
      for (const other of scene.cluster.nodes) {
        if (other.id === follower.id) continue
        // Each node sends on the connections that it dialled, so block only the incoming ones.
        const toxic = { type: 'timeout', attributes: { timeout: 0 }, stream: 'upstream' } as const
        await proxiesOf(scene).poison(other.id, follower.id, toxic)
      }
      return heal(scene)
    }),
    maxGapMs: 3_000,
  },
  {
    ...anyDisk,
    name: 'bridge',
    number: '14',
    hypothesis: 'Two nodes that can reach only the third keep one stable leader.',
    fault: electing(0, async (scene) => {
      const [one, , three] = scene.cluster.nodes
      const [first, last] = [present(one, 'a node').id, present(three, 'a node').id]
      scene.note(`disconnect ${first} from ${last}`)
      await proxiesOf(scene).cut(first, last)
      return heal(scene)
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
    fault: async (scene) => {
      const leader = await scene.cluster.waitForLeader()
      const follower = present(scene.cluster.followers[0], 'a follower')
      scene.note(`10 KB/s between ${leader.id} and ${follower.id}`)
      for (const [from, to] of [
        [leader.id, follower.id],
        [follower.id, leader.id],
      ] as const) {
        await proxiesOf(scene).poison(from, to, { type: 'bandwidth', attributes: { rate: 10 } })
        await proxiesOf(scene).poison(from, to, {
          type: 'slicer',
          attributes: { average_size: 512, size_variation: 64, delay: 100 },
        })
      }
      return heal(scene)
    },
    maxGapMs: 1_500,
  },
  {
    ...base,
    name: 'half-open',
    number: '19',
    hypothesis: 'Half-open connections to the leader are detected, and another node takes over.',
    fault: async (scene) => {
      const leader = await scene.cluster.waitForLeader()
      scene.note(`the links of ${leader.id} drop all data`)
      for (const other of scene.cluster.nodes) {
        if (other.id === leader.id) continue
        const toxic = { type: 'timeout', attributes: { timeout: 0 } } as const
        await proxiesOf(scene).poison(leader.id, other.id, toxic)
        await proxiesOf(scene).poison(other.id, leader.id, toxic)
      }
      return heal(scene)
    },
    maxGapMs: 8_000,
  },
  {
    ...base,
    name: 'clients-cut-from-leader',
    number: '7, 35',
    hypothesis: 'Clients that cannot reach the leader lose nothing; only sends with an unknown outcome are duplicated.',
    fault: async (scene) => {
      const leader = await scene.cluster.waitForLeader()
      scene.note(`clients do not reach ${leader.id}`)
      await proxiesOf(scene).cutClients(leader.id)
      return heal(scene)
    },
    holdMs: 2_000,
  },
  {
    ...base,
    name: 'clients-reset-by-peer',
    number: '35',
    hypothesis: 'Resetting client connections in the middle of a response causes unknown outcomes, never wrong ones.',
    fault: async (scene) => {
      const leader = await scene.cluster.waitForLeader()
      for (let times = 0; times < 6; times++) {
        for (const toxic of endings[times % endings.length] ?? []) {
          scene.note(`connections of clients to ${leader.id}: ${toxic.type}`)
          const attributes = { [toxic.attribute]: scene.random.integer(...toxic.range) }
          await proxiesOf(scene).poison('clients', leader.id, { type: toxic.type, attributes, stream: 'downstream' })
        }
        await scene.sleep(300)
        await proxiesOf(scene).heal()
        await scene.sleep(300)
      }
      return heal(scene)
    },
    holdMs: 0,
    maxGapMs: 5_000,
  },
]
