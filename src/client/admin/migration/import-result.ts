import { errorMessage } from '../../../lib/errors.ts'

type ImportKind = 'topic' | 'group' | 'offset' | 'user' | 'acl'

/** The result of importing one topic, group, offset, user or ACL. */
export interface ImportResult {
  /** The kind of item. */
  readonly kind: ImportKind
  /** The topic, group or user name; for an offset, `group topic/queueId`. */
  readonly name: string
  /** `skipped`: intentionally not imported. `failed`: the broker rejected the request or did not respond. */
  readonly result: 'created' | 'changed' | 'unchanged' | 'skipped' | 'failed'
  /** The imported values, or the reason for skipping or failing. */
  readonly detail: string
}

/** The name and contents of a metadata file. */
export interface ImportFile {
  /** The file name, used in error messages. */
  readonly name: string
  /** The JSON contents. */
  readonly text: Buffer
}

/** Reports a failure in the item's result, so that the import continues. */
export async function attempt(row: ImportResult, work: () => Promise<unknown>): Promise<ImportResult> {
  try {
    await work()
    return row
  } catch (error) {
    return { ...row, result: 'failed', detail: errorMessage(error) }
  }
}
