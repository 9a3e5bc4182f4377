/** Lists the MQTT sessions for an administrator. */
import type { Clock } from '../../../lib/clock.ts'
import { admitListing, forEachPaced } from '../../../lib/pacing.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import { unscopedName } from '../../foundation/auth/scoped-name.ts'
import type { mqttOperations } from './operations.ts'
import type { SessionRules } from './sessions.ts'
import type { MqttTable, Session } from './table.ts'

const FILTERS_MAX = 5
const FILTER_LENGTH_MAX = 200

export async function listSessions(
  { table, clock }: { readonly table: MqttTable; readonly clock: Clock },
  rules: SessionRules,
  { search, offset, limit }: RequestOf<typeof mqttOperations.listMqttSessions>,
) {
  const part = search.toLowerCase()
  const page: Session[] = []
  let total = 0
  let connected = 0
  const visit = (session: Session): void => {
    if (!session.clientId.toLowerCase().includes(part)) return
    if (session.owner !== undefined) connected++
    if (total++ >= offset && page.length < limit) page.push(session)
  }
  await admitListing(clock, table.sessions.size, () => forEachPaced(clock, table.sessions.values(), visit))
  const sessions = page.map((session) => {
    const { clientId: key, username, owner, subscriptions } = session
    const expiresAtMs = owner === undefined ? rules.expiresAtMs(session) : Infinity
    const filters: string[] = []
    for (const filter of subscriptions.keys()) {
      if (filters.push(filter.slice(0, FILTER_LENGTH_MAX)) === FILTERS_MAX) break
    }
    return {
      key,
      clientId: unscopedName(username, key),
      username,
      disconnectedAtMs: owner === undefined ? session.detachedAtMs : undefined,
      expiresAtMs: expiresAtMs === Infinity ? undefined : expiresAtMs,
      subscriptions: subscriptions.size,
      filters,
      unacknowledged: session.inflight.size,
      hasWill: session.will !== undefined,
    }
  })
  return { total, connected, sessions }
}
