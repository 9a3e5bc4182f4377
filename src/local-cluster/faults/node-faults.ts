/** How a parent process controls the faults of a node process through `fault-agent.ts`. */
import { type Clock, sleep } from '../../lib/clock.ts'
import type { NodeStatus } from '../../net/status/node-status.ts'
import type { ProcessOptions } from '../../process/node-environment.ts'
import type { DiskFault } from './faulty-disk.ts'
import type { NetworkFaults } from './faulty-network.ts'

/** Strikes once, when it is set. The node replaces the threads by itself. */
export interface ThreadFault {
  readonly action: 'crash' | 'hang'
  /** How many threads, beginning with the one that has the most connections. */
  readonly count: number
}

export type ClientFault = 'lose-send-response' | 'lose-ack'

/** The rows of a node's status that count what each fault has dropped since the process started. */
export const DROPPED_ROWS = {
  'lose-send-response': 'lostSendResponses',
  'lose-ack': 'lostAcks',
} as const satisfies Record<ClientFault, keyof NodeStatus>

export const isClientFault = (fault: string): fault is ClientFault => Object.hasOwn(DROPPED_ROWS, fault)

export interface NodeFaults {
  readonly network?: NetworkFaults
  readonly disk?: readonly DiskFault[]
  readonly clients?: ClientFault
  readonly threads?: ThreadFault
  /** Unsynced writes stay in the process for the rest of its life, and the next process has another boot ID. */
  readonly holdsUnsynced?: boolean
  /** The process sends the responses that it has recorded, and then stands still until it is killed. */
  readonly isFrozen?: boolean
}

/** Both sets of faults at once. Where they disagree, `added` decides. */
export const combineFaults = (base: NodeFaults, added: NodeFaults): NodeFaults => ({
  ...base,
  ...added,
  network: { ...base.network, ...added.network },
  disk: [...(base.disk ?? []), ...(added.disk ?? [])],
})

/** In a node's directory. See `AgentSettings.bootFile`. */
export const BOOT_FILE = 'simulated-boot'

interface Simulation {
  /** What lasts until the fault is healed. Undefined if the process is killed instead. */
  readonly faults?: NodeFaults
  /** What precedes the kill, in order. */
  readonly steps?: readonly { readonly faults: NodeFaults; readonly forMs: number }[]
  /** For the operator. */
  readonly text: string
}

/** Below the shortest election timeout, so that the followers have not given up on their leader when it dies. */
export const LAG_MS = 200

/** How long a fault waits for its `Exposure`. With the default bounds, no mode acknowledges anything after that. */
const MAX_EXPOSURE_MS = 2_000

/**
 * Called when a fault that ends in a kill has begun to hold data back. Resolves when the load has messages at risk,
 * which can take longer than any fixed time on a busy machine.
 */
export type Exposure = () => Promise<unknown>

export type SimulatedFault = 'isolate' | 'stall' | 'kill-lagging' | 'power-loss' | ClientFault

/** The faults that need the agent, and a disk that is not `plain`. */
export const SIMULATIONS: Readonly<Record<SimulatedFault, Simulation>> = {
  isolate: { faults: { network: { isIsolated: true } }, text: 'its peer connections are cut; then restored' },
  stall: {
    faults: { disk: (['write', 'sync', 'name'] as const).map((on) => ({ on, hangs: true })) },
    text: 'its writes and fsyncs hang; then they complete',
  },
  'kill-lagging': {
    steps: [{ faults: { network: { holdsPeerWrites: true } }, forMs: LAG_MS }],
    text: `nothing reaches its peers for at least ${LAG_MS} ms; then SIGKILL and a restart`,
  },
  'power-loss': {
    steps: [
      // Longer than the default of maxUnflushedMs, so that a node that flushes too rarely loses too much.
      { faults: { holdsUnsynced: true }, forMs: 800 },
      // Otherwise one of the nodes has often just flushed, and async flush would look as safe as sync flush.
      { faults: { disk: [{ on: 'sync', hangs: true }] }, forMs: LAG_MS },
    ],
    text: `SIGKILL at least ${LAG_MS} ms into an fsync, which loses unsynced writes; then a restart`,
  },
  'lose-send-response': {
    faults: { clients: 'lose-send-response' },
    text: 'it stores each message, but the first response is lost; then it responds again',
  },
  'lose-ack': {
    faults: { clients: 'lose-ack' },
    text: 'acknowledgements of consumers are lost, so it delivers their messages again; then they arrive',
  },
}

/** Applies a fault with `set`. If it has `steps`, the caller must then end the process. */
export async function simulate(
  fault: SimulatedFault,
  clock: Clock,
  set: (faults: NodeFaults) => Promise<unknown> | void,
  exposure?: Exposure,
): Promise<void> {
  const { faults, steps = [] } = SIMULATIONS[fault]
  if (faults !== undefined) await set(faults)
  for (const step of steps) {
    await set(step.faults)
    // The kill must follow even if the process with the load hangs or has ended.
    const exposed = step === steps.at(-1) ? exposure?.().catch(() => undefined) : undefined
    await Promise.all([sleep(clock, step.forMs), exposed && Promise.race([exposed, sleep(clock, MAX_EXPOSURE_MS)])])
  }
}

export const isSimulated = (fault: string): fault is SimulatedFault => Object.hasOwn(SIMULATIONS, fault)

/**
 * - `plain`: the real disk, which ignores disk faults
 * - `faulty`: the real disk with injectable faults
 * - `write-back`: like `faulty`, but unsynced writes stay in the process, so a kill acts as a power loss
 * - `external`: like `faulty`, on a file system whose power the parent cuts between two processes
 */
export type NodeDisk = 'plain' | 'faulty' | 'write-back' | 'external'

export interface AgentSettings {
  readonly disk: NodeDisk
  /** In effect from the start of the process. */
  readonly faults: NodeFaults
  /** Where the agent records a simulated power loss. It must last as long as the node's data. */
  readonly bootFile: string
  /**
   * For a node without a parent: on `CONTROL_SIGNAL`, the agent applies the `SimulatedFault` that this file names, or
   * none.
   */
  readonly controlFile?: string
  /** The directory in which the agent records the traffic of the node's clients. */
  readonly recording?: string | undefined
}

export const CONTROL_SIGNAL = 'USR2'

/** The environment variable that holds `AgentSettings` as JSON. */
export const AGENT_SETTINGS = 'FAULT_AGENT_SETTINGS'

/** The IPC message that replaces all faults. The agent echoes it once they are in effect. */
export interface FaultsMessage {
  readonly type: 'faults'
  readonly faults: NodeFaults
}

export function isFaultsMessage(message: unknown): message is FaultsMessage {
  return typeof message === 'object' && message !== null && 'type' in message && message.type === 'faults'
}

/** Adds the agent of the compiled package at `distUrl` to the options of a node process. */
export function withFaultAgent(
  { env, execArgv }: ProcessOptions,
  distUrl: URL,
  settings: AgentSettings,
): ProcessOptions {
  return {
    env: { ...env, [AGENT_SETTINGS]: JSON.stringify(settings) },
    execArgv: [...execArgv, '--import', new URL('local-cluster/faults/fault-agent.js', distUrl).href],
  }
}
