/** What `send-validator.ts` hands to the later steps of the write path. */
import type { AckWhen } from '../../foundation/common/ports.ts'
import type { CandidateSend } from '../deduplication/deduplicator.ts'
import type { TopicConfig } from '../../foundation/metadata/topics.ts'

/** A validated send, ready to be stored. */
export interface PreparedSend extends CandidateSend {
  /** The configuration that it was validated against. Undefined for a copy of a stored message. */
  readonly topic: TopicConfig | undefined
  readonly uniqueKey: string | undefined
  readonly ackWhen: AckWhen
  /** A SYNC_MASTER does not wait for a slave (RocketMQ `WAIT=false`). It has no effect on the group's mode. */
  readonly skipsSlaves: boolean
  /** The logical queues that its messages will be listed in, if any, with repetitions. */
  readonly names?: readonly string[] | undefined
  /** See `batchWork`. */
  readonly work?: number
}
