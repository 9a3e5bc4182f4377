/**
 * Checks that the memory usage in GET_BROKER_RUNTIME_INFO stays within the configured limits. `peer-window.ts` checks
 * the connections between nodes. Other memory usage is not checked.
 */
import { readStatus } from '../../src/client/admin/base/node-statuses.ts'
import type { NodeStatus } from '../../src/net/status/node-status.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { ClientHost } from './client-host.ts'
import type { Cluster } from './cluster.ts'
import { addressOf, type Machine } from './machine.ts'
import type { MemoryBounds } from './node-options.ts'

const POLL_MS = 200
/** Maximum ratio of a frame's size in memory to its size on disk. Even an empty frame needs a buffer. */
const FRAME_MEMORY_FACTOR = 4

interface Gauge {
  readonly description: string
  readonly bound: keyof MemoryBounds
  readonly read: (status: NodeStatus) => number
}

const gauges: readonly Gauge[] = [
  {
    description: 'acknowledged but uncommitted bytes',
    bound: 'maxUnreplicatedBytes',
    read: (status) => status.unreplicatedBytes,
  },
  {
    description: 'in-flight bytes',
    bound: 'maxInFlightBytes',
    read: (status) => status.inFlightBytes,
  },
  { description: 'waiting sends', bound: 'maxWaitingSends', read: (status) => status.sendThreadPoolQueueSize },
  { description: 'held pulls', bound: 'maxHeldPulls', read: (status) => status.pullRequestsParked },
  {
    description: 'tail cache bytes excluding unflushed entries',
    bound: 'tailCacheBytes',
    read: (status) => {
      // During truncation the flushed offset can exceed the end offset.
      const unflushed = Math.max(0, status.endOffset - status.flushedOffset)
      return status.tailCacheBytes - unflushed * FRAME_MEMORY_FACTOR
    },
  },
]

/** Polls the memory usage of random nodes until the client host is closed. */
export async function pollMemoryUsage(cluster: Cluster, host: ClientHost): Promise<void> {
  for (;;) {
    const machine = cluster.machines[host.random.integer(0, cluster.machines.length - 1)]
    if (machine !== undefined) await checkMemoryUsage(cluster, host, machine)
    await host.sleep(POLL_MS)
  }
}

/** Checks the memory usage of one node. Skips the check if the node does not respond. */
export async function checkMemoryUsage(cluster: Cluster, host: ClientHost, machine: Machine): Promise<void> {
  const status = await readStatus(host.admin, addressOf(machine)).catch(() => undefined)
  if (status !== undefined) cluster.guard(() => expectWithinLimits(machine.id, status, cluster.memory))
}

function expectWithinLimits(id: string, status: NodeStatus, bounds: MemoryBounds): void {
  for (const { description, bound, read } of gauges) {
    const count = read(status)
    if (count > bounds[bound]) {
      throw new Violation('memory', `${id} has ${count} ${description}, which exceeds ${bound}`)
    }
  }
}
