import { present } from '../../src/lib/assert.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { type Clients, grpcClients, ownClients, remotingClients } from './clients.ts'
import { FOLLOWER, LEADER } from './group.ts'

export interface Workload {
  readonly clients: Clients
  readonly hasGrpc: boolean
  /** The node in the counted process, or `clients`. Everything else runs in the driver. */
  readonly counted: number | 'clients'
  /** The node to which the clients connect. */
  readonly gateway: number
  /** The messages that are sent together, once per `periodMs`. */
  readonly batch: number
  readonly periodMs: number
  /** Among which the producer divides a batch. The consumer uses the first. */
  readonly connections: number
  /** With TLS and ACLs. */
  readonly isSecured: boolean
  /** Of the counted node. */
  readonly ioThreads: number
  /** Both last whole seconds, and the warm-up outlasts any delay, so that as many messages arrive as are sent. */
  readonly warmBatches: number
  readonly countedBatches: number
}

/** As in the workload matrix. */
const CONNECTIONS = 8
/** More messages would only take longer to count. */
const COUNTED_MESSAGES = 4_096

const plain: Workload = {
  clients: remotingClients({ consumer: 'pull' }),
  hasGrpc: false,
  counted: LEADER,
  gateway: LEADER,
  batch: 32,
  periodMs: 20,
  connections: 1,
  isSecured: false,
  ioThreads: 0,
  warmBatches: 150,
  countedBatches: 50,
}
const grpc: Workload = {
  ...plain,
  clients: grpcClients,
  hasGrpc: true,
  periodMs: 40,
  warmBatches: 75,
  countedBatches: 25,
}
const timer = (): string => `TIMER_DELIVER_MS\u0001${systemClock.nowMs() + 2_000}\u0002`

export const WORKLOADS: Readonly<Record<string, Workload>> = {
  plain,
  retries: { ...plain, clients: remotingClients({ consumer: 'retry' }) },
  'delay-level': { ...plain, clients: remotingClients({ consumer: 'pull', properties: () => 'DELAY\u00011\u0002' }) },
  timers: { ...plain, clients: remotingClients({ consumer: 'pull', properties: timer }), warmBatches: 250 },
  pop: { ...plain, clients: remotingClients({ consumer: 'pop' }) },
  'grpc-push': grpc,
  // One send at a time, without a consumer.
  round: {
    ...plain,
    clients: remotingClients({ consumer: 'none' }),
    batch: 1,
    periodMs: 2,
    warmBatches: 500,
    countedBatches: 500,
  },
  'relay-leader': { ...grpc, gateway: FOLLOWER },
  // This includes what the node does as a follower.
  'relay-gateway': { ...grpc, gateway: FOLLOWER, counted: FOLLOWER },
  'io-threads': { ...plain, batch: 64, connections: CONNECTIONS, isSecured: true, ioThreads: 2 },
  'own-client': { ...plain, clients: ownClients, counted: 'clients', batch: 256 },
}

/** A workload, and the changes that the command line makes to it. */
export interface Variant {
  readonly name: string
  readonly senders?: number | undefined
  readonly ioThreads?: number | undefined
  readonly secured?: boolean | undefined
  readonly follower?: boolean | undefined
}

export function workloadOf({ name, senders, ioThreads, secured, follower }: Variant): Workload {
  const named = present(WORKLOADS[name], `the workload ${name} exists`)
  const countedBatches = Math.min(named.countedBatches, Math.ceil(COUNTED_MESSAGES / (senders ?? 1)))
  return {
    ...named,
    ...(senders !== undefined && { batch: senders, connections: CONNECTIONS, countedBatches }),
    ...(follower === true && { counted: FOLLOWER }),
    ioThreads: ioThreads ?? named.ioThreads,
    isSecured: secured ?? named.isSecured,
  }
}
