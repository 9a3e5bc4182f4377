/**
 * Reports the store's disk work on the `node:diagnostics_channel` tracing channel `raftmq:store`, so that a slow
 * request can be matched with what the node was doing at the time. Without subscribers it has no effect.
 */
import { tracingChannel } from 'node:diagnostics_channel'

/** The context of a trace. `logWrite` is a durable write or an fsync of the CommitLog, and the others run beside it. */
export interface StoreActivity {
  readonly activity: 'logWrite' | 'rollover' | 'checkpoint' | 'tables' | 'segmentIndex' | 'retention' | 'reserve'
}

export const storeActivities = tracingChannel<StoreActivity>('raftmq:store')

export function traced<Result>(activity: StoreActivity['activity'], work: () => Promise<Result>): Promise<Result> {
  return storeActivities.start.hasSubscribers ? storeActivities.tracePromise(work, { activity }) : work()
}
