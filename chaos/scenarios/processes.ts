/** Scenarios that kill, pause and restart processes, or simulate power failures. */
import { Admin, groupModes } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { LAG_MS } from '../../src/local-cluster/faults/node-faults.ts'
import type { NodeProcess } from '../../src/local-cluster/node-process.ts'
import { pick } from '../../testkit/workloads/combinations.ts'
import { limitElections } from '../elections.ts'
import { type FaultContext, type Heal, outageMs, type Scenario } from '../scenario.ts'
import { setWallClock, wallClockEnvironment, clockSkewSkipReason } from '../wall-clocks.ts'

const restart = (nodes: readonly NodeProcess[]): Heal => {
  return () => {
    for (const node of nodes) node.start()
    return Promise.resolve()
  }
}

export async function kill(context: FaultContext, nodes: readonly NodeProcess[]): Promise<Heal> {
  context.note(`kill -9 ${nodes.map(({ id }) => id).join(' ')}`)
  await Promise.all(nodes.map((node) => node.kill()))
  return restart(nodes)
}

export const killLeader = async (context: FaultContext): Promise<Heal> =>
  kill(context, [await context.cluster.waitForLeader()])

export const killMajority = async (context: FaultContext): Promise<Heal> =>
  kill(context, [await context.cluster.waitForLeader(), pick(context.random, context.cluster.followers)])

/** Kills the leader while 200 ms of its entries are on their way to the followers. Needs proxies. */
export async function killLaggingLeader(context: FaultContext): Promise<Heal> {
  const leader = await context.cluster.waitForLeader()
  const proxies = present(context.proxies, 'proxies')
  context.note(`200 ms between ${leader.id} and the others`)
  for (const { id } of context.cluster.followers) {
    await proxies.addToxic(leader.id, id, { type: 'latency', attributes: { latency: 200, jitter: 20 } })
  }
  await context.acknowledged(300)
  // Drop the data in transit, which would otherwise arrive after the kill.
  for (const { id } of context.cluster.followers) await proxies.disconnect(leader.id, id)
  const heal = await kill(context, [leader])
  return async () => {
    await proxies.heal()
    await heal()
  }
}

/** Kills the leader, then its successor within 300 ms of the election, while the first is restarting. */
export async function killTwoLeaders(context: FaultContext): Promise<Heal> {
  const first = await context.cluster.waitForLeader()
  await kill(context, [first])
  const second = await context.cluster.waitForLeader(10_000)
  first.start()
  await context.sleep(context.random.integer(0, 300))
  return kill(context, [second])
}

async function pause(context: FaultContext, node: NodeProcess, ms: number): Promise<Heal> {
  const pid = present(node.pid, 'a running node')
  context.note(`SIGSTOP ${node.id} for ${ms} ms`)
  process.kill(pid, 'SIGSTOP')
  await context.sleep(ms)
  process.kill(pid, 'SIGCONT')
  return () => Promise.resolve()
}

const RETURN_TIMEOUT_MS = 30_000

/** The temporary mode has async flush, which loses nothing when processes are killed. */
async function abandonTemporaryMode(context: FaultContext): Promise<Heal> {
  const { cluster, round } = context
  const leader = await cluster.waitForLeader()
  const victims = [[leader], cluster.nodes, []][round % 3] ?? []
  const admin = new Admin({ namesrv: cluster.namesrv })
  const mode = { flush: 'async', replication: 'sync', timeoutMs: victims.length > 0 ? 60_000 : 1_000 }
  const request = { id: String(round), topic: 'unused', isForced: true, ...mode }
  await admin.call(leader.plan.broker, 'beginTemporaryMode', request).finally(() => admin.close())
  context.note('async flush, temporarily')
  await context.acknowledged(100)
  const heal = await kill(context, victims)
  return async () => {
    await heal()
    const observer = new Admin({ namesrv: cluster.namesrv })
    try {
      for (let waitedMs = 0; waitedMs < RETURN_TIMEOUT_MS; waitedMs += 100) {
        const [state] = await groupModes(observer).catch(() => [])
        if (state?.flush === 'sync' && state.returnsTo === undefined) return
        await context.sleep(100)
      }
      throw new Error(`the group has not returned to sync flush within ${RETURN_TIMEOUT_MS} ms`)
    } finally {
      observer.close()
    }
  }
}

const HOUR_SECONDS = 3_600

const paused = (ms: number): Scenario => ({
  name: `pause-leader-${ms / 1000}s`,
  family: 'pause',
  number: '20',
  hypothesis: `A leader paused for ${ms / 1000} s acknowledges nothing uncommitted and steps down when it resumes.`,
  fault: async (context) => pause(context, await context.cluster.waitForLeader(), ms),
  holdMs: 0,
  recoverWithinMs: 20_000,
  maxGapMs: 3_000,
  silentMs: ms,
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
    fault: (context) => kill(context, [pick(context.random, context.cluster.followers)]),
    holdMs: 1_000,
    recoverWithinMs: 20_000,
    maxGapMs: 1_000,
  },
  {
    name: 'kill-majority',
    family: 'kill',
    number: '5',
    hypothesis: 'Without a majority nothing is acknowledged; when it returns, no acknowledged message is missing.',
    fault: killMajority,
    holdMs: 1_500,
    recoverWithinMs: 30_000,
    maxGapMs: outageMs(1_500),
  },
  {
    name: 'kill-all',
    family: 'kill',
    number: '5',
    hypothesis: 'Killing all processes at the same time loses no acknowledged message in any flush mode.',
    fault: (context) => kill(context, context.cluster.nodes),
    holdMs: 500,
    recoverWithinMs: 30_000,
    maxGapMs: outageMs(500),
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
    fault: (context) => pause(context, pick(context.random, context.cluster.followers), 5_000),
    silentMs: 5_000,
    holdMs: 0,
    recoverWithinMs: 20_000,
    maxGapMs: 1_000,
  },
  {
    name: 'rolling-restart',
    family: 'restart',
    number: '33',
    hypothesis: 'A rolling restart fails no request.',
    fault: async (context) => {
      for (const node of context.cluster.nodes) {
        context.note(`stop ${node.id}`)
        await node.stop()
        node.start()
        await context.cluster.waitUntilServing()
      }
      return () => Promise.resolve()
    },
    holdMs: 0,
    recoverWithinMs: 30_000,
    maxGapMs: 1_500,
    acknowledgesAll: true,
  },
  {
    name: 'restart-any-order',
    family: 'restart',
    number: '33',
    hypothesis: 'A stopped group recovers completely, whatever the start order of its nodes.',
    fault: async (context) => {
      context.note('stop all')
      await Promise.all(context.cluster.nodes.map((node) => node.stop()))
      const inOrder = [...context.cluster.nodes].sort(() => context.random.next() - 0.5)
      return async () => {
        for (const node of inOrder) {
          context.note(`start ${node.id}`)
          node.start()
          await context.sleep(context.random.integer(0, 800))
        }
      }
    },
    holdMs: 200,
    recoverWithinMs: 30_000,
    // The nodes stop gracefully, and start up to 800 ms apart.
    maxGapMs: outageMs(5_000),
  },
  {
    name: 'transfer-race',
    family: 'restart',
    number: '32',
    hypothesis: 'A leadership transfer whose target dies is aborted within an election timeout and loses nothing.',
    fault: async (context) => {
      const target = pick(context.random, context.cluster.followers)
      const admin = new Admin({ namesrv: context.cluster.namesrv })
      context.note(`transfer to ${target.id}, which dies`)
      const transfer = admin.transferLeader({ broker: target.plan.broker, to: target.id }).catch(() => undefined)
      await context.sleep(context.random.integer(0, 20))
      const heal = await kill(context, [target])
      await transfer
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
    fault: (context) => kill(context, context.cluster.nodes),
    holdMs: 300,
    recoverWithinMs: 30_000,
    maxGapMs: outageMs(300),
  },
  {
    name: 'power-one-then-pause',
    family: 'power',
    number: '2',
    hypothesis: 'A node that joins the next quorum after a power failure causes no loss (NATS issue 7567).',
    discardUnsynced: true,
    fault: async (context) => {
      const [first, second] = context.cluster.followers
      const leader = await context.cluster.waitForLeader()
      if (first === undefined || second === undefined) return kill(context, [leader])
      // Make the next quorum differ from the one that committed the latest entries.
      context.note(`SIGSTOP ${second.id}; power failure of ${first.id}, then of the leader ${leader.id}`)
      const pid = present(second.pid, 'a running node')
      process.kill(pid, 'SIGSTOP')
      await context.acknowledged(100)
      await kill(context, [first])
      first.start()
      process.kill(pid, 'SIGCONT')
      await kill(context, [leader])
      return restart([leader])
    },
    holdMs: 500,
    recoverWithinMs: 30_000,
    maxGapMs: outageMs(500),
  },
  {
    name: 'power-in-flush-window',
    family: 'power',
    number: '39',
    hypothesis:
      'With async flush, a power failure of all nodes stays within the loss bound, is reported, takes no delivered message and leaves no gap.',
    mode: { flush: 'async', replication: 'sync' },
    discardUnsynced: true,
    fault: async (context) => {
      const { nodes } = context.cluster
      // While a consumer waits, the nodes would have flushed nearly everything.
      await Promise.all(nodes.map((node) => node.setFaults({ disk: [{ on: 'sync', hangs: true }] })))
      await context.sleep(LAG_MS)
      return kill(context, nodes)
    },
    holdMs: 300,
    recoverWithinMs: 30_000,
    maxGapMs: outageMs(300),
  },
  {
    name: 'kill-with-lag',
    family: 'kill',
    number: '39',
    hypothesis:
      'With async replication and 200 ms of follower lag, a leader kill stays within the loss bound, and the loss is reported.',
    mode: { flush: 'sync', replication: 'async' },
    usesProxies: true,
    fault: killLaggingLeader,
    holdMs: 1_500,
    recoverWithinMs: 30_000,
    maxGapMs: 3_000,
  },
  {
    name: 'abandoned-temporary-mode',
    family: 'restart',
    number: '39',
    hypothesis:
      'A group returns by itself from a temporary mode that nobody renews, also through the kill of its leader or of all nodes.',
    mode: { flush: 'sync', replication: 'sync' },
    fault: abandonTemporaryMode,
    holdMs: 500,
    recoverWithinMs: 30_000,
    maxGapMs: outageMs(500),
  },
  {
    name: 'clock-jumps',
    family: 'pause',
    number: '22',
    hypothesis: 'Repeated wall clock jumps of up to an hour in either direction cause no election and no loss.',
    skipReason: clockSkewSkipReason,
    environment: wallClockEnvironment,
    skipsFeatures: true,
    fault: limitElections(0, async (context) => {
      for (let times = 0; times < 12; times++) {
        const node = pick(context.random, context.cluster.nodes)
        const offsetSeconds = context.random.integer(-HOUR_SECONDS, HOUR_SECONDS)
        context.note(`the clock of ${node.id} is offset by ${offsetSeconds} s`)
        setWallClock(node.plan, offsetSeconds)
        await context.sleep(context.random.integer(20, 400))
      }
      return () => {
        for (const { plan } of context.cluster.nodes) setWallClock(plan, 0)
        return Promise.resolve()
      }
    }),
    holdMs: 500,
    recoverWithinMs: 20_000,
    maxGapMs: 1_000,
  },
]
