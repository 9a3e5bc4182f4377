/** The interface of offset storage, and its implementation on the broker. */
import { type CommitKind, queryOffset, updateOffset } from '../core/broker-client.ts'
import type { ClientCore } from '../core/client-core.ts'
import type { MessageQueue } from '../core/message-queue.ts'

export interface OffsetStore {
  /** Returns the committed queue offset, or undefined if the group has not committed one. */
  read(queue: MessageQueue, signal?: AbortSignal): Promise<number | undefined>
  /** Attempts all offsets, then rejects with the first failure, or returns the queues in which a reset prevailed. */
  commit(offsets: readonly QueueOffset[], signal?: AbortSignal): Promise<readonly MessageQueue[] | void>
  /** After `read` has found no offset: where another member is, whose work this one may have to continue. */
  latestStart?(queue: MessageQueue): number | undefined
  /** Never rejects. */
  close?(): Promise<void>
}

export interface QueueOffset {
  readonly queue: MessageQueue
  readonly queueOffset: number
  /** The broker's store time of a message that the queue had when this offset was valid, if one is known. */
  readonly storedMs?: number | undefined
  readonly kind?: CommitKind | undefined
}

/** Broker-side store, shared by the group (RocketMQ RemoteBrokerOffsetStore). */
export function clusterOffsetStore(core: ClientCore, group: string, timeoutMs: number): OffsetStore {
  return {
    read(queue, signal) {
      const call = (address: string, options: object): Promise<number | undefined> =>
        queryOffset(core.invoke, address, { group, queue }, options)
      return core.callLeader(queue, call, { timeoutMs, signal, isRead: true })
    },
    async commit(offsets, signal) {
      const results = await Promise.allSettled(
        offsets.map(({ queue, queueOffset, kind }) =>
          core.callLeader(
            queue,
            (address, options) => updateOffset(core.invoke, address, { group, queue, queueOffset, kind }, options),
            { timeoutMs, signal },
          ),
        ),
      )
      return results.flatMap((result, at) => {
        if (result.status === 'rejected') throw result.reason
        return result.value ? [] : (offsets[at]?.queue ?? [])
      })
    },
  }
}
