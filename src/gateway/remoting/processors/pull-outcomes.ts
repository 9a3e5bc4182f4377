/** What a pull is answered for what the queue said (RocketMQ PullMessageProcessor, DefaultPullMessageResultHandler). */
import { ResponseCode } from '../../../remoting/codes.ts'
import type { PullStatus } from '../../../store/consumequeue/consume-queue-pull.ts'

export interface Outcome {
  readonly code: number
  /** RocketMQ GetMessageStatus. */
  readonly name: string
  /** Nothing is there yet: worth waiting for. */
  readonly isEmpty: boolean
}

const found = { code: ResponseCode.SUCCESS, name: 'FOUND', isEmpty: false }
const retry = (name: string): Outcome => ({ code: ResponseCode.PULL_RETRY_IMMEDIATELY, name, isEmpty: false })
const notFound = (name: string): Outcome => ({ code: ResponseCode.PULL_NOT_FOUND, name, isEmpty: true })
const moved = (name: string): Outcome => ({ code: ResponseCode.PULL_OFFSET_MOVED, name, isEmpty: false })

/** For offsets within what the queue holds. */
const outcomes: Readonly<Record<PullStatus, Outcome>> = {
  found,
  noMatched: retry('NO_MATCHED_MESSAGE'),
  removing: retry('MESSAGE_WAS_REMOVING'),
  offsetFoundNull: notFound('OFFSET_FOUND_NULL'),
  overflowOne: notFound('OFFSET_OVERFLOW_ONE'),
  overflowBadly: moved('OFFSET_OVERFLOW_BADLY'),
  tooSmall: moved('OFFSET_TOO_SMALL'),
  noMessageInQueue: moved('NO_MESSAGE_IN_QUEUE'),
  noSuchQueue: moved('NO_MATCHED_LOGIC_QUEUE'),
}

/** For an empty queue pulled from its beginning. */
const outcomesAtStart: Readonly<Partial<Record<PullStatus, Outcome>>> = {
  noMessageInQueue: notFound('NO_MESSAGE_IN_QUEUE'),
  noSuchQueue: notFound('NO_MATCHED_LOGIC_QUEUE'),
}

/** Statuses that say "the queue ends before this offset", which a node that is behind cannot know. */
export const beyondTheEnd: ReadonlySet<PullStatus> = new Set(['overflowBadly', 'noMessageInQueue', 'noSuchQueue'])
/** What such a node answers instead. */
export const behind = notFound('OFFSET_OVERFLOW_ONE')
export const offsetReset = moved('OFFSET_RESET')

export function outcomeOf(status: PullStatus, queueOffset: number): Outcome {
  return (queueOffset === 0 ? outcomesAtStart[status] : undefined) ?? outcomes[status]
}
