/** The faults of an endurance run. Most are those of other scenarios, applied to one broker group. */
import { present } from '../../src/lib/assert.ts'
import { pick } from '../../testkit/workloads/combinations.ts'
import { starve } from '../cpu-starvation.ts'
import type { FaultContext, Scenario } from '../scenario.ts'
import { diskScenarios } from '../scenarios/disk-faults.ts'
import { kill, processScenarios } from '../scenarios/processes.ts'

export type Fault = Pick<Scenario, 'name' | 'fault' | 'holdMs'>

const named = (...names: readonly string[]): Fault[] =>
  names.map((name) =>
    present(
      [...processScenarios, ...diskScenarios].find((scenario) => scenario.name === name),
      `the scenario ${name}`,
    ),
  )

const isolateLeader: Fault = {
  name: 'isolate-leader',
  async fault({ cluster }) {
    const leader = await cluster.waitForLeader()
    for (const node of cluster.nodes) {
      const others = cluster.nodes.filter((other) => (other === leader) !== (node === leader))
      await node.setFaults({ network: { blockedPorts: others.map(({ ports }) => ports.peer) } })
    }
    return async () => {
      for (const node of cluster.nodes) await node.setFaults({})
    }
  },
  holdMs: 3_000,
}

const killOthers: Fault = {
  name: 'kill-all-but-first',
  fault: (context) => kill(context, context.cluster.nodes.slice(1)),
  holdMs: 1_000,
}

/** Shorter than `scriptFilterTimeoutMs`, after which a filter would let a rejected message pass. */
const starveCpus: Fault = {
  name: 'starved-cpus',
  fault({ cluster }) {
    const limit = starve(cluster.nodes, 0.05)
    return Promise.resolve(() => Promise.resolve(limit.cancel()))
  },
  holdMs: 4_000,
}

/** These end no process. */
const mild = [
  isolateLeader,
  ...(process.platform === 'linux' ? [starveCpus] : []),
  ...named('pause-leader-5s', 'pause-follower-5s', 'slow-disk-on-follower', 'full-disk-on-leader', 'two-full-disks'),
]
const kills = named('kill-leader', 'kill-majority', 'kill-all', 'kill-soon-after-election')
const restarts = named('kill-follower', 'rolling-restart', 'restart-any-order')

/** `sparesFirst` keeps the group's first node running, because only a process that lives long can show a leak. */
export function drawFault({ cluster, random }: Pick<FaultContext, 'cluster' | 'random'>, sparesFirst: boolean): Fault {
  if (cluster.nodes.length === 1) return pick(random, named('kill-all', 'pause-leader-5s'))
  if (!sparesFirst) return pick(random, random.next() < 0.5 ? kills : [...mild, ...restarts])
  const fault = pick(random, random.next() < 0.5 ? [killOthers, ...named('kill-leader')] : mild)
  return fault.name === 'kill-leader' && cluster.leader === cluster.nodes[0] ? isolateLeader : fault
}
