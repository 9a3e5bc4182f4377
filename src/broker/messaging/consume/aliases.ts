/**
 * Accepts the aliases of `QueueView` in commits, and in the pulls of remoting clients. Only tools are told aliases, but
 * a script may pass one on to a consumer, which would otherwise skip the messages before the gap.
 */
import { present } from '../../../lib/assert.ts'
import { withQueueOffset } from '../../../message/record-writer.ts'
import { recordQueueOffset, splitRecords } from '../../../message/record.ts'
import { promised } from '../../foundation/api/broker-api.ts'
import { intercept, type Interceptor, invoke } from '../../foundation/api/operation.ts'
import type { PullRequest, PullResult } from '../../foundation/api/shapes.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { QueueView } from '../../../store/index.ts'
import { consumeOperations } from './operations.ts'

export function aliasInterceptors({ store, options }: Foundation): Interceptor[] {
  return [
    intercept(consumeOperations.commitOffset, (next) => (request, context, done) => {
      const queueOffset = store.queue(request.topic, request.queueId).resolve(request.queueOffset)
      return next(queueOffset === request.queueOffset ? request : { ...request, queueOffset }, context, done)
    }),
    // Hot path.
    intercept(consumeOperations.pull, (next) => (asked, context, done) => {
      if (asked.mayUseAliases !== true) return next(asked, context, done)
      const queue = store.queue(asked.topic, asked.queueId)
      const commitOffset = asked.commitOffset === undefined ? undefined : queue.resolve(asked.commitOffset)
      const request = commitOffset === asked.commitOffset ? asked : { ...asked, commitOffset }
      if (queue.resolve(request.queueOffset) === request.queueOffset) return next(request, context, done)
      const pull = (part: PullRequest) => promised<PullResult>((settle) => invoke(next, part, context, settle))
      const maxBytes = Math.min(request.maxBytes ?? Infinity, options.maxTransferBytesOnMessageInMemory)
      return pullAtAlias(queue, { ...request, maxBytes, acceptsBatches: false }, pull)
    }),
  ]
}

/**
 * Answers in the numbering of the request. A read ends at a gap, but the Dashboard expects a page from one pull, so
 * this one goes on across it.
 */
async function pullAtAlias(
  queue: QueueView,
  request: PullRequest & { readonly maxBytes: number },
  pull: (part: PullRequest) => Promise<PullResult>,
): Promise<PullResult> {
  const gapEnd = queue.afterGap(request.queueOffset)
  const aliasOf = (queueOffset: number): number => Math.max(queueOffset, gapEnd - queue.distance(queueOffset, gapEnd))
  const slices: Buffer[] = []
  let part = { ...request, queueOffset: queue.resolve(request.queueOffset) }
  let found: PullResult | undefined
  for (;;) {
    const { loan, ...result } = await pull(part)
    const records = result.slices.flatMap(splitRecords)
    for (const record of records) slices.push(withQueueOffset(record, aliasOf(recordQueueOffset(record, 0))))
    loan?.end()
    const nextQueueOffset = aliasOf(result.nextQueueOffset)
    if (result.outcome !== 'found') return found ?? { ...result, nextQueueOffset }
    found = { ...result, slices, nextQueueOffset }
    const last = recordQueueOffset(present(records.at(-1), 'a pull that has found messages has a record'), 0)
    const queueOffset = queue.afterGap(last + 1)
    const maxCount = part.maxCount - records.length
    const maxBytes = records.reduce((left, { length }) => left - length, part.maxBytes)
    const isAtGap = queueOffset > last + 1 && queueOffset <= gapEnd
    if (!isAtGap || maxCount <= 0 || maxBytes <= 0 || result.wantedBy !== undefined) return found
    part = { ...request, queueOffset, maxCount, maxBytes, waitMs: undefined, commitOffset: undefined }
  }
}
