/** Chooses the offset storage: the broker in cluster mode, a local file in broadcast mode. */
import { minOffset, searchOffset } from '../core/broker-client.ts'
import type { ClientCore } from '../core/client-core.ts'
import type { ResolvedGroupOptions } from './group-options.ts'
import { LocalOffsetStore } from './local-offset-store.ts'
import { clusterOffsetStore, type OffsetStore } from './offset-store.ts'

export function offsetStoreOf(core: ClientCore, options: ResolvedGroupOptions): OffsetStore {
  const { model, offsetFile: path, group, requestTimeoutMs, clock, log } = options
  if (model === 'cluster') return clusterOffsetStore(core, group, requestTimeoutMs)
  return new LocalOffsetStore({
    path,
    clientId: core.clientId,
    clock,
    log,
    startIfNewer: (queue, storedMs, signal) =>
      core.callLeader(
        queue,
        async (address, limits) => {
          const newer = await searchOffset(core.invoke, address, { queue, timestampMs: storedMs + 1 }, limits)
          const start = await minOffset(core.invoke, address, queue, limits)
          return newer <= start ? start : undefined
        },
        { timeoutMs: requestTimeoutMs, signal, isRead: true },
      ),
  })
}
