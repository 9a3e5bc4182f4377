/**
 * Checks the externally visible memory usage of nodes:
 * - unread bytes on a peer connection stay within `raftMaxInflightBytes` plus `forwardMaxInFlightBytes`, even if the
 *   link is partitioned or the reader is stalled;
 * - the usage in GET_BROKER_RUNTIME_INFO stays within the configured limits.
 *
 * Other memory usage is not checked.
 */
import { Violation } from '../../testkit/checkers/violation.ts'
import type { ClientHost } from './client-host.ts'
import type { Cluster } from './cluster.ts'
import { addressOf, PEER_PORT, type Machine } from './machine.ts'
import { memoryBounds, type MemoryBounds } from './node-options.ts'
import type { Link } from './simulated-socket.ts'

/** Allowance for the append that filled the window, heartbeats during a partition, peer requests and a snapshot. */
const OVERHEAD_BYTES = 65_536
const POLL_MS = 200
/** Maximum ratio of a frame's size in memory to its size on disk. Even an empty frame needs a buffer. */
const FRAME_MEMORY_FACTOR = 4

type Rows = ReadonlyMap<string, string>

interface Gauge {
  readonly description: string
  readonly bound: keyof MemoryBounds
  readonly read: (rows: Rows) => number
}

const numberOf = (rows: Rows, key: string): number => Number(rows.get(key) ?? 0)

const gauges: readonly Gauge[] = [
  {
    description: 'acknowledged but uncommitted bytes',
    bound: 'maxUnreplicatedBytes',
    read: (rows) => numberOf(rows, 'raftmq.unreplicatedBytes'),
  },
  {
    description: 'in-flight bytes',
    bound: 'maxInFlightBytes',
    read: (rows) => numberOf(rows, 'raftmq.inFlightBytes'),
  },
  { description: 'waiting sends', bound: 'maxWaitingSends', read: (rows) => numberOf(rows, 'sendThreadPoolQueueSize') },
  { description: 'held pulls', bound: 'maxHeldPulls', read: (rows) => numberOf(rows, 'pullRequestsParked') },
  {
    description: 'tail cache bytes excluding unflushed entries',
    bound: 'tailCacheBytes',
    read: (rows) => {
      // During truncation the flushed offset can exceed the end offset.
      const unflushed = Math.max(0, numberOf(rows, 'raftmq.endOffset') - numberOf(rows, 'raftmq.flushedOffset'))
      return numberOf(rows, 'raftmq.tailCacheBytes') - unflushed * FRAME_MEMORY_FACTOR
    },
  },
]

/** Checks the number of `bytes` written to a connection but not yet read by its peer. */
export function expectWindow({ from, to, localPort, remotePort }: Link, bytes: number): void {
  const isPeer = localPort === PEER_PORT || remotePort === PEER_PORT
  const { raftMaxInflightBytes, forwardMaxInFlightBytes } = memoryBounds
  if (!isPeer || bytes <= raftMaxInflightBytes + forwardMaxInFlightBytes + OVERHEAD_BYTES) return
  throw new Violation(
    'memory',
    `${bytes} bytes in flight from ${from} to ${to} exceed the replication and forwarding limits`,
  )
}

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
  const rows = await host.admin.runtimeInfo(addressOf(machine)).catch(() => undefined)
  if (rows !== undefined) cluster.guard(() => expectWithinLimits(machine.id, rows, cluster.memory))
}

function expectWithinLimits(id: string, rows: Rows, bounds: MemoryBounds): void {
  for (const { description, bound, read } of gauges) {
    const count = read(rows)
    if (count > bounds[bound]) {
      throw new Violation('memory', `${id} has ${count} ${description}, which exceeds ${bound}`)
    }
  }
}
