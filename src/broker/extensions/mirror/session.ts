/**
 * One leader's connection to the source of a mirror. It ends with that leader's term, or when the definition changes.
 */
import type { MirrorPhase } from '../../../domain/contracts/mirrors.ts'
import { sleep } from '../../../lib/clock.ts'
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { Semaphore } from '../../../lib/semaphore.ts'
import type { RecordDraft } from '../../../message/record.ts'
import type { Command } from '../../foundation/common/ports.ts'
import { notLeader } from '../../foundation/replication/proposal-outcomes.ts'
import type { MirrorSource, OpenSource } from './source.ts'
import { type Mirror, type MirrorBase, type MirrorChange, mirrorCommands } from './tables.ts'
import type { Task } from '../../foundation/tasks/task.ts'

export interface SessionDeps extends MirrorBase {
  readonly openSource: OpenSource
  /** Shared by all mirrors. */
  readonly mirrorTask: Task
}

/** How often the source is probed. */
const CONTACT_MS = 500
/**
 * Queues with new messages all wait for the same timer before their next read, so that their copies share log entries.
 */
const BATCH_MS = 20
/** Bounds the pages in memory. */
const READS_MAX = 32

export class MirrorSession {
  readonly source: MirrorSource
  readonly reads = new Semaphore(READS_MAX)
  /** Why the last attempt to reach the source has failed. */
  failure: string | undefined
  readonly #deps: SessionDeps
  readonly #abort = new AbortController()
  readonly #first: Mirror
  readonly #startedMs: number
  /** The parts whose last attempt has failed. */
  readonly #failing = new Set<string>()
  #contact = Promise.withResolvers<void>()
  #batch: Promise<void> | undefined

  constructor(deps: SessionDeps, mirror: Mirror) {
    this.#deps = deps
    this.#first = mirror
    this.#startedMs = deps.clock.monotonicMs()
    this.source = deps.openSource(mirror.source, mirror.sourceBroker)
  }

  get mirror(): Mirror {
    return this.#deps.mirrors.byId(this.#first.id) ?? this.#first
  }

  get isOpen(): boolean {
    return !this.#abort.signal.aborted
  }

  get hasContact(): boolean {
    return this.source.respondedMs > -Infinity
  }

  /** How long the source has not responded to this leader. */
  get silentMs(): number {
    return this.#deps.clock.monotonicMs() - Math.max(this.source.respondedMs, this.#startedMs)
  }

  /** Locates the source again and again, until the session ends. */
  async keepContact(): Promise<void> {
    for (; this.isOpen; await this.sleep(CONTACT_MS)) {
      try {
        await this.source.locate()
      } catch (error) {
        this.failure = reasonOf(error)
        this.failed('contact with the source', error)
        continue
      }
      this.failure = undefined
      this.succeeded('contact with the source')
      this.#wake()
    }
  }

  /** Resolves when the source has next responded, or the session has ended. Work that has failed is repeated then. */
  nextContact(): Promise<void> {
    return this.isOpen ? this.#contact.promise : Promise.resolve()
  }

  nextBatch(): Promise<void> {
    return (this.#batch ??= this.sleep(BATCH_MS).then(() => {
      this.#batch = undefined
    }))
  }

  /** Resolves early if the session ends. */
  sleep(delayMs: number): Promise<void> {
    return sleep(this.#deps.clock, delayMs, this.#abort.signal).catch(() => undefined)
  }

  /**
   * Throws once the session has ended. Every change begins with this check, because another leader may have changed the
   * mirror between two terms of this node.
   */
  checkOpen(): void {
    if (!this.isOpen) throw notLeader('this node no longer runs the mirror')
  }

  async propose(command: Command, drafts: readonly RecordDraft[] = []): Promise<void> {
    this.checkOpen()
    await this.#deps.proposals.commandWithRecords(command, drafts)
  }

  /** Changes the mirror if it is in one of the phases `from`. */
  change(from: readonly MirrorPhase[], change: MirrorChange): Promise<void> {
    return this.propose(mirrorCommands.change(this.#first.id, from, change))
  }

  /** Reports to the task runner that a part of the work has failed. The caller retries it. */
  failed(part: string, error: unknown): void {
    if (!this.isOpen) return
    this.#failing.add(part)
    this.#deps.mirrorTask.failed(error, `${this.#first.name}: ${part}`)
  }

  succeeded(part: string): void {
    if (this.#failing.delete(part)) this.#deps.mirrorTask.succeeded(`${this.#first.name}: ${part}`)
  }

  close(): void {
    for (const part of this.#failing) this.succeeded(part)
    this.#abort.abort()
    this.source.close()
    this.#wake()
  }

  #wake(): void {
    this.#contact.resolve()
    this.#contact = Promise.withResolvers()
  }
}

const REASON_LENGTH_MAX = 500

/** The text of a failure that is reported and retried. It may quote the source. A failed assertion is rethrown. */
export function reasonOf(error: unknown): string {
  if (errorCode(error) === 'RMQ_ASSERTION') throw error
  return errorMessage(error).slice(0, REASON_LENGTH_MAX)
}
