/** Lets a feature that keeps state about a topic prevent the changes of the topic that would break that state. */

export interface TopicDependent {
  /** Why the topic cannot be deleted and must keep its single queue. Completes "topic T cannot be deleted ". */
  whyNeeded?(topic: string): string | undefined
  /** What the topic has in this group that could not move with its queues, such as `JMS subscriptions`. */
  immovableState?(topic: string): string | undefined
}

export class TopicDependents {
  readonly #dependents: TopicDependent[] = []

  add(dependent: TopicDependent): void {
    this.#dependents.push(dependent)
  }

  /** The first answer to the question. */
  ask(question: keyof TopicDependent, topic: string): string | undefined {
    return this.#dependents.map((dependent) => dependent[question]?.(topic)).find((answer) => answer !== undefined)
  }
}
