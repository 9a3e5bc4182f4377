/**
 * What a workload needs from the harness that runs it. The chaos suite implements this with real processes and time,
 * and the simulator with its own. A workload must take all time and randomness from here.
 */
import type { Admin } from '../../src/client/admin/admin.ts'
import type { Invoke } from '../../src/client/core/broker-client.ts'
import type { ClientOptions } from '../../src/client/core/options.ts'
import type { PushConsumerOptions } from '../../src/client/consumer/consumer-options.ts'
import type { ProducerOptions } from '../../src/client/producer/producer-options.ts'
import type { Random } from '../../src/lib/prng.ts'
import type { AllowedLoss, Period } from '../../src/tools/history/allowed-losses.ts'

/** When the injected faults suspend a guarantee, as the harness has observed them. All times are by `Driver.nowMs`. */
export interface Exemptions {
  /** Whether the group's time may have differed from `Driver.nowMs` during `period`. */
  readonly isTimeShifted: (period: Period) => boolean
  /** Whether a send may have been acknowledged before its commit during `period`, so that a failover can lose it. */
  readonly wasReplicationAsync: (period: Period) => boolean
  /** An election may have relied on untrusted logs. This only postpones a check until `losses` decides it. */
  readonly mayBeUnclean: boolean
  /** Likewise, and a log was damaged. A power loss alone undoes no commit. */
  readonly mayHaveLostCommitted: boolean
  /** The losses that the group has declared and the faults justify. They are known once the faults have ended. */
  readonly losses?: readonly AllowedLoss[] | undefined
  /**
   * When the clients last moved to a promoted mirror. Queue locks, and the receipts of POP retries, do not come along.
   */
  readonly promotedMs?: number
  /**
   * Whether the former source was a copy of the promoted mirror at that time. A request that was delayed until then
   * consumes the copy.
   */
  wasFailingBack?(atMs: number): boolean
  /** Whether retention deleted the message after it reached its topic. */
  isExpired(id: string): boolean
}

/** The part of a send result that locates the record. */
export interface Stored {
  readonly offsetMessageId: string
}

export interface PendingSend {
  /** `stored` is undefined if the protocol does not reveal the location. */
  acknowledged(stored: Stored | void): void
  /** The send was acknowledged, and neither the mode nor the faults so far allow its loss. */
  readonly isDurable: boolean
}

export interface Driver {
  /** A group that serves the topics. With several, each read may give another. */
  readonly brokerName: string
  readonly random: Random
  /** The longest pause between two sends of a sender. */
  readonly pauseMs: number
  readonly exemptions: Exemptions
  readonly admin: Admin
  readonly invoke: Invoke
  /** Creates a workload's topic. Default: `admin.createTopic`. */
  readonly createTopic?: (options: { readonly topic: string; readonly queues: number }) => Promise<unknown>
  /** The true wall-clock time. */
  nowMs(): number
  sleep(delayMs: number): Promise<void>
  /** Repeats `work` through an election. */
  retry<T>(work: () => Promise<T>): Promise<T>
  /** The client address of a random node, of the given group or of any. */
  nodeAddress(brokerName?: string): string
  clientOptions(): ClientOptions
  producerOptions(): ProducerOptions
  consumerOptions(): Omit<PushConsumerOptions, 'group'>
  /** Adds a client host that the broker treats as another owner. Absent if all clients share an address. */
  addTenant?(): { readonly address: string; readonly producerOptions: ProducerOptions }
  beginSend(id: string): PendingSend
  /**
   * Returns `mayBeLost`. A workload that gives up a whole check after a possible loss says so here, so that the harness
   * can tell when the check hardly ever runs.
   */
  skipsCheck(name: string, mayBeLost: boolean): boolean
  /** Appends a line to the history or the trace. */
  note(text: string): void
  /** Runs a check and records its `Violation`, if any, without interrupting the caller. */
  guard(check: () => void): void
}
