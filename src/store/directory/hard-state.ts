/**
 * Raft's hard state in a slot file (`slot-file.ts`). Both copies are durable before `save` resolves, so no single fault
 * restores an older vote. If both are corrupt, the node refuses to start.
 */
import { storeErrors } from '../common/errors.ts'
import type { DataDirectory } from './data-directory.ts'
import { withoutRetry, type WriteRetry } from '../fs/resource-retry.ts'
import { SlotFile } from '../fs/slot-file.ts'

/** Values that survive a JSON round trip. */
export type HardStateFields = Readonly<Record<string, string | number | boolean | null>>

export class HardStateFile {
  readonly #slots: SlotFile
  readonly #retry: WriteRetry
  #value: HardStateFields
  #saving: Promise<void> = Promise.resolve()

  private constructor(slots: SlotFile, value: HardStateFields, retry: WriteRetry) {
    this.#slots = slots
    this.#retry = retry
    this.#value = value
  }

  /**
   * Opens the file, or creates it with `initial` in a new directory. Throws `STORE_FILE_MISSING` if an initialized
   * directory lacks it, and `STORE_SLOTS_CORRUPT` if both copies are corrupt.
   */
  static async open(directory: DataDirectory, initial: HardStateFields, retry = withoutRetry): Promise<HardStateFile> {
    const path = `${directory.path}/hard-state`
    const slots = await SlotFile.open(directory.fileSystem, path, directory.manifest.floorOf('hard-state'))
    try {
      if (slots.value !== undefined && !directory.isNew) {
        return new HardStateFile(slots, decode(slots.value, path), retry)
      }
      if (!directory.isNew) {
        throw storeErrors.create(
          'STORE_FILE_MISSING',
          `${path} is missing or empty, so the node's term and vote are unknown`,
        )
      }
      const file = new HardStateFile(slots, initial, retry)
      await file.save(initial)
      return file
    } catch (error) {
      await slots.close()
      throw error
    }
  }

  get value(): HardStateFields {
    return this.#value
  }

  /** Resolves when both copies are durable. Calls run in order. A rejection stops the node. */
  save(value: HardStateFields): Promise<void> {
    const bytes = Buffer.from(JSON.stringify(value))
    const done = this.#saving.then(async () => {
      await this.#retry(() => this.#slots.save(bytes))
      this.#value = value
    })
    // A failure is sticky: all later calls reject with it.
    this.#saving = done
    return done
  }

  async close(): Promise<void> {
    await this.#saving.catch(() => undefined)
    await this.#slots.close()
  }
}

function decode(value: Buffer, path: string): HardStateFields {
  const fields: unknown = JSON.parse(value.toString())
  if (typeof fields === 'object' && fields !== null && !Array.isArray(fields)) {
    const entries = Object.entries(fields)
    const isPlain = entries.every(
      ([, field]) => field === null || ['string', 'number', 'boolean'].includes(typeof field),
    )
    // Every field was validated above.
    if (isPlain) return Object.fromEntries(entries) as HardStateFields
  }
  throw storeErrors.create('STORE_NEWER_FORMAT', `${path} has an unsupported format`)
}
