/**
 * Records whether this node has acknowledged unsynced bytes, and under which boot id. Such bytes survive a process
 * crash in the page cache, but not a power loss.
 *
 * The boot id also shows whether the machine restarted. If it did not, missing or torn bytes indicate disk corruption.
 *
 * Slot file `trust` with the JSON value {"bootId":"…"|null,"unsynced":true|false}. `true` is durable before the first
 * such acknowledgement; `false` is written once everything is durable again.
 */
import type { FileSystem } from '../fs/file-system.ts'
import { withoutRetry, type WriteRetry } from '../fs/resource-retry.ts'
import { openSlots, type SequenceFloor, type SlotFile } from '../fs/slot-file.ts'

interface Trust {
  readonly bootId: string | null
  readonly unsynced: boolean
}

/** How the previous process stopped. */
export type LastStop = 'clean' | 'unclean'

export class TrustFile {
  readonly #slots: SlotFile
  readonly #retry: WriteRetry
  readonly #bootId: string | null
  readonly #initial: Trust
  #current: Trust
  #saving: Promise<void> = Promise.resolve()

  private constructor(slots: SlotFile, bootId: string | null, found: Trust, retry: WriteRetry) {
    this.#slots = slots
    this.#retry = retry
    this.#bootId = bootId
    this.#initial = found
    this.#current = found
  }

  /** `bootId` is the current boot id, or null if the system has none; then only a clean shutdown is trusted. */
  static async open(
    fileSystem: FileSystem,
    path: string,
    bootId: string | null,
    retry = withoutRetry,
    floor?: SequenceFloor,
  ): Promise<TrustFile> {
    const { slots, value } = await openSlots(fileSystem, path, decode, floor)
    // A lost file may have recorded unsynced bytes.
    return new TrustFile(slots, bootId, value ?? { bootId: null, unsynced: true }, retry)
  }

  /** Whether the log may lack entries that this node acknowledged. */
  isLogUntrusted(lastStop: LastStop): boolean {
    const { bootId, unsynced } = this.#initial
    if (!unsynced || lastStop === 'clean') return false
    return bootId === null || bootId !== this.#bootId
  }

  /** Whether the previous process ran in the current boot. */
  get isSameBoot(): boolean {
    return this.#bootId !== null && this.#initial.bootId === this.#bootId
  }

  /** Whether both the previous process and this one could identify their boot. */
  get isBootKnown(): boolean {
    return this.#bootId !== null && this.#initial.bootId !== null
  }

  /** Resolves when unsynced bytes may be acknowledged. A rejection stops the node. */
  beginUnsynced(): Promise<void> {
    return this.#set(true)
  }

  /** Records that all past and future acknowledgements cover durable data. */
  endUnsynced(): Promise<void> {
    return this.#set(false)
  }

  async close(): Promise<void> {
    await this.#saving.catch(() => undefined)
    await this.#slots.close()
  }

  #set(unsynced: boolean): Promise<void> {
    const done = this.#saving.then(async () => {
      const next = { bootId: this.#bootId, unsynced }
      if (unsynced === this.#current.unsynced && next.bootId === this.#current.bootId) return
      await this.#retry(() => this.#slots.save(Buffer.from(JSON.stringify(next))))
      this.#current = next
    })
    // A failure is sticky: all later calls reject with it.
    this.#saving = done
    return done
  }
}

function decode(value: Buffer): Trust | undefined {
  const fields: unknown = JSON.parse(value.toString())
  if (typeof fields !== 'object' || fields === null || !('bootId' in fields) || !('unsynced' in fields)) {
    return undefined
  }
  const { bootId, unsynced } = fields
  if ((typeof bootId !== 'string' && bootId !== null) || typeof unsynced !== 'boolean') return undefined
  return { bootId, unsynced }
}
