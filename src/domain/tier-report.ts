/** What a node reports about tiered storage in its status. */
import { arrayOf, type Guarded, isCount, isNumber, isString, literal, maybe, shape } from '../lib/guards.ts'

/** `unchecked` is transient. `mismatch`: the store works, but is not the one that this group has used. */
export const StoreAccess = shape({
  state: literal('ok', 'unchecked', 'unconfigured', 'mismatch', 'unavailable'),
  url: maybe(isString),
  problem: maybe(isString),
})
export type StoreAccess = Guarded<typeof StoreAccess>

export const ACTIVITIES = ['upload', 'read', 'verification', 'cleanup'] as const
export type Activity = (typeof ACTIVITIES)[number]

const Failure = shape({ activity: literal(...ACTIVITIES), reason: isString })
export type Failure = Guarded<typeof Failure>

export const TierReport = shape({
  ...StoreAccess.fields,
  /** The activities whose last attempt has failed recently. */
  failures: arrayOf(Failure),
  /** The group's directory in the store. Undefined until it has a tiered topic. */
  prefix: maybe(isString),
  topics: isCount,
  objects: isCount,
  storedBytes: isCount,
  /** On the leader: how many of the objects the store lacked when it was last listed. */
  missingObjects: maybe(isCount),
  /** The bytes of the log that are due for upload, and cannot be deleted until they are uploaded. */
  pendingBytes: isCount,
  /** Until when objects are kept for a backup. */
  heldUntilMs: maybe(isNumber),
  /** The store with the oldest backup. Objects are also kept for every backup from that time on. */
  heldFor: maybe(shape({ store: isString, sinceMs: isNumber })),
  /** On the leader: the groups that share the directory, because one was restored from a backup of another. */
  otherWriters: arrayOf(shape({ writer: isString, publishedMs: isNumber })),
})
export type TierReport = Guarded<typeof TierReport>
