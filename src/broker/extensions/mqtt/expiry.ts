/**
 * On the leader: finds the disconnected sessions whose will or expiry is due. There may be millions of sessions, so all
 * of them are scanned only once per `SCAN_INTERVAL_MS`. Between scans, only those that are due before the next one are
 * checked.
 */
import { forEachPaced } from '../../../lib/pacing.ts'
import type { MqttBase } from './queue.ts'
import type { Session } from './table.ts'

export interface DueSessionsDeps extends MqttBase {
  readonly dueAtMs: (session: Session) => number
}

const SCAN_INTERVAL_MS = 60_000
/** What one session costs, in the units of `pace`. A scan only computes a time, whereas a check also looks it up. */
const SCAN_UNITS = 0.1
const CHECK_UNITS = 0.25

export class DueSessions {
  readonly #deps: DueSessionsDeps
  /** Contains every session that is due before the next scan (`horizonMs`). */
  readonly #soon = new Set<Session>()
  #scan: { readonly horizonMs: number; readonly limitSeconds: number } | undefined

  constructor(deps: DueSessionsDeps) {
    this.#deps = deps
  }

  /** Called when the MQTT state has moved to or from this group. */
  reset(): void {
    this.#scan = undefined
    this.#soon.clear()
  }

  /** Calls must not overlap. A session is visited by every call until it is no longer due. */
  async forEach(visit: (session: Session) => void): Promise<void> {
    const { table, dueAtMs, clock, options } = this.#deps
    const nowMs = clock.nowMs()
    const limitSeconds = options.mqttMaxSessionExpirySeconds
    if (this.#scan === undefined || nowMs >= this.#scan.horizonMs || limitSeconds !== this.#scan.limitSeconds) {
      this.#scan = { horizonMs: nowMs + SCAN_INTERVAL_MS, limitSeconds }
      await forEachPaced(clock, table.sessions.values(), (session) => this.watch(session), SCAN_UNITS)
    }
    const check = (session: Session): void => {
      if (table.sessions.get(session.clientId) !== session || !this.#isSoon(session)) this.#soon.delete(session)
      else if (dueAtMs(session) <= nowMs) visit(session)
    }
    await forEachPaced(clock, this.#soon, check, CHECK_UNITS)
  }

  /** Called for a session whose client has disconnected. */
  watch(session: Session): void {
    if (this.#isSoon(session)) this.#soon.add(session)
  }

  #isSoon(session: Session): boolean {
    return this.#deps.dueAtMs(session) < (this.#scan?.horizonMs ?? -Infinity)
  }
}
