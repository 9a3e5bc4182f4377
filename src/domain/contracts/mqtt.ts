/** What operators can ask about MQTT sessions. */
import { arrayOf, between, isBoolean, isCount, isNumber, isString, maybe, shape } from '../../lib/guards.ts'
import { defineContracts, strings } from './contract.ts'
import * as field from './fields.ts'

export const ListedSession = shape({
  key: isString,
  clientId: isString,
  username: isString,
  disconnectedAtMs: maybe(isNumber),
  expiresAtMs: maybe(isNumber),
  subscriptions: isCount,
  filters: strings,
  unacknowledged: isCount,
  hasWill: isBoolean,
})

export const mqttContracts = defineContracts({
  /**
   * A page of the sessions whose key contains `search`, in any case. Absent unless this group holds the sessions. `key`
   * names a row of the budget `mqttSessions`. `filters` are the starts of the first few subscriptions.
   */
  listMqttSessions: {
    request: shape({ search: field.shortText, offset: isCount, limit: between(0, 200) }),
    result: maybe(shape({ total: isCount, connected: isCount, sessions: arrayOf(ListedSession) })),
  },
})
