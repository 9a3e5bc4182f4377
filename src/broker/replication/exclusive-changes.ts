/** Tracks commands that exclude other proposals while they are queued or in flight. */
import { changesFlush } from './flush-changes.ts'
import type { Command } from '../common/ports.ts'
import { deletedTopic } from './deleted-topic.ts'
import { busy } from './proposal-outcomes.ts'

export class ExclusiveChanges {
  /**
   * Topic deletions that are queued or in flight, even after their caller has timed out. A record proposed after one
   * would carry a queueOffset from the deleted queue and break the sequence of the recreated queue.
   */
  readonly #deletions = new Map<Command, string>()
  /** The queued or in-flight command that overrides the flush mode. */
  #flushChange: Command | undefined

  /** The error with which these records or this command must be rejected now, if any. */
  refusal(records: readonly { readonly topic: string }[], command: Command | undefined): Error | undefined {
    const closing = this.#deletions.size > 0 ? this.#closingOf(records) : undefined
    if (closing !== undefined) return busy(`topic ${closing.topic} is being deleted`)
    if (!changesFlush(command) || this.#flushChange === undefined) return undefined
    return busy('a mode change or a loss report is in progress')
  }

  began(command: Command | undefined): void {
    const deleted = deletedTopic(command)
    if (command !== undefined && deleted !== undefined) this.#deletions.set(command, deleted)
    if (changesFlush(command)) this.#flushChange = command
  }

  /** Called when the command's outcome is known, or when it is dropped without being proposed. */
  ended(command: Command | undefined): void {
    if (command === undefined) return
    this.#deletions.delete(command)
    if (command === this.#flushChange) this.#flushChange = undefined
  }

  #closingOf(records: readonly { readonly topic: string }[]): { readonly topic: string } | undefined {
    const closing = new Set(this.#deletions.values())
    return records.find(({ topic }) => closing.has(topic))
  }
}
