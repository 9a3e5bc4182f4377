/**
 * Marks the log as untrusted when it may be missing acknowledged entries. The mark stays in the hard state until the
 * node has caught up with a leader (docs/concepts/durability.md).
 */
import type { Log } from '../lib/log.ts'
import type { HardStateFile, LastStop, TailCorruption, TrustFile } from '../store/index.ts'

export interface LogTrustDeps {
  readonly trust: Pick<TrustFile, 'isLogUntrusted' | 'isSameBoot' | 'isBootKnown' | 'endUnsynced'>
  readonly hardState: Pick<HardStateFile, 'value' | 'save'>
  readonly log: Log
}

export class LogTrust {
  readonly #deps: LogTrustDeps

  constructor(deps: LogTrustDeps) {
    this.#deps = deps
  }

  /**
   * Called before truncating a damaged tail that a process crash cannot explain. Bytes left unwritten by a power loss
   * were never acknowledged. If the machine did not reboot, however, the damage is corruption and the entries may have
   * been acknowledged.
   */
  async onCorruptTail(corruption: TailCorruption, damage: string): Promise<void> {
    if (corruption === 'unwritten' && !this.#deps.trust.isSameBoot) return
    await this.#markUntrusted(damage, false)
  }

  /** Called once the log is open and durable. The trust file is cleared only after the hard state is saved. */
  async opened(lastStop: LastStop): Promise<void> {
    const { trust } = this.#deps
    if (trust.isLogUntrusted(lastStop)) {
      const boot = trust.isBootKnown ? 'the machine has restarted' : 'it is unknown whether the machine has restarted'
      await this.#markUntrusted(`this node did not stop cleanly in async flush mode, and ${boot}`, true)
    }
    await trust.endUnsynced()
  }

  async #markUntrusted(reason: string, isPowerLoss: boolean): Promise<void> {
    const { hardState, log } = this.#deps
    log.warn(
      {},
      `${reason}: acknowledged entries may be missing, so this node's vote cannot complete a quorum until it has caught up with a leader`,
    )
    const { keptDurable, ...before } = hardState.value
    // A power loss does not make up for damage that was found earlier.
    const isKept = isPowerLoss && (before['trusted'] !== false || keptDurable === true)
    await hardState.save({ ...before, trusted: false, ...(isKept && { keptDurable: true }) })
  }
}
