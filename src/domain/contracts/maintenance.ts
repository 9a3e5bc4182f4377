/** The operations behind `raftmq upgrade`, `backup`, `tier release` and `compare`. Each concerns one broker group. */
import { arrayOf, between, either, isBoolean, isCount, isString, literal, maybe, shape } from '../../lib/guards.ts'
import { defineContracts, noFields, none } from './contract.ts'
import * as field from './fields.ts'

const level = between(1, 2 ** 31 - 1)
const release = { request: shape({ writer: field.name, force: maybe(isBoolean) }), result: none }
const syncMode = literal('sync', 'async')
/** `topic` is the caller's own. Unless `isForced`, messages for any other topic prevent or end the mode. */
const use = { topic: field.name, isForced: isBoolean }
const ofMode = shape({ id: field.keyword })
/** Without `endedBecause`, the mode has been in effect from its beginning until this request. */
const outcome = shape({ endedBecause: maybe(isString), isByElection: isBoolean })

export const maintenanceContracts = defineContracts({
  /** The group's feature level, and the highest level that each member supports: null if it does not respond. */
  describeUpgrade: {
    request: noFields,
    result: shape({ level, members: arrayOf(shape({ id: isString, supportedLevel: either(level, literal(null)) })) }),
  },
  /**
   * Raises the feature level to `level`, by default the highest that any member supports. This cannot be undone. Fails
   * with `BROKER_ILLEGAL_OPERATION` while a member supports less or does not respond.
   */
  finalizeUpgrade: { request: shape({ level: maybe(level) }), result: shape({ previousLevel: level, level }) },

  listBackupStores: {
    request: noFields,
    result: shape({ stores: arrayOf(shape({ store: isString, sinceMs: isCount })) }),
  },
  /** `sinceMs` is the time of the group's oldest backup in the store. */
  recordBackupStore: { request: shape({ store: field.shortText, sinceMs: isCount }), result: none },
  forgetBackupStore: { request: shape({ store: field.shortText }), result: none },

  /** Lets this group delete the objects that only another writer, which no longer exists, has claimed. */
  releaseTierWriter: release,
  /** Makes the checks of `releaseTierWriter`, and changes nothing. */
  checkTierRelease: release,

  /** Fails as `beginTemporaryMode` would, and changes nothing. */
  checkTemporaryMode: { request: shape(use), result: none },
  /** The mode ends by itself after `timeoutMs` without a renewal, and at the next election. */
  beginTemporaryMode: {
    request: shape({
      id: field.keyword,
      flush: syncMode,
      replication: syncMode,
      timeoutMs: between(100, 60_000),
      ...use,
    }),
    result: none,
  },
  renewTemporaryMode: { request: ofMode, result: outcome },
  /** Completes once the group has returned to its mode. */
  endTemporaryMode: { request: ofMode, result: outcome },
})
