/**
 * Writes RocketMQ message traces (TraceDataEncoder, AsyncTraceDispatcher). Records are batched into messages keyed by
 * the traced messages' IDs and keys, so that `mqadmin queryMsgTraceById` can find them.
 *
 *   Pub       time region group topic id tags keys storeHost bodyLength costMs type offsetId isSuccess
 *   SubBefore time region group request id retries keys
 *   SubAfter  request id costMs isSuccess keys code time group
 *   EndTransaction time region group topic id tags keys storeHost type transactionId state isFromCheck
 *   Recall    time region group topic id isSuccess
 *
 * Fields are separated by 0x01 and records end with 0x02. Missing values are written as `null`, which the Java parser
 * requires.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { SystemTopic } from '../../message/topic-name.ts'
import { DEFAULT_REGION } from '../../domain/rocketmq-constants.ts'

export interface TraceMessage {
  readonly topic: string
  readonly body: string
  readonly keys: readonly string[]
}

export interface MessageTraceDeps {
  readonly clock: Clock
  readonly log: Log
  /** Sends one trace message. */
  send(message: TraceMessage): Promise<unknown>
}

export interface Traced {
  readonly group: string
  readonly messageId: string
  readonly keys: readonly string[]
}

export interface Published extends Traced {
  readonly topic: string
  readonly tag: string | undefined
  readonly storeHost: string
  readonly bodyBytes: number
  readonly startMs: number
  readonly costMs: number
  readonly kind: keyof typeof kinds
  readonly offsetMessageId: string | undefined
  readonly isSuccess: boolean
}

export interface Handled extends Traced {
  /** Correlates the SubBefore and SubAfter records. */
  readonly requestId: string
  readonly startMs: number
  readonly reconsumeTimes: number
}

export interface HandlerResult extends Handled {
  readonly costMs: number
  readonly isSuccess: boolean
}

/** The outcome of a transaction. */
export interface TransactionEnd extends Traced {
  readonly topic: string
  readonly tag: string | undefined
  readonly storeHost: string
  readonly atMs: number
  readonly state: keyof typeof states
  /** Whether the outcome responds to a transaction check. */
  readonly isFromCheck: boolean
}

/** An attempt to recall a scheduled message. */
export interface Recalled extends Traced {
  readonly topic: string
  readonly atMs: number
  readonly isSuccess: boolean
}

interface TraceRecord {
  readonly text: string
  readonly keys: readonly string[]
}

/** Ordinals of RocketMQ's MessageType. */
const kinds = { normal: 0, half: 1, commit: 2, delay: 3, ordered: 4 } as const
/** Names of LocalTransactionState. */
const states = { commit: 'COMMIT_MESSAGE', rollback: 'ROLLBACK_MESSAGE' } as const
/** Ordinals of ConsumeReturnType. */
const SUCCESS_CODE = 0
const FAILED_CODE = 4

/** Limits per trace message (AsyncTraceDispatcher uses 100 records and 128,000 characters). */
const RECORDS_MAX = 100
const BODY_CHARACTERS_MAX = 64_000
/** Keys are stored in the properties, which have a much lower size limit. */
const KEY_CHARACTERS_MAX = 8_000
const LINGER_MS = 100
/** Maximum number of buffered records. Further ones are dropped, so that tracing never blocks the application. */
const BUFFERED_MAX = 4_096
/** Maximum number of trace messages in flight. */
const SENDING_MAX = 64

export class MessageTrace {
  readonly #deps: MessageTraceDeps
  #records: TraceRecord[] = []
  #timer: Timer | undefined
  readonly #sending = new Set<Promise<unknown>>()
  #dropped = 0

  constructor(deps: MessageTraceDeps) {
    this.#deps = deps
  }

  published(record: Published): void {
    const { group, topic, messageId, tag, keys, storeHost, bodyBytes, startMs, costMs, isSuccess } = record
    const head = ['Pub', startMs, DEFAULT_REGION, group, topic, messageId, tag, keys.join(' '), storeHost, bodyBytes]
    this.#add(record, [...head, Math.round(costMs), kinds[record.kind], record.offsetMessageId, isSuccess])
  }

  /** Records the start of a handler. */
  handling(record: Handled): void {
    const { startMs, group, requestId, messageId, reconsumeTimes, keys } = record
    this.#add(record, [
      'SubBefore',
      startMs,
      DEFAULT_REGION,
      group,
      requestId,
      messageId,
      reconsumeTimes,
      keys.join(' '),
    ])
  }

  /** Records the end of a handler. */
  handled(record: HandlerResult): void {
    const { requestId, messageId, costMs, isSuccess, keys, startMs, group } = record
    const code = isSuccess ? SUCCESS_CODE : FAILED_CODE
    const cost = Math.round(costMs)
    this.#add(record, ['SubAfter', requestId, messageId, cost, isSuccess, keys.join(' '), code, startMs + cost, group])
  }

  ended(record: TransactionEnd): void {
    const { group, topic, messageId, tag, keys, storeHost, atMs, state, isFromCheck } = record
    const head = ['EndTransaction', atMs, DEFAULT_REGION, group, topic, messageId, tag, keys.join(' '), storeHost]
    this.#add(record, [...head, kinds.commit, messageId, states[state], isFromCheck])
  }

  recalled(record: Recalled): void {
    const { group, topic, messageId, atMs, isSuccess } = record
    this.#add(record, ['Recall', atMs, DEFAULT_REGION, group, topic, messageId, isSuccess])
  }

  /** Sends the buffered records and resolves when all trace sends have finished. */
  async flush(): Promise<void> {
    this.#send()
    await Promise.allSettled(this.#sending)
  }

  #add({ messageId, keys }: Traced, fields: readonly (string | number | boolean | undefined)[]): void {
    if (this.#records.length >= BUFFERED_MAX || this.#sending.size >= SENDING_MAX) {
      this.#dropped += 1
      return
    }
    const text = fields.map((value) => (value === undefined || value === '' ? 'null' : String(value))).join('\u0001')
    this.#records.push({ text: `${text}\u0002`, keys: [messageId, ...keys] })
    if (this.#records.length >= RECORDS_MAX) this.#send()
    else this.#timer ??= this.#deps.clock.after(LINGER_MS, () => this.#send())
  }

  #send(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    const { log } = this.#deps
    if (this.#dropped > 0) log.warn({ records: this.#dropped }, 'trace buffer is full; dropped trace records')
    this.#dropped = 0
    const records = this.#records
    this.#records = []
    for (const message of messagesOf(records)) {
      const sending = this.#deps
        .send(message)
        .catch((error: unknown) => log.debug({ error: errorMessage(error) }, 'failed to send a message trace'))
        .finally(() => this.#sending.delete(sending))
      this.#sending.add(sending)
    }
  }
}

function messagesOf(records: readonly TraceRecord[]): TraceMessage[] {
  const messages: TraceMessage[] = []
  let body = ''
  let keys = new Set<string>()
  let keyCharacters = 0
  const close = (): void => {
    if (body !== '') messages.push({ topic: SystemTopic.trace, body, keys: [...keys] })
    body = ''
    keys = new Set()
    keyCharacters = 0
  }
  for (const record of records) {
    const addedCharacters = record.keys.reduce((sum, key) => sum + key.length + 1, 0)
    if (
      body.length + record.text.length > BODY_CHARACTERS_MAX ||
      keyCharacters + addedCharacters > KEY_CHARACTERS_MAX
    ) {
      close()
    }
    body += record.text
    for (const key of record.keys) keys.add(key)
    keyCharacters += addedCharacters
  }
  close()
  return messages
}
