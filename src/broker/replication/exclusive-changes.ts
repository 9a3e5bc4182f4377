/** Commands that keep others out while they are queued or in flight. */
import { changesFlush } from './flush-changes.ts'
import type { Command } from '../common/ports.ts'
import { deletedTopic } from './deleted-topic.ts'
import { busy } from './proposal-outcomes.ts'

export class ExclusiveChanges {
  /**
   * Deletions of topics that are queued or in flight, also once whoever asked was told that they are undecided. A record
   * proposed behind one would outlive its queue, and the next would not follow it: both have places of queues that are gone.
   */
  readonly #deletions = new Map<Command, string>()
  /** The command that is queued or in flight and committed under a flush rule of its own. */
  #flushChange: Command | undefined

  /** Why records of these topics, or the command, cannot be taken now. */
  refusal(records: readonly { readonly topic: string }[], command: Command | undefined): Error | undefined {
    const closing = this.#deletions.size > 0 ? this.#closingOf(records) : undefined
    if (closing !== undefined) return busy(`topic ${closing.topic} is being deleted`)
    if (!changesFlush(command) || this.#flushChange === undefined) return undefined
    return busy('the mode is being changed, or a node tells what it may lose, or lost')
  }

  began(command: Command | undefined): void {
    const deleted = deletedTopic(command)
    if (command !== undefined && deleted !== undefined) this.#deletions.set(command, deleted)
    if (changesFlush(command)) this.#flushChange = command
  }

  /** Its fate is known, or it never came into the log. */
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
