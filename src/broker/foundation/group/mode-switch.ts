/**
 * Applies the group's durability mode to this node. The leader sets Raft's flush policy, and every
 * node warns once if its configuration file disagrees with the log.
 *
 * When a mode change in entry m takes effect:
 * - To sync flush: when m is *proposed* (`Proposals`). m commits only once everything up to it is durable on a quorum,
 *   so no later acknowledgement depends on unflushed data.
 * - To async flush: when m is *applied*. Everything up to m is durable on a quorum.
 * - To sync replication: when m is *proposed*. No later entry is acknowledged before its commit (`EarlyAcks`).
 * - To async replication: when m is *applied*, for all later acknowledgements.
 *
 * Entries about early acknowledgements always commit with sync flush (`flush-changes.ts`). A new leader requires sync
 * flush until it has applied an entry of its own term, and therefore all earlier mode changes.
 */
import { allows } from '../../../domain/feature-levels.ts'
import type { Base } from '../base/base.ts'
import type { Mode } from '../config/mode.ts'
import { modeCommands } from '../metadata/group-mode.ts'

export interface ModeSwitchDeps extends Base {
  /** The initial mode, proposed if this node leads a group that has none yet. */
  readonly initialMode: Mode
  /** The mode in this node's configuration file. Keys that the file omits are not compared. */
  readonly file: Partial<Mode>
  /** Whether to use sync flush while one more member failure would lose the quorum. */
  readonly flushWhenPeerDown: boolean
}

const INIT_RETRY_MS = 1000

export class ModeSwitch {
  readonly #deps: ModeSwitchDeps
  /** The mismatches with the configuration file that have already been logged. */
  #logged: readonly string[] = []
  #isInitializing = false

  constructor(deps: ModeSwitchDeps) {
    this.#deps = deps
  }

  /** Called when the mode or leadership changes, or when a temporary sync flush requirement ends. */
  settle(): void {
    const { mode: table, leadership, replica, featureLevel, flushWhenPeerDown } = this.#deps
    const mode = table.current
    if (mode === undefined) return this.#initialize()
    if (leadership.isReady) {
      const policy = mode.flush === 'sync' ? 'durable' : flushWhenPeerDown ? 'writtenWhileHealthy' : 'written'
      // A new group may get its level after its mode, and must not begin with commits that a power loss can undo.
      const isDurable = !featureLevel.isInitialized || allows(featureLevel.current, 'durableCommits')
      replica.setFlushPolicy(policy, isDurable ? 'durable' : 'held')
    }
    this.#warn(table.temporary?.returnsTo ?? mode)
  }

  /** Changes the group's mode and resolves when it is in effect. Rejects like `Proposals.command`. */
  async change(to: Partial<Mode>): Promise<void> {
    await this.#deps.proposals.command(modeCommands.set(to))
  }

  /** The leader initializes the group's mode from its configuration. Until then the group uses the strictest mode. */
  #initialize(): void {
    const { leadership, proposals, initialMode, clock } = this.#deps
    if (!leadership.isReady || this.#isInitializing) return
    this.#isInitializing = true
    const retry = (): void => {
      this.#isInitializing = false
      this.settle()
    }
    // The proposal can fail, for example while a loss report is in flight, so it is retried.
    proposals.command(modeCommands.initialize(initialMode)).then(retry, () => clock.after(INIT_RETRY_MS, retry))
  }

  #warn(mode: Mode): void {
    const { file, log } = this.#deps
    const differs = (['flush', 'replication'] as const).filter(
      (key) => file[key] !== undefined && file[key] !== mode[key],
    )
    const mismatches = differs.map(
      (key) => `${key} is ${mode[key]}, but ${String(file[key])} in this node's configuration file`,
    )
    const hasNewMismatch = mismatches.some((text) => !this.#logged.includes(text))
    this.#logged = mismatches
    if (hasNewMismatch) {
      log.warn({ mode, file }, `using the group's durability mode from the log: ${mismatches.join('; ')}`)
    }
  }
}
