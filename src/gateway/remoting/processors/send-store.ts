/**
 * Stores sends that may be stored, several as one: admitted, proposed, counted, and confirmed by slaves where a master
 * waits for them.
 */
import { errorCode, errorMessage, toError } from '../../../lib/errors.ts'
import type { RateLimitedLogger } from '../../../lib/rate-limited-logger.ts'
import { FRAME_RECORDS_MAX } from '../../../message/entry-frame.ts'
import { ResponseCode } from '../../../remoting/codes.ts'
import type { Admission } from '../../../broker/replication/admission.ts'
import type { SlaveAcks, SlaveAnswer } from '../../../broker/replication/slave-acks.ts'
import { refusal } from '../../../broker/common/errors.ts'
import type { AckWhen, Proposals, Stored } from '../../../broker/common/ports.ts'
import { putOf } from '../../../broker/common/put-counts.ts'
import type { BrokerStats } from '../../../broker/metrics/broker-stats.ts'
import type { ReadySend } from './send-drafts.ts'

export interface SendStoreDeps {
  readonly proposals: Pick<Proposals, 'records' | 'refusalOf'>
  readonly admission: Admission
  /** Of a SYNC_MASTER. */
  readonly slaveAcks: Pick<SlaveAcks, 'confirm'> | undefined
  readonly stats: Pick<BrokerStats, 'put' | 'putFailed'>
  readonly warnings: Pick<RateLimitedLogger, 'warn'>
}

/** With `stored`, of all messages in their order: `code` is what their producers are answered. */
export type OnStored = (error: Error | undefined, stored: readonly Stored[] | undefined, code: number) => void

export interface SendStore {
  /** What sends with so many bytes of bodies are refused with now, before they are taken apart; it counts as their failure. */
  refuses(bodyBytes: number): Error | undefined
  /**
   * Of one send or more. Throws BROKER_MESSAGE_ILLEGAL for more messages than one entry holds; all else goes to `done`, maybe at
   * once: BROKER_BUSY when too many wait.
   */
  put(sends: readonly ReadySend[], done: OnStored): void
}

/** RocketMQ SendMessageProcessor.handlePutMessageResult: stored in any case. */
const statuses: Readonly<Record<SlaveAnswer, number>> = {
  held: ResponseCode.SUCCESS,
  unavailable: ResponseCode.SLAVE_NOT_AVAILABLE,
  late: ResponseCode.FLUSH_SLAVE_TIMEOUT,
}

/** What the log says of sends that fail for what this broker is in: their producers know no more than that it is busy. */
const troubles: ReadonlyMap<string | undefined, string> = new Map([
  ['BROKER_BUSY', 'sends are refused: the broker is busy'],
  ['BROKER_DISK_FULL', 'sends are refused: disk full'],
  ['BROKER_UNDECIDED', 'sends are not decided in time: their producers do not know whether they are stored'],
])

export function sendStore(deps: SendStoreDeps): SendStore {
  return { refuses, put }

  function refuses(bodyBytes: number): Error | undefined {
    const error = deps.proposals.refusalOf(bodyBytes)
    if (error !== undefined) failed(error)
    return error
  }

  function failed(error: unknown): void {
    deps.stats.putFailed()
    const trouble = troubles.get(errorCode(error))
    if (trouble !== undefined) deps.warnings.warn({ reason: errorMessage(error) }, trouble)
  }

  function put(sends: readonly ReadySend[], done: OnStored): void {
    const puts = sends.map((send) => putOf(send.draft))
    const messages = puts.reduce((sum, put) => sum + put.messages, 0)
    if (messages > FRAME_RECORDS_MAX) {
      throw refusal('BROKER_MESSAGE_ILLEGAL', `${messages} messages at once are more than ${FRAME_RECORDS_MAX}`)
    }
    try {
      deps.admission.enter()
    } catch (error) {
      failed(error)
      return done(toError(error), undefined, ResponseCode.SYSTEM_ERROR)
    }
    const when = strictest(sends)
    const decided = (error: Error | undefined, stored: readonly Stored[] | undefined): void => {
      const first = stored?.[0]
      if (stored === undefined || first === undefined) {
        deps.admission.leave()
        failed(error)
        return done(error, undefined, ResponseCode.SYSTEM_ERROR)
      }
      const answer = (code: number): void => {
        deps.admission.leave()
        for (const put of puts) deps.stats.put(put)
        done(undefined, stored, code)
      }
      if (when === 'written' || deps.slaveAcks === undefined) return answer(ResponseCode.SUCCESS)
      deps.slaveAcks.confirm(first.index, (held) => answer(statuses[held]))
    }
    const drafts = sends.map(({ draft }) => draft)
    deps.proposals.records(drafts, decided, when)
  }
}

/** Sends that share an entry are answered together. */
function strictest(sends: readonly ReadySend[]): AckWhen {
  if (sends.some(({ ackWhen }) => ackWhen === 'applied')) return 'applied'
  return sends.every(({ ackWhen }) => ackWhen === 'written') ? 'written' : 'byMode'
}
