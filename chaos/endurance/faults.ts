/** The faults of an endurance run. Most are those of other scenarios, applied to one broker group. */
import { present } from '../../src/lib/assert.ts'
import { type NodeFaults, SIMULATIONS } from '../../src/local-cluster/faults/node-faults.ts'
import type { NodeProcess } from '../../src/local-cluster/node-process.ts'
import { pick } from '../../testkit/workloads/combinations.ts'
import { starve } from '../cpu-starvation.ts'
import { exhaustDescriptors } from '../failover/hosts.ts'
import type { FaultContext, Heal, Scenario } from '../scenario.ts'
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

/** As in the matrix of partial failures, some of which take effect slowly. */
const PARTIAL_HOLD_MS = 7_000

function ofBothRoles(name: string, inject: (node: NodeProcess) => Promise<Heal>): Fault[] {
  return (['leader', 'follower'] as const).map((role) => ({
    name: `${name}-${role}`,
    async fault({ cluster, random }) {
      const leader = await cluster.waitForLeader()
      const others = cluster.nodes.filter((node) => node !== leader)
      return inject(role === 'leader' ? leader : pick(random, others))
    },
    holdMs: PARTIAL_HOLD_MS,
  }))
}

const simulated =
  (faults: NodeFaults = {}) =>
  async (node: NodeProcess): Promise<Heal> => {
    await node.setFaults(faults)
    return () => node.setFaults({})
  }

async function withoutDescriptors({ pid }: NodeProcess): Promise<Heal> {
  const restore = await exhaustDescriptors(pid)
  return async () => void (await restore())
}

/**
 * The rows of `failover/cells.ts` that need no network namespaces, under the same names. A node keeps running
 * but cannot do its work. Full disks are among the mild faults.
 */
const partial = [
  ...ofBothRoles('fsync-hang', simulated({ disk: [{ on: 'sync', hangs: true }] })),
  ...ofBothRoles('disk-hang', simulated(SIMULATIONS.stall.faults)),
  ...ofBothRoles('mute', simulated({ network: { holdsPeerWrites: true } })),
  ...ofBothRoles('deaf', simulated({ network: { holdsPeerReads: true } })),
  ...ofBothRoles('peer-port-only', simulated({ network: { reachesOnlyPeers: true } })),
  ...(process.platform === 'linux' ? ofBothRoles('descriptors', withoutDescriptors) : []),
]

/** Takes the partial failures in turn, so that a run has each as soon as possible. `turn` counts from 0. */
export const partialFailure = (turn: number): Fault => present(partial[turn % partial.length], 'a partial failure')

/** `sparesFirst` keeps the group's first node running, because only a process that lives long can show a leak. */
export function drawFault({ cluster, random }: Pick<FaultContext, 'cluster' | 'random'>, sparesFirst: boolean): Fault {
  if (cluster.nodes.length === 1) return pick(random, named('kill-all', 'pause-leader-5s'))
  if (!sparesFirst) return pick(random, random.next() < 0.5 ? kills : [...mild, ...restarts])
  const fault = pick(random, random.next() < 0.5 ? [killOthers, ...named('kill-leader')] : mild)
  return fault.name === 'kill-leader' && cluster.leader === cluster.nodes[0] ? isolateLeader : fault
}
