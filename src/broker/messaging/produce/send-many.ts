/**
 * Sends to many queues in one request, so that a producer with many topics does not need a request per message. Each
 * part is validated like a batch send and has its own outcome. The valid parts share one log entry.
 */
import { present } from '../../../lib/assert.ts'
import type { Timer } from '../../../lib/clock.ts'
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { decodeOffsetMessageId, encodeOffsetMessageId } from '../../../message/message-id.ts'
import { parseSendId, type SendId } from '../../../message/send-id.ts'
import { decodeSendParts, type SendPart } from '../../../message/send-parts.ts'
import { type BrokerApi, callAsync } from '../../foundation/api/broker-api.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import { DEFERRED, type RequestOf } from '../../foundation/api/operation.ts'
import type { SendRequest, PartResult } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { IN_OTHER_LOG } from '../deduplication/topic-windows.ts'
import { countListings } from './listings.ts'
import { type ProduceHandlers, produceOperations } from './operations.ts'
import { bornHost } from './born-host.ts'
import type { PreparedSend } from './prepared-send.ts'
import { type SendDeps, sendIdOf } from './send.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import { checkBatchWork } from './batch-work.ts'

type Identity = Pick<SendDeps['identity'], 'storeHost'>

/** The client's largest `batch.maxBytes`, which is accepted even where `maxMessageSize` is smaller. */
const PARTS_BYTES_MAX = 4 * 1024 * 1024
const OFFSET_HEX_DIGITS = 16

export function sendManyHandlers(deps: SendDeps): Pick<ProduceHandlers, 'sendMany'> {
  const { writePath, clock, options } = deps
  const { validator } = writePath
  const messageIdPrefix = messageIdPrefixOf(deps.identity)

  return {
    sendMany(request, requester, done) {
      const bytesMax = Math.max(options.maxMessageSize, PARTS_BYTES_MAX)
      if (request.parts.length > bytesMax) {
        throw brokerError(
          'BROKER_MESSAGE_ILLEGAL',
          `the total size of the parts exceeds ${bytesMax} bytes, got ${request.parts.length}; send smaller requests`,
        )
      }
      // Clients probe for support with an empty request.
      if (request.parts.length === 0) return { parts: [], messageIdPrefix, retainsRequest: false }
      const rejection = writePath.rejection(requester, request.parts.length)
      if (rejection !== undefined) throw rejection
      const parts = decodeSendParts(request.parts)
      const id = sendIdOf(request, requester)
      const prepared: PreparedSend[] = []
      const unresolved: { readonly at: number; readonly part: SendPart }[] = []
      let timeout: Timer | undefined
      const results = new PartResults(parts.length, (all, isIdempotent) => {
        timeout?.cancel()
        done(undefined, {
          parts: all,
          messageIdPrefix,
          retainsRequest: timeout !== undefined,
          isIdempotent: isIdempotent || undefined,
        })
      })
      // One object is reused for thousands of parts; the validator does not keep it.
      const batch = batchRequest(request)
      const from = bornHost(requester.session)
      let listings = 0
      let work = 0
      for (let at = 0; at < parts.length; at++) {
        const before = prepared.length
        const part = present(parts[at], 'the index is within the parts')
        try {
          const topic = validator.existingTopic(select(batch, part))
          if (topic === undefined) unresolved.push({ at, part })
          else prepared.push(validator.prepare(batch, from, topic, part, at))
        } catch (error) {
          results.settle(at, failedPart(error))
        }
        const names = prepared[before]?.names
        if (names !== undefined) listings = countListings(listings, names)
        work += prepared[before]?.work ?? 0
        checkBatchWork(work)
      }
      // If all parts fail together, the whole request fails and can be retried elsewhere like any send.
      store(deps, requester, prepared, id, results, prepared.length === parts.length ? done : undefined)
      if (unresolved.length > 0) {
        timeout = clock.after(options.proposalTimeoutMs, () =>
          results.settleRest(
            failedPart(brokerError('BROKER_OUTCOME_UNKNOWN', 'timed out waiting for the outcome of this part')),
          ),
        )
        void resolveAndStore(deps, request, requester, unresolved, results)
      }
      return DEFERRED
    },
  }
}

function store(
  deps: SendDeps,
  requester: RequestContext,
  sends: readonly PreparedSend[],
  id: SendId | undefined,
  results: PartResults,
  failRequest?: (error: Error) => void,
): void {
  if (sends.length === 0) return
  // Parts that a guard may refuse are written separately, for two reasons. A refusal tells the producer that no
  // earlier attempt was stored either, which may be true of only some parts. And a full topic or a refused logical
  // queue must not fail the parts for other topics.
  const hasTopics = hasSeveralTopics(sends)
  const isLimited = (send: PreparedSend): boolean =>
    (hasTopics && send.names !== undefined) || deps.writeGuards.mayRefuseNew(send)
  if (sends.length > 1 && sends.some(isLimited)) {
    for (const send of sends.filter(isLimited)) store(deps, requester, [send], id, results)
    return store(
      deps,
      requester,
      sends.filter((send) => !isLimited(send)),
      id,
      results,
    )
  }
  // The callbacks must not capture the drafts, which would stay in memory until the entry commits.
  const positions = sends.map(({ part }) => part)
  const failParts = (error: Error): void => {
    for (const at of positions) results.settle(at, failedPart(error))
  }
  deps.writePath.write({ requester, sends, id }, failRequest ?? failParts, (outcomes, status, isIdempotent) => {
    results.isIdempotent &&= isIdempotent
    outcomes.forEach(({ queueId, queueOffset, offsets }, n) =>
      results.settle(positions[n] ?? 0, { status, queueId, queueOffset, offsets }),
    )
  })
}

/** Stores the parts whose topics must be created first. They keep their order, because they may share a queue. */
async function resolveAndStore(
  deps: SendDeps,
  request: RequestOf<typeof produceOperations.sendMany>,
  requester: RequestContext,
  unresolved: readonly { readonly at: number; readonly part: SendPart }[],
  results: PartResults,
): Promise<void> {
  const { validator } = deps.writePath
  const topics = await Promise.allSettled(
    unresolved.map(({ part }) => validator.resolveTopic(select(batchRequest(request), part), ownerOf(requester), part)),
  )
  const prepared: PreparedSend[] = []
  for (const [n, { at, part }] of unresolved.entries()) {
    const topic = topics[n]
    try {
      if (topic?.status !== 'fulfilled') throw topic?.reason
      prepared.push(
        validator.prepare(select(batchRequest(request), part), bornHost(requester.session), topic.value, part, at),
      )
    } catch (error) {
      results.settle(at, failedPart(error))
    }
  }
  store(deps, requester, prepared, sendIdOf(request, requester), results)
}

/** Executes each part of a `sendMany` as a separate send, with the send id that the part has within the request. */
export async function sendEach(
  deps: { readonly broker: BrokerApi; readonly identity: Identity },
  request: RequestOf<typeof produceOperations.sendMany>,
  context: RequestContext,
) {
  const messageIdPrefix = messageIdPrefixOf(deps.identity)
  const { defaultTopic, defaultTopicQueueNums } = request
  const id = request.sendId === undefined ? undefined : parseSendId(request.sendId)
  let isIdempotent = id !== undefined
  const parts = decodeSendParts(request.parts).map(
    async ({ topic, queueId, bornMs, start, end }, at): Promise<PartResult> => {
      const sendId = id && `${id.producerId}:${id.sequence + at}:${id.firstPending}`
      const send = { topic, queueId, bornMs, body: request.parts.subarray(start, end), isBatch: true }
      try {
        const result = await callAsync(deps.broker, produceOperations.send, context, {
          sendId,
          defaultTopic,
          defaultTopicQueueNums,
          ...send,
        })
        isIdempotent &&= result.isIdempotent === true
        // The response has one message id prefix, that of this group. An offset in another group's log would identify
        // the wrong message here.
        const offsetOf = (messageId: string): number =>
          messageId.startsWith(messageIdPrefix) ? decodeOffsetMessageId(messageId).offset : IN_OTHER_LOG
        const offsets = result.messageId.split(',').map(offsetOf)
        return { status: result.status, queueId: result.queueId, queueOffset: result.queueOffset, offsets }
      } catch (error) {
        return failedPart(error)
      }
    },
  )
  return {
    parts: await Promise.all(parts),
    messageIdPrefix,
    retainsRequest: true,
    isIdempotent: isIdempotent || undefined,
  }
}

const messageIdPrefixOf = (identity: Identity): string =>
  encodeOffsetMessageId(identity.storeHost, 0).slice(0, -OFFSET_HEX_DIGITS)

const hasSeveralTopics = (sends: readonly PreparedSend[]): boolean =>
  sends.some(({ topic }) => topic !== sends[0]?.topic)

type MutableSend = { -readonly [Name in keyof SendRequest]: SendRequest[Name] }

function batchRequest({
  parts,
  defaultTopic,
  defaultTopicQueueNums,
}: RequestOf<typeof produceOperations.sendMany>): MutableSend {
  return {
    topic: '',
    queueId: 0,
    bornMs: 0,
    body: parts,
    isBatch: true,
    defaultTopic,
    defaultTopicQueueNums,
  }
}

/** Makes `batch` describe `part`. */
function select(batch: MutableSend, part: SendPart): SendRequest {
  batch.topic = part.topic
  batch.queueId = part.queueId
  batch.bornMs = part.bornMs
  return batch
}

function failedPart(error: unknown): PartResult {
  if (errorCode(error) === 'RMQ_ASSERTION') throw error
  return { status: 'failed', errorCode: errorCode(error), message: errorMessage(error) }
}

/** Collects the first outcome of each part, and calls `complete` once all are known. */
class PartResults {
  /** Whether retries of the stored parts will be recognized. */
  isIdempotent = true
  readonly #results: (PartResult | undefined)[] = []
  readonly #complete: (results: readonly PartResult[], isIdempotent: boolean) => void
  #missing: number

  constructor(count: number, complete: (results: readonly PartResult[], isIdempotent: boolean) => void) {
    // Much faster than `Array.from` for hundreds of parts.
    for (let part = 0; part < count; part++) this.#results.push(undefined)
    this.#complete = complete
    this.#missing = count
  }

  settle(part: number, result: PartResult): void {
    if (this.#results[part] !== undefined) return
    this.#results[part] = result
    if (--this.#missing === 0) {
      this.#complete(
        this.#results.filter((one) => one !== undefined),
        this.isIdempotent,
      )
    }
  }

  settleRest(result: PartResult): void {
    for (let part = 0; part < this.#results.length; part++) this.settle(part, result)
  }
}
