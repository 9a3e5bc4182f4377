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
const BESIDE_BYTES = 65_536
const ASK_MS = 200
/** Maximum ratio of a frame's size in memory to its size on disk. Even an empty frame needs a buffer. */
const FRAME_GROWS = 4

type Rows = ReadonlyMap<string, string>

interface Held {
  readonly what: string
  readonly bound: keyof MemoryBounds
  readonly of: (rows: Rows) => number
}

const numberOf = (rows: Rows, key: string): number => Number(rows.get(key) ?? 0)

const held: readonly Held[] = [
  {
    what: 'acknowledged but uncommitted bytes',
    bound: 'maxUnreplicatedBytes',
    of: (rows) => numberOf(rows, 'raftmq.unreplicatedBytes'),
  },
  {
    what: 'in-flight bytes',
    bound: 'maxInFlightBytes',
    of: (rows) => numberOf(rows, 'raftmq.inFlightBytes'),
  },
  { what: 'waiting sends', bound: 'maxWaitingSends', of: (rows) => numberOf(rows, 'sendThreadPoolQueueSize') },
  { what: 'held pulls', bound: 'maxHeldPulls', of: (rows) => numberOf(rows, 'pullRequestsParked') },
  {
    what: 'tail cache bytes excluding unflushed entries',
    bound: 'tailCacheBytes',
    of: (rows) => {
      // During truncation the flushed offset can exceed the end offset.
      const unflushed = Math.max(0, numberOf(rows, 'raftmq.endOffset') - numberOf(rows, 'raftmq.flushedOffset'))
      return numberOf(rows, 'raftmq.tailCacheBytes') - unflushed * FRAME_GROWS
    },
  },
]

/** Checks the number of `bytes` written to a connection but not yet read by its peer. */
export function expectWindow({ from, to, localPort, remotePort }: Link, bytes: number): void {
  const isPeer = localPort === PEER_PORT || remotePort === PEER_PORT
  const { raftMaxInflightBytes, forwardMaxInFlightBytes } = memoryBounds
  if (!isPeer || bytes <= raftMaxInflightBytes + forwardMaxInFlightBytes + BESIDE_BYTES) return
  throw new Violation(
    'memory',
    `${bytes} bytes in flight from ${from} to ${to} exceed the replication and forwarding limits`,
  )
}

/** Polls the memory usage of random nodes until the client host is closed. */
export async function watchNodes(cluster: Cluster, host: ClientHost): Promise<void> {
  for (;;) {
    const machine = cluster.machines[host.random.integer(0, cluster.machines.length - 1)]
    if (machine !== undefined) await askWhatIsHeld(cluster, host, machine)
    await host.pause(ASK_MS)
  }
}

/** Checks the memory usage of one node. Skips the check if the node does not respond. */
export async function askWhatIsHeld(cluster: Cluster, host: ClientHost, machine: Machine): Promise<void> {
  const rows = await host.admin.runtimeInfo(addressOf(machine)).catch(() => undefined)
  if (rows !== undefined) cluster.guard(() => expectHeld(machine.id, rows, cluster.memory))
}

function expectHeld(id: string, rows: Rows, bounds: MemoryBounds): void {
  for (const { what, bound, of } of held) {
    const count = of(rows)
    if (count > bounds[bound]) throw new Violation('memory', `${id} has ${count} ${what}, which exceeds ${bound}`)
  }
}
