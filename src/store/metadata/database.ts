/**
 * What the snapshot of the tables, and the index of timers, need of a store of keys, as a port. `level-database.ts` is LevelDB; the simulator hands
 * in one in memory that loses what LevelDB may lose.
 *
 * What a crash may do: a batch that has not resolved is there or is gone, never half of it. One that has is there.
 */
import { errorMessage } from '../../lib/errors.ts'
import { storeErrors } from '../common/errors.ts'

export type DatabaseChange =
  | { readonly type: 'put'; readonly key: string; readonly value: Buffer }
  | { readonly type: 'del'; readonly key: string }

export interface Database {
  get(key: string): Promise<Buffer | undefined>
  /** From `from` on and below `below`, in key order, as they are when the first is read. */
  rows(from: string, below: string): AsyncIterable<readonly [key: string, value: Buffer]>
  /** All or nothing, and durable when it resolves. After a rejection it may be tried again. */
  write(changes: readonly DatabaseChange[]): Promise<void>
  /** Durable when it resolves; a crash before leaves some of the rows. */
  clear(): Promise<void>
  /** Reads every row; rejects with `LEVEL_CORRUPTION` on a checksum mismatch. A database in memory needs none. */
  verify?(): Promise<void>
  close(): Promise<void>
}

/** Opens the database in `folder`, creating it if necessary. Rejects with `LEVEL_CORRUPTION` if it is corrupt. */
export type OpenDatabase = (folder: string) => Promise<Database>

/** A checksum mismatch, under the code that LevelDB uses for the corruption it detects itself. */
export function corruption(message: string): Error {
  return Object.assign(new Error(message), { code: 'LEVEL_CORRUPTION' })
}

/** The error of a write. LevelDB tells of a lack that passes by its text alone; callers know it by the code that files have. */
export function databaseFailure(what: string, cause: unknown): Error {
  const message = `${what} could not be written: ${errorMessage(cause)}`
  const code = lackOf(cause)
  if (code === undefined) return storeErrors.create('STORE_WRITE_FAILED', message, cause)
  return Object.assign(new Error(message, { cause }), { code })
}

/** Gives a LevelDB error about disk space or descriptors the code that a file operation would have; returns others as they are. */
export function withLackCode(error: unknown): unknown {
  const code = lackOf(error)
  return code === undefined ? error : Object.assign(new Error(errorMessage(error), { cause: error }), { code })
}

function lackOf(cause: unknown): 'ENOSPC' | 'EMFILE' | undefined {
  const text = errorMessage(cause)
  if (/no space left|quota exceeded/i.test(text)) return 'ENOSPC'
  if (/too many open files/i.test(text)) return 'EMFILE'
  return cause instanceof Error && cause.cause !== undefined ? lackOf(cause.cause) : undefined
}
