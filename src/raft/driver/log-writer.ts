/**
 * Applies the core's log operations to the store synchronously. The core never sees payloads, so the payload of the
 * message being processed is held here.
 */
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { Append, SnapshotChunk, SnapshotReply } from '../protocol/message.ts'
import type { LogSink } from '../state/node-state.ts'
import type { LogStore } from '../protocol/ports.ts'
import type { EntryId, Index, Membership } from '../protocol/types.ts'

export interface LogWriterDeps<Draft> {
  readonly store: LogStore<Draft>
  readonly log: Log
  /** Called after the entries following `index` were truncated. */
  readonly truncated: (index: Index) => void
  readonly snapshotChunk: (message: SnapshotChunk, payload: readonly Uint8Array[]) => void
  readonly snapshotReply: (message: SnapshotReply) => void
}

const emptyPayload: readonly Uint8Array[] = []

export class LogWriter<Draft> implements LogSink {
  readonly #deps: LogWriterDeps<Draft>
  #payload = emptyPayload
  #hasChanged = false

  constructor(deps: LogWriterDeps<Draft>) {
    this.#deps = deps
  }

  /** Makes `payload` available while `step` passes its message to the core. */
  withPayload(payload: readonly Uint8Array[], step: () => void): void {
    this.#payload = payload
    step()
    this.#payload = emptyPayload
  }

  /** Returns whether the log has changed since the last call and needs a sync. */
  takeChange(): boolean {
    const hasChanged = this.#hasChanged
    this.#hasChanged = false
    return hasChanged
  }

  /** Appends an application entry under the id assigned by the core. */
  append(id: EntryId, draft: Draft): void {
    this.#deps.store.append(id, draft)
    this.#hasChanged = true
  }

  appendEmpty(id: EntryId): void {
    this.#deps.store.appendEmpty(id)
    this.#hasChanged = true
  }

  appendMembership(id: EntryId, membership: Membership): void {
    this.#deps.store.appendMembership(id, membership)
    this.#hasChanged = true
  }

  appendFrames(message: Append): boolean {
    const last = message.runs.at(-1)?.last ?? message.prevIndex
    try {
      const entries = { first: message.prevIndex + 1, last, bytes: this.#payload }
      this.#deps.store.appendFrames(entries, message.runs, message.memberships)
    } catch (error) {
      const code = errorCode(error)
      if (code !== 'RAFT_BAD_ENTRIES' && code !== 'RAFT_LOG_FULL') throw error
      // The store already logs a full disk.
      if (code === 'RAFT_BAD_ENTRIES') {
        this.#deps.log.warn(
          { from: message.from, reason: errorMessage(error) },
          'rejected invalid entries from the leader',
        )
      }
      return false
    }
    this.#hasChanged = true
    return true
  }

  truncateAfter(index: Index): boolean {
    if (!this.#deps.store.truncateAfter(index)) return false
    this.#deps.truncated(index)
    this.#hasChanged = true
    return true
  }

  setDurable(durable: boolean): void {
    this.#deps.store.setDurable(durable)
  }

  snapshotChunk(message: SnapshotChunk): void {
    this.#deps.snapshotChunk(message, this.#payload)
  }

  snapshotReply(message: SnapshotReply): void {
    this.#deps.snapshotReply(message)
  }
}
