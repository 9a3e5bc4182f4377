/**
 * Raft's hard state in a slot file (`slot-file.ts`). Both copies are durable before `save` resolves, so no single fault
 * restores an older vote. If both are corrupt, the node refuses to start.
 */
import { either, type Guarded, isBoolean, isNumber, isString, literal, recordOf } from '../../lib/guards.ts'
import { storeErrors } from '../common/errors.ts'
import type { DataDirectory } from './data-directory.ts'
import { withoutRetry } from '../fs/resource-retry.ts'
import { openSlots } from '../fs/slot-file.ts'
import { ValueFile } from '../fs/value-file.ts'

/** Values that survive a JSON round trip. */
const isFields = recordOf(either(either(isString, isNumber), either(isBoolean, literal(null))))
export type HardStateFields = Guarded<typeof isFields>

export class HardStateFile extends ValueFile<HardStateFields> {
  /**
   * Opens the file, or creates it with `initial` in a new directory. Throws like `openSlots`, and `STORE_FILE_MISSING`
   * if an initialized directory lacks it.
   */
  static async open(directory: DataDirectory, initial: HardStateFields, retry = withoutRetry): Promise<HardStateFile> {
    const { fileSystem, manifest, isNew } = directory
    const path = `${directory.path}/hard-state`
    const { slots, value } = await openSlots(fileSystem, path, isFields, manifest.floorOf('hard-state'))
    const file = new HardStateFile(slots, value ?? initial, retry)
    try {
      if (isNew) await file.save(initial)
      if (isNew || value !== undefined) return file
      const problem = `${path} is missing or empty, so the node's term and vote are unknown`
      throw storeErrors.create('STORE_FILE_MISSING', problem)
    } catch (error) {
      await file.close()
      throw error
    }
  }
}
