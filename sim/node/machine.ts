/** A simulated machine: a host with a persistent disk and at most one broker process. */
import type { RunningBroker } from '../../src/server/running-broker.ts'
import type { ProcessClock } from '../runtime/process-clock.ts'
import type { Disk } from './disk.ts'
import type { WriteLog } from './write-log.ts'

export interface NodeProcess {
  readonly pid: number
  readonly host: string
  readonly clock: ProcessClock
  broker: RunningBroker | undefined
  owners?: { discrepancies(): string[] }
}

export interface NodeAddress {
  readonly id: string
  readonly host: string
}

export interface Machine extends NodeAddress {
  readonly brokerName: string
  /** The option of that name. Empty if it is not set. */
  metadataBrokerName: string
  /** Options that differ from those of the other groups. */
  properties?: Readonly<Record<string, string>>
  /** The error of the wall clock, which a restart does not correct. */
  clockErrorMs?: number
  /** The peers listed in this node's configuration. */
  readonly group: readonly NodeAddress[]
  disk: Disk
  /** Write history across all disks that the machine has had. */
  readonly writes: WriteLog
  process: NodeProcess | undefined
  /** The node was removed from the group or will never join it. */
  isRemoved: boolean
  /** Set if the machine is unavailable while the group needs it (`missing-machine.ts`). */
  missing: 'temporary' | 'permanent' | undefined
  /** Number of reboots after a power loss. */
  boots: number
  /** Number of disk operations until an injected crash; undefined if no crash is scheduled. */
  crashAfterOps: number | undefined
}

export const BROKER = 'broker-a'
export const CLIENT_PORT = 10_911
export const PEER_PORT = 10_912
export const CLIENT_HOST = '10.0.2.1'

/** Every group numbers its nodes from `n0`. */
export const nameOf = ({ brokerName, id }: Machine): string => (brokerName === BROKER ? id : `${brokerName}/${id}`)

export const addressOf = (machine: Pick<Machine, 'host'>): string => `${machine.host}:${CLIENT_PORT}`

export const isDamaged = ({ disk }: Pick<Machine, 'disk'>): boolean => disk.isCorrupted || disk.isReplacement
