/** What a mirror needs from the broker that it copies. `gateway/mirror` provides it over the remoting protocol. */
import type { SourceAccess } from '../../../domain/contracts/mirrors.ts'
import { Numbering } from '../../../store/index.ts'
import type { StoredMessage } from '../../../message/record.ts'
import type { Operation } from '../../foundation/api/operation.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { RequestMode } from '../../foundation/metadata/request-modes.ts'
import type { SubscriptionGroup } from '../../foundation/metadata/subscription-groups.ts'
import type { TopicConfig } from '../../foundation/metadata/topics.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import { TOOLS_GROUP } from '../../../message/topic-name.ts'
import { errorCode } from '../../../lib/errors.ts'
import type { AclDetails, UserDetails } from '../../foundation/api/shapes.ts'
import { mirrorOperations } from './operations.ts'

export interface SourceBounds {
  readonly min: number
  /** The queue offset that the next message gets. */
  readonly max: number
}

export interface SourcePage extends SourceBounds {
  /** In order. There may be gaps, in a compacted queue or where the source has skipped corrupt messages. */
  readonly messages: readonly StoredMessage[]
  /** The page has every message from the requested queue offset up to this one. */
  readonly next: number
}

/** The topics of one broker of the source. */
export interface SourceTopics {
  readonly configs: ReadonlyMap<string, TopicConfig>
  readonly staticTopics: ReadonlySet<string>
  /** The topics that once had more queues, with that number. Undefined if the source does not record that. */
  readonly reducedTopics?: ReadonlyMap<string, number> | undefined
}

/** By `topic@group`, then by queue id. */
export type SourceOffsets = ReadonlyMap<string, ReadonlyMap<number, number>>

/** Every method may reject with `BROKER_NO_PERMISSION`, `BROKER_REJECTED` or a `REMOTING_*` error. */
export interface MirrorSource {
  /** Increases whenever the broker's master changes. */
  readonly epoch: number
  /** The monotonic time of the master's last response. */
  readonly respondedMs: number
  /** Known once `locate` has resolved. */
  readonly clusterName: string
  /** Finds the master through the name servers, and checks that it responds. */
  locate(): Promise<void>
  /** The brokers that the name servers list, except those of other clusters once this one is located. */
  brokerNames(): Promise<string[]>
  /** Without the topics that the broker keeps for itself. */
  topics(brokerName?: string): Promise<SourceTopics>
  groups(): Promise<ReadonlyMap<string, SubscriptionGroup>>
  requestModes(): Promise<readonly ({ readonly topic: string; readonly group: string } & RequestMode)[]>
  offsets(): Promise<SourceOffsets>
  settings(): Promise<ReadonlyMap<string, string>>
  /** The source may withhold their passwords. */
  users(): Promise<readonly UserDetails[]>
  acls(): Promise<readonly AclDetails[]>
  /** The end of a queue, including every message that has been acknowledged. */
  end(queue: Queue): Promise<number>
  /** Up to `maxCount` messages, and by default a few megabytes. It works even if the topic cannot be pulled. */
  read(queue: Queue, queueOffset: number, maxCount?: number): Promise<SourcePage>
  /**
   * Waits for some time for the message at `queueOffset`. Resolves with the end of the queue, or undefined if it cannot
   * wait.
   */
  wait(queue: Queue, queueOffset: number): Promise<number | undefined>
  /** Calls a public operation of RaftMQ. Rejects with `BROKER_UNSUPPORTED` if the source is a stock broker. */
  call<Request, Result>(operation: Operation<Request, Result>, request: NoInfer<Request>): Promise<Result>
  readonly stock: StockBroker
  /** Fails the requests in flight. */
  close(): void
}

/** The requests with which a stock broker is fenced, and its pending messages are found. */
export interface StockBroker {
  /** Applies to the master and, as far as they respond, to its slaves, which may become the master. */
  updateTopic(config: TopicConfig): Promise<void>
  /** Rejects if the master would refuse `updateTopic`. `config` must be the one that it has. */
  checkTopicUpdate(config: TopicConfig): Promise<void>
  runtime(): Promise<ReadonlyMap<string, string>>
  /** By delay level, the next queue offset to deliver. */
  delayOffsets(): Promise<ReadonlyMap<number, number>>
  /** Undefined without a timer wheel. */
  timerProgress(): Promise<TimerProgress | undefined>
}

/** Timers that are due before `readTimeMs` and stored before `queueOffset` are delivered. */
export interface TimerProgress {
  readonly readTimeMs: number
  readonly queueOffset: number
}

/** Connects on first use. Throws `BROKER_INVALID_PARAMETER` if the TLS settings are invalid. */
export type OpenSource = (access: SourceAccess, brokerName: string) => MirrorSource

/** The consumer group with which a mirror pulls. Every broker has it. */
export const MIRROR_GROUP = TOOLS_GROUP

function unlessUnsupported(error: unknown): undefined {
  if (errorCode(error) !== 'BROKER_UNSUPPORTED') throw error
}

/** Resolves with undefined if the source is a stock broker. */
export const describeSource = (source: MirrorSource) =>
  source.call(mirrorOperations.describeMirrorSource, {}).catch(unlessUnsupported)

/** Tells the queue offsets that the source has skipped from those whose messages it has deleted. */
export const numberingIn = async (source: MirrorSource, { topic, queueId }: Queue): Promise<Numbering> =>
  new Numbering((await source.call(mirrorOperations.getQueueGaps, { topic, queueId }).catch(unlessUnsupported)) ?? [])

/** The messages from `from`, or from the oldest one, up to the end that the queue has at the first read. */
export async function* scan(source: MirrorSource, queue: Queue, from: number): AsyncGenerator<StoredMessage> {
  for (let at = from, end = await source.end(queue); at < end;) {
    const page = await source.read(queue, at)
    yield* page.messages
    const next = Math.max(page.min, page.next)
    if (next <= at) throw unreadable(queue, at)
    at = next
  }
}

export const unreadable = ({ topic, queueId }: Queue, queueOffset: number): Error =>
  brokerError('BROKER_REJECTED', `the source does not return message ${queueOffset} of queue ${queueId} of ${topic}`)
