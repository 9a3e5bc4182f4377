/**
 * Records whether this node has acknowledged unsynced bytes, and under which boot id. Such bytes survive a process
 * crash in the page cache, but not a power loss.
 *
 * The boot id also shows whether the machine restarted. If it did not, missing or torn bytes indicate disk corruption.
 *
 * Slot file `trust` with the JSON value {"bootId":"…"|null,"unsynced":true|false}. `true` is durable before the first
 * such acknowledgement; `false` is written once everything is durable again.
 */
import { isDeepStrictEqual } from 'node:util'
import { either, type Guarded, isBoolean, isString, literal, shape } from '../../lib/guards.ts'
import type { FileSystem } from '../fs/file-system.ts'
import { withoutRetry } from '../fs/resource-retry.ts'
import { openSlots, type SequenceFloor } from '../fs/slot-file.ts'
import { ValueFile } from '../fs/value-file.ts'

const isTrust = shape({ bootId: either(isString, literal(null)), unsynced: isBoolean })
type Trust = Guarded<typeof isTrust>

/** How the previous process stopped. */
export type LastStop = 'clean' | 'unclean'

export class TrustFile {
  readonly #file: ValueFile<Trust>
  readonly #bootId: string | null
  readonly #initial: Trust
  #latest: { readonly value: Trust; readonly saved: Promise<void> }

  private constructor(file: ValueFile<Trust>, bootId: string | null) {
    this.#file = file
    this.#bootId = bootId
    this.#initial = file.value
    this.#latest = { value: file.value, saved: Promise.resolve() }
  }

  /** `bootId` is the current boot id, or null if the system has none; then only a clean shutdown is trusted. */
  static async open(
    fileSystem: FileSystem,
    path: string,
    bootId: string | null,
    retry = withoutRetry,
    floor?: SequenceFloor,
  ): Promise<TrustFile> {
    const { slots, value } = await openSlots(fileSystem, path, isTrust, floor)
    // A lost file may have recorded unsynced bytes.
    return new TrustFile(new ValueFile(slots, value ?? { bootId: null, unsynced: true }, retry), bootId)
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

  close(): Promise<void> {
    return this.#file.close()
  }

  #set(unsynced: boolean): Promise<void> {
    const value = { bootId: this.#bootId, unsynced }
    if (!isDeepStrictEqual(value, this.#latest.value)) this.#latest = { value, saved: this.#file.save(value) }
    return this.#latest.saved
  }
}
