/** A system under comparison: its server processes and its load generator. */
import type { Children } from '../children.ts'
import type { NamedProcess } from '../load/cpu-per-message.ts'
import type { LoadCommand } from '../load/load-process.ts'

export interface Running {
  /** The address that the load generator connects to. */
  readonly address: string
  /** The broker processes with their current roles. */
  nodes(): Promise<readonly NamedProcess[]>
  /** Recent server output, for error messages. */
  output(): string
  close(): Promise<void>
}

/** The resources of one run. */
export interface RunContext {
  readonly dir: string
  readonly children: Children
}

export interface Contender {
  /** Resolves when the system is ready. On failure, stops everything and rejects with the servers' output. */
  start(run: RunContext): Promise<Running>
  /** Downloads and compiles the load generator. Rejects if it is unavailable. */
  load(): Promise<LoadCommand>
}
