/** What a process that hosts a broker node gives to it, and has of it. */
import type { Clock } from '../lib/clock.ts'
import type { ClusterSecret } from '../lib/cluster-secret.ts'
import type { Log } from '../lib/log.ts'
import type { Random } from '../lib/prng.ts'
import type { Sockets } from '../net/sockets.ts'
import type { OpenDatabase } from '../store/metadata/database.ts'
import type { FileSystem } from '../store/fs/file-system.ts'
import type { PlainAcl } from '../broker/auth/plain-acl.ts'
import type { Address } from '../broker/config/options-values.ts'
import type { Mode } from '../broker/config/mode.ts'
import type { BrokerApi } from '../broker/api/broker-api.ts'

export interface BrokerParts {
  readonly log: Log
  readonly clock: Clock
  readonly random: Random
  /** Loaded from `clusterSecretFile` or the environment; undefined if there is none. */
  readonly clusterSecret?: ClusterSecret | undefined
  /** Loaded by `startBroker` with `aclEnable=true`. */
  readonly plainAcl?: { readonly current: PlainAcl } | undefined
  /** Of this process: shown to people, and part of message ids. */
  readonly pid: number
  /** Of the program that it is, for people; undefined: whoever hosts it does not say. */
  readonly version?: string | undefined
  /** Files and connections that this process may have open at once; undefined: as many as it likes. */
  readonly openFilesMax?: number | undefined
  /** The disk of its folder; this machine's where none is handed in. */
  readonly fileSystem?: FileSystem
  /** Likewise: where the snapshot of its tables is, and how it reaches others. */
  readonly openDatabase?: OpenDatabase
  /** Tells one run of the machine from the next; null: it cannot. */
  readonly bootId?: () => string | null
  readonly sockets?: Sockets
  /** The same to the nodes of its group, where that differs. */
  readonly peerSockets?: Sockets
  /** The same where figures are asked for. */
  readonly metricsSockets?: Sockets
  /** Writes settings that were changed while it runs into the file that its next start reads; throws what the disk says. */
  readonly saveSettings?: (changes: ReadonlyMap<string, string>) => void
  /** Called at every change, from a turn of its own. */
  readonly onStatus?: (status: BrokerStatus) => void
}

export interface BrokerStatus {
  readonly role: 'leader' | 'follower' | 'candidate'
  readonly term: number
  /** Id of the leader this node knows of, itself included. */
  readonly leader: string | null
  /**
   * A leader: an entry of its own term is applied and the name servers that answer have its route. Any other node: it
   * listens and knows its leader.
   */
  readonly isReady: boolean
  /** When the group acknowledges a send, by this node's log; null before the log says it (docs/concepts/durability.md). */
  readonly mode: Mode | null
  /** It takes no writes, and does not lead, until there is room. */
  readonly isDiskFull: boolean
}

export interface RunningBroker {
  /** Where it listens for clients (the port is the one bound, also where 0 was asked for). */
  readonly listens: Address
  readonly status: BrokerStatus
  /** Serves every operation, whether or not this node is the leader. The caller vouches for the principal. */
  readonly api: BrokerApi
  /** Resolves when the node has ended: without a value after `close`, with the reason when its disk or an invariant failed. */
  readonly ended: Promise<Error | undefined>
  /** A clean stop: leadership handed over, what is in flight finished, everything flushed. Repeated calls join the first. */
  close(): Promise<void>
  /** Stops as `kill -9` would, as far as a process can do that to a part of itself: sockets gone, nothing flushed. */
  kill(): void
}
