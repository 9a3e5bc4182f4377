/** Scenarios that kill, pause and restart processes, or simulate power failures. */
import { Admin } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import type { NodeProcess } from '../../src/tools/launcher/node-process.ts'
import { electing } from '../elections.ts'
import type { Heal, Scenario, Scene } from '../scenario.ts'
import { setWallClock, wallClockEnvironment, whyNoWrongClocks } from '../wall-clocks.ts'

const restart = (nodes: readonly NodeProcess[]): Heal => {
  return () => {
    for (const node of nodes) node.start()
    return Promise.resolve()
  }
}

async function kill(scene: Scene, nodes: readonly NodeProcess[]): Promise<Heal> {
  scene.note(`kill -9 ${nodes.map(({ id }) => id).join(' ')}`)
  await Promise.all(nodes.map((node) => node.kill()))
  return restart(nodes)
}

export const killLeader = async (scene: Scene): Promise<Heal> => kill(scene, [await scene.cluster.waitForLeader()])

/** Kills the leader, then its successor within 300 ms of the election, while the first is restarting. */
export async function killTwoLeaders(scene: Scene): Promise<Heal> {
  const first = await scene.cluster.waitForLeader()
  await kill(scene, [first])
  const second = await scene.cluster.waitForLeader(10_000)
  first.start()
  await scene.sleep(scene.random.integer(0, 300))
  return kill(scene, [second])
}

async function pause(scene: Scene, node: NodeProcess, ms: number): Promise<Heal> {
  const pid = present(node.pid, 'a running node')
  scene.note(`SIGSTOP ${node.id} for ${ms} ms`)
  process.kill(pid, 'SIGSTOP')
  await scene.sleep(ms)
  process.kill(pid, 'SIGCONT')
  return () => Promise.resolve()
}

const pick = <T>(scene: Scene, from: readonly T[]): T =>
  present(from[scene.random.integer(0, from.length - 1)], 'a list element')

const HOUR_SECONDS = 3_600

const paused = (ms: number): Scenario => ({
  name: `pause-leader-${ms / 1000}s`,
  family: 'pause',
  number: '20',
  hypothesis: `A leader paused for ${ms / 1000} s acknowledges nothing uncommitted and steps down when it resumes.`,
  fault: async (scene) => pause(scene, await scene.cluster.waitForLeader(), ms),
  holdMs: 0,
  recoverWithinMs: 20_000,
  maxGapMs: 3_000,
})

export const processScenarios: readonly Scenario[] = [
  {
    name: 'kill-leader',
    family: 'kill',
    number: '5, 12',
    hypothesis:
      'Killing the leader loses no acknowledged message, topic or offset, and clients stall for less than 2 s.',
    fault: killLeader,
    holdMs: 1_000,
    recoverWithinMs: 20_000,
    maxGapMs: 2_000,
  },
  {
    name: 'kill-follower',
    family: 'kill',
    number: '5',
    hypothesis: 'Killing a follower does not affect clients.',
    fault: (scene) => kill(scene, [pick(scene, scene.cluster.followers)]),
    holdMs: 1_000,
    recoverWithinMs: 20_000,
    maxGapMs: 1_000,
  },
  {
    name: 'kill-majority',
    family: 'kill',
    number: '5',
    hypothesis: 'Without a majority nothing is acknowledged; when it returns, no acknowledged message is missing.',
    fault: async (scene) => kill(scene, [await scene.cluster.waitForLeader(), pick(scene, scene.cluster.followers)]),
    holdMs: 1_500,
    recoverWithinMs: 30_000,
  },
  {
    name: 'kill-all',
    family: 'kill',
    number: '5',
    hypothesis: 'Killing all processes at the same time loses no acknowledged message in any flush mode.',
    fault: (scene) => kill(scene, scene.cluster.nodes),
    holdMs: 500,
    recoverWithinMs: 30_000,
  },
  {
    name: 'kill-soon-after-election',
    family: 'kill',
    number: '5, 32',
    hypothesis: 'Killing a leader right after its election leads to another election and no loss.',
    fault: killTwoLeaders,
    holdMs: 500,
    recoverWithinMs: 30_000,
    maxGapMs: 5_000,
  },
  paused(500),
  paused(5_000),
  paused(30_000),
  {
    name: 'pause-follower-5s',
    family: 'pause',
    number: '21',
    hypothesis: 'A follower paused for 5 s does not affect clients, and catches up.',
    fault: (scene) => pause(scene, pick(scene, scene.cluster.followers), 5_000),
    holdMs: 0,
    recoverWithinMs: 20_000,
    maxGapMs: 1_000,
  },
  {
    name: 'rolling-restart',
    family: 'restart',
    number: '33',
    hypothesis: 'A rolling restart fails no request.',
    fault: async (scene) => {
      for (const node of scene.cluster.nodes) {
        scene.note(`stop ${node.id}`)
        await node.stop()
        node.start()
        await scene.cluster.waitUntilServing()
      }
      return () => Promise.resolve()
    },
    holdMs: 0,
    recoverWithinMs: 30_000,
    maxGapMs: 1_500,
    answersAll: true,
  },
  {
    name: 'restart-any-order',
    family: 'restart',
    number: '33',
    hypothesis: 'A stopped group recovers completely, whatever the start order of its nodes.',
    fault: async (scene) => {
      scene.note('stop all')
      await Promise.all(scene.cluster.nodes.map((node) => node.stop()))
      const inOrder = [...scene.cluster.nodes].sort(() => scene.random.next() - 0.5)
      return async () => {
        for (const node of inOrder) {
          scene.note(`start ${node.id}`)
          node.start()
          await scene.sleep(scene.random.integer(0, 800))
        }
      }
    },
    holdMs: 200,
    recoverWithinMs: 30_000,
  },
  {
    name: 'transfer-race',
    family: 'restart',
    number: '32',
    hypothesis: 'A leadership transfer whose target dies is aborted within an election timeout and loses nothing.',
    fault: async (scene) => {
      const target = pick(scene, scene.cluster.followers)
      const admin = new Admin({ namesrv: scene.cluster.namesrv })
      scene.note(`transfer to ${target.id}, which dies`)
      const asked = admin.transferLeader({ broker: target.plan.broker, to: target.id }).catch(() => undefined)
      await scene.sleep(scene.random.integer(0, 20))
      const heal = await kill(scene, [target])
      await asked
      admin.close()
      return heal
    },
    holdMs: 500,
    recoverWithinMs: 20_000,
    maxGapMs: 3_000,
  },
  {
    name: 'power-all',
    family: 'power',
    number: '1, 4',
    hypothesis: 'With sync flush, a power failure of all nodes under load loses no acknowledged message.',
    discardUnsynced: true,
    fault: (scene) => kill(scene, scene.cluster.nodes),
    holdMs: 300,
    recoverWithinMs: 30_000,
  },
  {
    name: 'power-one-then-pause',
    family: 'power',
    number: '2',
    hypothesis: 'A node that joins the next quorum after a power failure causes no loss (NATS issue 7567).',
    discardUnsynced: true,
    fault: async (scene) => {
      const [first, second] = scene.cluster.followers
      const leader = await scene.cluster.waitForLeader()
      if (first === undefined || second === undefined) return kill(scene, [leader])
      // Make the next quorum differ from the one that committed the latest entries.
      scene.note(`SIGSTOP ${second.id}; power failure of ${first.id}, then of the leader ${leader.id}`)
      const pid = present(second.pid, 'a running node')
      process.kill(pid, 'SIGSTOP')
      await scene.acknowledged(100)
      await kill(scene, [first])
      first.start()
      process.kill(pid, 'SIGCONT')
      await kill(scene, [leader])
      return restart([leader])
    },
    holdMs: 500,
    recoverWithinMs: 30_000,
  },
  {
    name: 'power-in-flush-window',
    family: 'power',
    number: '39',
    hypothesis: 'With async flush, a power failure of all nodes stays within the loss bound, and the loss is reported.',
    mode: { flush: 'async', replication: 'sync' },
    discardUnsynced: true,
    fault: (scene) => kill(scene, scene.cluster.nodes),
    holdMs: 300,
    recoverWithinMs: 30_000,
  },
  {
    name: 'kill-with-lag',
    family: 'kill',
    number: '39',
    hypothesis:
      'With async replication and 200 ms of follower lag, a leader kill stays within the loss bound, and the loss is reported.',
    mode: { flush: 'sync', replication: 'async' },
    usesProxies: true,
    fault: async (scene) => {
      const leader = await scene.cluster.waitForLeader()
      const proxies = present(scene.proxies, 'proxies')
      scene.note(`200 ms between ${leader.id} and the others`)
      for (const { id } of scene.cluster.followers) {
        await proxies.poison(leader.id, id, { type: 'latency', attributes: { latency: 200, jitter: 20 } })
      }
      await scene.acknowledged(300)
      // Drop the data in transit, which would otherwise arrive after the kill.
      for (const { id } of scene.cluster.followers) await proxies.cut(leader.id, id)
      const heal = await kill(scene, [leader])
      return async () => {
        await proxies.heal()
        await heal()
      }
    },
    holdMs: 1_500,
    recoverWithinMs: 30_000,
    maxGapMs: 3_000,
  },
  {
    name: 'clock-jumps',
    family: 'pause',
    number: '22',
    hypothesis: 'Repeated wall clock jumps of up to an hour in either direction cause no election and no loss.',
    cannot: whyNoWrongClocks,
    environment: wallClockEnvironment,
    isPlain: true,
    fault: electing(0, async (scene) => {
      for (let times = 0; times < 12; times++) {
        const node = pick(scene, scene.cluster.nodes)
        const wrongBySeconds = scene.random.integer(-HOUR_SECONDS, HOUR_SECONDS)
        scene.note(`the clock of ${node.id} is offset by ${wrongBySeconds} s`)
        setWallClock(node.plan, wrongBySeconds)
        await scene.sleep(scene.random.integer(20, 400))
      }
      return () => {
        for (const { plan } of scene.cluster.nodes) setWallClock(plan, 0)
        return Promise.resolve()
      }
    }),
    holdMs: 500,
    recoverWithinMs: 20_000,
    maxGapMs: 1_000,
  },
]
