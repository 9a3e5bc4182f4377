/**
 * The queueOffsets below which the messages of queues are hidden, although the log may still have them. Without a
 * provider, none are.
 */
import type { Scope } from '../common/scopes.ts'

export interface QueueFloor {
  readonly topic: string
  readonly queueId: number
  readonly queueOffset: number
}

/** Provides the floors. It is implemented by a replicated table. */
export interface FloorProvider {
  readonly scope: Scope
  get(topic: string, queueId: number): number
  /** Sets the floor that comes with a queue from another broker group. Called while an entry is applied. */
  restore(floor: QueueFloor): void
}

export class QueueFloors {
  provider: FloorProvider | undefined

  readonly get = (topic: string, queueId: number): number =>
    this.provider?.scope(topic) === true ? this.provider.get(topic, queueId) : 0

  restore(floor: QueueFloor): void {
    this.provider?.restore(floor)
  }
}
