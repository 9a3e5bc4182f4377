/** Tracks commands that exclude other proposals while they are queued or in flight. */
import type { Command } from '../common/ports.ts'
import { deletedTopic } from './deleted-topic.ts'
import { changesFlush } from './flush-changes.ts'
import { busy } from './proposal-outcomes.ts'
import { advancedQueue, sealedQueue, sealsQueue } from './queue-restarts.ts'

export class ExclusiveChanges {
  /**
   * Topic deletions that are queued or in flight, even after their caller has timed out. A record proposed after one
   * would carry a queueOffset from the deleted queue and break the sequence of the recreated queue.
   */
  readonly #deletions = new Map<Command, string>()
  readonly #seals = new Set<Command>()
  /** The queued or in-flight command that overrides the flush mode. */
  #flushChange: Command | undefined

  /** The error with which these records or this command must be rejected now, if any. */
  rejection(records: readonly { readonly topic: string }[], command: Command | undefined): Error | undefined {
    const advanced = advancedQueue(command)
    const closing = this.#deletions.size > 0 ? this.#findDeleting(advanced ? [advanced] : records) : undefined
    if (closing !== undefined) return busy(`topic ${closing.topic} is being deleted`)
    if (!changesFlush(command) || this.#flushChange === undefined) return undefined
    return busy('a mode change or a loss report is in progress; retry later')
  }

  isSealing(topic: string, queueId: number): boolean {
    return (
      this.#seals.size > 0 &&
      [...this.#seals].map(sealedQueue).some((queue) => queue?.topic === topic && queue.queueId === queueId)
    )
  }

  began(command: Command | undefined): void {
    if (sealsQueue(command)) this.#seals.add(command)
    const deleted = deletedTopic(command)
    if (command !== undefined && deleted !== undefined) this.#deletions.set(command, deleted)
    if (changesFlush(command)) this.#flushChange = command
  }

  /** Called when the command's outcome is known, or when it is dropped without being proposed. */
  ended(command: Command | undefined): void {
    if (command === undefined) return
    this.#deletions.delete(command)
    this.#seals.delete(command)
    if (command === this.#flushChange) this.#flushChange = undefined
  }

  #findDeleting(records: readonly { readonly topic: string }[]): { readonly topic: string } | undefined {
    const closing = new Set(this.#deletions.values())
    return records.find(({ topic }) => closing.has(topic))
  }
}
