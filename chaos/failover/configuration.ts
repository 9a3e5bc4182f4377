/** What a layout tells `deployment.ts` about its servers. */
import type { Access } from './clients.ts'
import type { Disk } from './disk.ts'
import type { Host } from './hosts.ts'

export interface Machine {
  readonly id: string
  /** How the configuration refers to it: a DNS name, or its address. */
  readonly name: string
  readonly host: Host
  readonly disk: Disk
}

/** The configuration file and the environment of a server. */
export interface Setup {
  readonly properties: string
  readonly env: object
  /** The command to which `-c FILE` is added. Default: RaftMQ's. */
  readonly program?: readonly string[]
}

/** Reads the state of the broker group. */
export interface Observer {
  leads(host: Host): Promise<boolean>
  /** Grows with every election. It may reject, or be 0, while it is unknown. */
  term(): Promise<number>
  /** Whether every server is up, and every node could take over. */
  isHealthy(): Promise<boolean>
}

export interface Configuration {
  readonly namesrv: string
  readonly access?: Access
  /** One without a machine runs on the host of the clients. */
  readonly nameServers: readonly (Setup & { readonly machine?: Machine })[]
  readonly broker: (machine: Machine) => Setup
  readonly proxyEnv: object
  /** The environment of an operator's commands. */
  readonly adminEnv: object
  /** For servers without RaftMQ's health checks. */
  readonly observer?: Observer
}
