/**
 * The last term in which this node, as leader, acknowledged messages before they were committed. Slot file `early` with
 * the JSON value {"term":7,"all":true,"corrupt":[offset,end]}.
 *
 * It is durable before the first early acknowledgement of a term. When a new leader truncates the log, even after a
 * restart, it identifies the entries that may have been acknowledged.
 */
import type { FileSystem } from '../fs/file-system.ts'
import { withoutRetry, type WriteRetry } from '../fs/resource-retry.ts'
import { openSlots, type SlotFile } from '../fs/slot-file.ts'

export interface EarlyAckState {
  /** 0 if no early acknowledgement is unaccounted for. */
  readonly term: number
  /** False for a term that a leader at feature level 4 or below recorded for messages with `WAIT=false` only. */
  readonly all: boolean
  /** The range that could not be archived because of corruption or a power loss, if any. */
  readonly corrupt?: CorruptSpan
}

/** A range of log offsets that bounds all corrupt bytes. It may include valid ones. */
export type CorruptSpan = readonly [offset: number, end: number]

export class EarlyAckFile {
  readonly #slots: SlotFile
  readonly #retry: WriteRetry
  #value: EarlyAckState
  #saving: Promise<void> = Promise.resolve()

  private constructor(slots: SlotFile, value: EarlyAckState, retry: WriteRetry) {
    this.#slots = slots
    this.#retry = retry
    this.#value = value
  }

  static async open(fileSystem: FileSystem, path: string, retry = withoutRetry): Promise<EarlyAckFile> {
    const { slots, value } = await openSlots(fileSystem, path, decode)
    return new EarlyAckFile(slots, value ?? { term: 0, all: false }, retry)
  }

  /** The durable value. */
  get value(): EarlyAckState {
    return this.#value
  }

  /** Resolves when the value is durable. A rejection stops the node. */
  save(value: EarlyAckState): Promise<void> {
    const done = this.#saving.then(async () => {
      await this.#retry(() => this.#slots.save(Buffer.from(JSON.stringify(value))))
      this.#value = value
    })
    // A failure is sticky: all later calls reject with it.
    this.#saving = done
    return done
  }

  /** Durably records that a byte range is lost and cannot be archived. Idempotent. */
  async markCorrupt(offset: number, end: number): Promise<void> {
    const { corrupt } = this.#value
    const span: CorruptSpan = [Math.min(offset, corrupt?.[0] ?? offset), Math.max(end, corrupt?.[1] ?? end)]
    if (corrupt?.[0] === span[0] && corrupt[1] === span[1]) return
    await this.save({ ...this.#value, corrupt: span })
  }

  async close(): Promise<void> {
    await this.#saving.catch(() => undefined)
    await this.#slots.close()
  }
}

function decode(bytes: Buffer): EarlyAckState | undefined {
  const fields: unknown = JSON.parse(bytes.toString())
  if (typeof fields !== 'object' || fields === null || !('term' in fields) || !('all' in fields)) return undefined
  const { term, all } = fields
  if (typeof term !== 'number' || typeof all !== 'boolean') return undefined
  const corrupt = 'corrupt' in fields ? spanOf(fields.corrupt) : undefined
  return { term, all, ...(corrupt === undefined ? {} : { corrupt }) }
}

function spanOf(value: unknown): CorruptSpan | undefined {
  if (!Array.isArray(value)) return undefined
  const [offset, end]: readonly unknown[] = value
  return typeof offset === 'number' && typeof end === 'number' ? [offset, end] : undefined
}
