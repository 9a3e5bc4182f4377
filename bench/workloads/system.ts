/** The interface of a system in the workload matrix. */
import type { AdminConnection } from '../../src/client/index.ts'
import type { Endpoint } from '../peers/contender.ts'
import type { ClientName } from './rows.ts'

/** What a row runs on. */
export interface System {
  /** Has the permissions of a super user. */
  readonly admin: AdminConnection
  /** The names of the broker groups. */
  readonly brokers: readonly string[]
  /** Their nodes. */
  readonly pids: readonly number[]
  /** JVMs need a longer warm-up. */
  readonly isJvm?: boolean
  /** Every server process. */
  allPids(): readonly number[]
  leaderPids(): Promise<readonly number[]>
  /** Starts a proxy if the client needs one. For gRPC, each comma-separated address gets its own clients. */
  endpoint(client: ClientName): Promise<Endpoint>
}

export interface RunningSystem extends System {
  /** Stops every process with SIGSTOP. */
  suspend(): void
  /** Resolves when the system serves again, under the leader that has warmed up. */
  resume(): Promise<void>
  output(): string
  close(): Promise<void>
}
