/**
 * Verifies what can be seen from outside of the memory that nodes take: what is on its way from one to another and not read
 * there, whether the link is cut or its reader stands still, stays within the window of a leader (`raftMaxInflightBytes`)
 * and what may be forwarded (`forwardMaxInFlightBytes`); what a node says that it holds (28), within the bounds of its file.
 *
 * Not verified: that nodes hold nothing else.
 */
import { Violation } from '../../testkit/checkers/violation.ts'
import type { ClientHost } from './client-host.ts'
import type { Cluster } from './cluster.ts'
import { addressOf, PEER_PORT, type Machine } from './machine.ts'
import { memoryBounds, type MemoryBounds } from './node-options.ts'
import type { Link } from './simulated-socket.ts'

/** Beside that: the append that closed the window, heartbeats while a link is cut, what nodes ask each other, a reset. */
const BESIDE_BYTES = 65_536
const ASK_MS = 200
/** A frame in memory beside the same on the disk, at most: an empty one has a buffer, too. */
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
    what: 'bytes acknowledged and not committed',
    bound: 'maxUnreplicatedBytes',
    of: (rows) => numberOf(rows, 'raftmq.unreplicatedBytes'),
  },
  {
    what: 'bytes taken and not decided',
    bound: 'maxInFlightBytes',
    of: (rows) => numberOf(rows, 'raftmq.inFlightBytes'),
  },
  { what: 'sends waiting', bound: 'maxWaitingSends', of: (rows) => numberOf(rows, 'sendThreadPoolQueueSize') },
  { what: 'pulls waiting', bound: 'maxHeldPulls', of: (rows) => numberOf(rows, 'pullRequestsParked') },
  {
    what: 'bytes of the log in memory beside those that are not written',
    bound: 'tailCacheBytes',
    of: (rows) => {
      // While the log is cut more is flushed than there is.
      const unflushed = Math.max(0, numberOf(rows, 'raftmq.endOffset') - numberOf(rows, 'raftmq.flushedOffset'))
      return numberOf(rows, 'raftmq.tailCacheBytes') - unflushed * FRAME_GROWS
    },
  },
]

/** `bytes` were written to one end of a connection and not read at the other. */
export function expectWindow({ from, to, localPort, remotePort }: Link, bytes: number): void {
  const isPeer = localPort === PEER_PORT || remotePort === PEER_PORT
  const { raftMaxInflightBytes, forwardMaxInFlightBytes } = memoryBounds
  if (!isPeer || bytes <= raftMaxInflightBytes + forwardMaxInFlightBytes + BESIDE_BYTES) return
  throw new Violation('memory', `${bytes} bytes are on their way from ${from} to ${to}`)
}

/** Asks nodes what they hold, one after the other, for as long as the host lives. */
export async function watchNodes(cluster: Cluster, host: ClientHost): Promise<void> {
  for (;;) {
    const machine = cluster.machines[host.random.integer(0, cluster.machines.length - 1)]
    if (machine !== undefined) await askWhatIsHeld(cluster, host, machine)
    await host.pause(ASK_MS)
  }
}

/** A node that does not answer is not asked again. */
export async function askWhatIsHeld(cluster: Cluster, host: ClientHost, machine: Machine): Promise<void> {
  const rows = await host.admin.runtimeInfo(addressOf(machine)).catch(() => undefined)
  if (rows !== undefined) cluster.guard(() => expectHeld(machine.id, rows, cluster.memory))
}

function expectHeld(id: string, rows: Rows, bounds: MemoryBounds): void {
  for (const { what, bound, of } of held) {
    const count = of(rows)
    if (count > bounds[bound]) throw new Violation('memory', `${id} holds ${count} ${what}, above ${bound}`)
  }
}
