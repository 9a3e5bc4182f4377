/** The script filters of one broker group. `defineScriptFilter` changes them in the whole cluster. */
import { arrayOf, type Guarded, isBoolean, isInteger, isString, maybe, shape } from '../../lib/guards.ts'
import { defineContracts, none, ofGroup } from './contract.ts'
import * as field from './fields.ts'

const ScriptFilter = shape({
  /** The consumer group name. */
  group: isString,
  /** The JavaScript source. */
  source: isString,
  /** When it was registered, in Unix milliseconds. */
  updatedAtMs: isInteger,
  /** Evaluations that returned `true`. */
  accepted: isInteger,
  /** Evaluations that returned `false`. */
  rejected: isInteger,
  /** Evaluations that failed. Their messages were delivered. */
  failed: isInteger,
  /** The last failure, with the position of its message. */
  lastError: maybe(isString),
})
export type ScriptFilter = Guarded<typeof ScriptFilter>

export const scriptFilterContracts = defineContracts({
  /** Sets the JavaScript predicate that applies to every consumer of the group, which is auto-created. */
  setScriptFilter: { request: shape({ group: field.name, source: field.longText }), result: none },
  /** Returns whether the group had a filter. */
  deleteScriptFilter: { request: ofGroup, result: isBoolean },
  /** The filter of `group`, or all filters, with the leader's statistics. */
  listScriptFilters: {
    request: shape({ group: maybe(field.name) }),
    result: shape({ isEnabled: isBoolean, filters: arrayOf(ScriptFilter) }),
  },
})
